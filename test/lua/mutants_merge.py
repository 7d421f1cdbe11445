"""The mutants of write-back, in the form of mutants.py."""

ARMED = ["Batches.test_taken_only_while_armed"]
PROMOTED = ["Batches.test_a_promoted_replica"]
HOT = ["Batches.test_a_hot_key_in_the_next_batch"]
HOT_REFUSED = ["Batches.test_a_hot_key_is_refused_like_any"]
KEPT = ["Batches.test_kept"]
ONCE = ["Shown.test_once_on_the_whole_way"]
WAITS = ["Shown.test_a_key_that_waits_in_the_queue"]
WORK = ["Shown.test_much_work_is_left_to_postgresql"]

MUTANTS = [("write-back: " + name, *rest) for name, *rest in [
    ("sums are doubles", "#a < 10 and #b < 10 and ", "", ["Operands.test_each_rule"]),
    ("no arming", "buffer.takes and armed[ns] and claim and", "buffer.takes and claim and", ARMED),
    ("armed once is armed for ever", "\t\t\ttaking_ns = false\n", "", ARMED),
    ("a term is looked at once", "not terms[ns] and ns\n", "ns\n",
     ["Batches.test_a_term_runs_out_between_two_changes"]),
    ("the count since the base is lost", " + (more or 0)", "",
     ["Batches.test_a_restart_finds_the_count_of_changes"]),
    ("a flush goes unnoticed", "found[1] ~= open.header", "false", ARMED),
    ("a refused count stays", "redis.call('HDEL', open.name, 'open')", "", ARMED),
    ("a counter is out of date", "value = sum and", "value = false and",
     ["Operands.test_counters"]),
    ("a hot key is counted twice", " or stored[2] then", " then", HOT),
    ("a second field alone is not read", "if recent then", "if recent and value then", HOT),
    ("a hot key enters a sealed batch", "stored[1] ~= open.header or ", "", HOT_REFUSED),
    ("a hot key enters a full batch", "buffer.room_bytes then\n\t\t\treturn false",
     "buffer.room_bytes then\n", HOT_REFUSED),
    ("a batch has no beginning", "open.changes > 0 and field_in", "field_in",
     ["Batches.test_a_hot_key_begins_a_batch"]),
    ("any holder", " and claim.holder == buffer.holder)", ")", ARMED),
    ("any policy", " and not evicts\n", "\n", ["Batches.test_eviction"]),
    ("the number is not raised", "math.max(following, known + 1)", "following", PROMOTED),
    ("what is applied waits", "note_committed(buffer, known, buffer.version)", "", PROMOTED),
    ("dropped before the relay", " or before(applied, batch.to)", "", KEPT),
    ("dropped before the standbys", "not before(standbys, batch.to)", "true", KEPT),
    ("dropped within the window", "now - batch.committed_at >= window", "true", KEPT),
    ("a farewell takes changes", " and buffer.open.changes == 0", "",
     ["Batches.test_no_purge_or_farewell_takes_them"]),
    ("shown twice", " or which.from and before(which.from, hi)", "", ONCE),
    ("filled on the way", "and is_on_its_way(buffer, key, applied)", "and false", ONCE),
    ("operands are not rounded", "column.scale and decimal.round", "false and decimal.round",
     ["Operands.test_each_rule"]),
    ("counters are not tied", " or i > 2 and counter.ties[key] ~= args[2]", "",
     ["Operands.test_columns_of_one_call_are_tied"]),
    ("taken while detached", "not buffer.closed[columns] and ", "",
     ["Batches.test_a_closed_rule_is_shown_but_takes_nothing"]),
    ("a hit lacks what waits", "if buffer.waiting[key] then", "if false then", WAITS),
    ("filled while it waits", "return buffer.waiting[key] or ", "return ", WAITS),
    ("it waits for ever", "its == token and token or nil", "token", WAITS),
    ("any union is sorted", "#old + #concat(operands) > MAX_JOINED", "false", WORK),
    ("any entry is split", "'{', MAX_STEPS)", "'{')", WORK),
    ("any entry is copied", "#payload <= MAX_ENTRY_BYTES and ", "", WORK),
    ("any operand is read", "return bytes > MAX_OPERAND_BYTES", "", WORK),
    ("a loser is shown", "version and before(version, hi)", "false",
     ["Shown.test_last_may_have_lost"]),
]]
