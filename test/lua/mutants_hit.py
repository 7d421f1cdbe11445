"""The mutants of hit.lua, in the form of mutants.py."""

LOOK = "test_a_look_sees_what_stopped_hits_in_between"
CHECKS = {"nonce": "state[1] ~= nonce", "applied": "not applied",
          "term": "term and has_run_out(ns)"}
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
    ("a look ignores the term", "term and has_run_out(ns) or not heads", "not heads", LOOK),
    ("a look ignores the nonce", "state[1] ~= nonce or not state[2]", "not state[2]", LOOK),
    ("epochs repeat", "born or concat(call('TIME'), '.')", "''",
     "test_a_look_outlasts_fills_but_not_the_library"),
]]
