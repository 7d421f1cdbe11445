"""The mutants of hit.lua, in the form of mutants.py."""

LOOK = "test_a_look_sees_what_stopped_hits_in_between"
LAPSES = "test_what_needs_the_relay_lapses_and_returns"
STAY = "test_strong_keys_and_values_of_set_stay"
STOP = "test_plain_commands_and_near_caches_stop"
CHECKS = {"nonce": "state[1] ~= nonce", "applied": "not applied",
          "the clock": "is_overdue()"}
GET = " or ".join(CHECKS.values()) + " then\n\t\t\treturn generally(mlc_get"
PEEK = GET.replace("mlc_get", "near.peek")

MUTANTS = [("hits: " + name, old, new, ["Hit." + test]) for name, old, new, test in [
    *((f"{who} ignores {what}", old, old.replace(check, "false"), "test_states")
      for who, old in (("get", GET), ("peek", PEEK)) for what, check in CHECKS.items()),
    ("floors do not count", "voids.floors[ns] or closings", "closings", "test_states"),
    ("closings do not count", "[ns] or closings.owners[ns] then", "[ns] then", "test_states"),
    ("memory is read once", "reading.ns, reading.epoch = false,", "reading.epoch =", "test_states"),
    ("any stamp will do", "last == stamped or last == '||||'", "last", "test_guards"),
    ("get shows no merges", " or buffer and buffer.gives(keys[1])", "", "test_guards"),
    ("peek shows no merges", "== 2) or buffer and buffer.gives(key)", "== 2)", "test_guards"),
    ("peek takes rows of others", "shared and keyspace.is_row_of_other(ns, key)", "false",
     "test_guards"),
    ("there is one epoch", "reading.STEADY[name] and 0 or 1", "0", LOOK),
    ("a look ignores the term", "is_overdue() or not heads", "not heads", LOOK),
    ("a look ignores the nonce", "state[1] ~= nonce or not state[2]", "not state[2]", LOOK),
    ("epochs repeat", "born or concat(call('TIME'), '.')", "''",
     "test_a_look_outlasts_fills_but_not_the_library"),
]] + [("deadline: " + name, old, new, ["Deadline." + test]) for name, old, new, test in [
    ("the usual hit has none", "deadline and reading.is_outside(deadline, now)", "false", LAPSES),
    ("a get has none", "reading.has_lapsed(ns, key, text) and not", "false and not", LAPSES),
    ("a peek has none", "reading.has_lapsed(args[1], key, found[2])", "false", LAPSES),
    ("a load passes for a set", "stamp and not reserved and lo == hi", "false", LAPSES),
    ("a read set passes for a set", "text and byte(key) ~= HASH and", "text and", LAPSES),
    ("strong keys lapse", "(ns) or keyspace.strong_shape(ns, key) then", "(ns) then", STAY),
    ("values of set lapse", "find(text, '^(%x+)|%1|')", "false", STAY),
    ("a rule's key is missing", "(found[1] or not keyspace.stamp(args[1], key))", "found[1]",
     "test_only_a_free_key_is_called_missing"),
    ("it stops the refiller", "keyspace.is_refiller(token) then", "false then",
     "test_the_refiller_goes_on"),
    ("plain commands have none", " or reading.is_late(args[1]))", ")", STOP),
    ("near caches have none", " and not reading.is_late(args[1])", "", STOP),
]]
