"""The mutants of near caches, in the form of mutants.py."""

MUTANTS = [("near caches: " + name, old, new, ["Directory." + test]) for name, old, new, test in [
    ("every commit reads the clock again", "next(holders) and now_ms()", "now_ms()",
     "test_no_command_more_where_nobody_holds"),
    ("the directory has no bound", "dir.bytes + ENTRY_BYTES + #key > dir.budget", "false",
     "test_it_keeps_to_its_size"),
    ("a full directory stays full", "\tmake_room(dir)", "", "test_it_keeps_to_its_size"),
    ("a closing tells nobody", "ipairs(prefixes or {''})", "ipairs({})",
     "test_a_closing_names_the_holders"),
    ("a closing waits for nobody", "pairs(dir.emptying)", "pairs({})",
     "test_a_closing_names_the_holders"),
    ("a value tells nobody", "near.removed(args[1], sets, 4)", "",
     "test_a_value_of_the_relay_recalls"),
    ("a floor tells nobody", "near.purged(ns, head)", "", "test_a_floor_recalls"),
    ("a buffer tells nobody", "near.buffered(buffer.ns, buffer.rules)", "",
     "test_a_new_buffer_recalls"),
    ("a look takes a lease", "payload or void or ", "payload or ",
     "test_a_look_at_a_void_absence_writes_nothing"),
]] + [("near caches: " + name, old, new, ["Claims.test_a_near_cache_lags_" + test])
      for name, old, new, test in [
    ("a lock passes events of the same ms", "follower.ms <= time", "follower.ms < time",
     "until_it_has_the_earlier_events"),
    ("a barrier stops none", "not barriers.stands(args[1], state[2])", "true",
     "behind_a_barrier_until_it_stops"),
    ("a barrier waits for none", "next(all) and barriers", "false and barriers",
     "behind_a_barrier_until_it_stops"),
]]
