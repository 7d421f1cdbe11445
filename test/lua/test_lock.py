"""Locks: mlc_lock, mlc_unlock, mlc_renew, mlc_holders, and the wait-for graph."""
import time

from harness import LibraryTest
from mlctest import until

# Two sessions of one database on one server.
PG_1, PG_2 = (f"pg-{pid}-306f012345678.0000000d0000000a" for pid in (1, 2))


class Lock(LibraryTest):
    def lock(self, name, owner, mode="X", ttl=60000, wait=0, *serial):
        answer = self.fcall("mlc_lock", [], "db", name, owner, mode, ttl, wait, *serial)
        return answer[0]

    def unlock(self, name, owner, *serial):
        return self.fcall("mlc_unlock", [], "db", name, owner, *serial)

    def renew(self, name, owner, ttl=60000, *serial):
        return self.fcall("mlc_renew", [], "db", name, owner, ttl, *serial)

    def wait(self, name, owner, mode="X"):
        return self.fcall("mlc_lock_wait", [], "db", name, owner, mode, 60000)[0]

    def test_exclusive(self):
        self.assertEqual(self.lock("a", "o1"), "ok")
        self.assertEqual(self.lock("a", "o1"), "ok")
        self.assertEqual(self.lock("a", "o2"), "busy")
        self.assertEqual(self.lock("a", "o2", "S"), "busy")
        self.assertEqual(self.unlock("a", "o2"), 0)
        self.assertEqual(self.unlock("a", "o1"), 1)
        self.assertEqual(self.unlock("a", "o1"), 0)
        self.assertEqual(self.lock("a", "o2"), "ok")
        self.assertEqual(self.lock("b", "o1"), "ok")

    def test_shared(self):
        self.assertEqual(self.lock("a", "o1", "S"), "ok")
        self.assertEqual(self.lock("a", "o2", "S"), "ok")
        self.assertEqual(self.lock("a", "o3"), "busy")
        self.assertEqual(self.lock("a", "o1"), "busy")
        self.unlock("a", "o2")
        self.assertEqual(self.lock("a", "o1"), "ok")
        self.assertEqual(self.lock("a", "o2", "S"), "busy")

    def test_paths(self):
        self.assertEqual(self.lock("a:b:c", "o1"), "ok")
        for path in ("a", "a:b"):
            self.assertEqual(self.lock(path, "o2"), "busy", path)
            self.assertEqual(self.lock(path, "o2", "S"), "busy", path)
        self.assertEqual(self.lock("a:b:d", "o2"), "ok")
        self.assertEqual(self.lock("ab", "o2"), "ok")
        self.unlock("a:b:c", "o1")
        self.unlock("a:b:d", "o2")
        self.assertEqual(self.lock("a", "o2", "S"), "ok")
        self.assertEqual(self.lock("a:b", "o1", "S"), "ok")
        self.assertEqual(self.lock("a:b", "o1"), "busy")
        self.assertEqual(self.lock("a", "o3"), "busy")
        self.unlock("a", "o2")
        self.assertEqual(self.lock("a", "o3", "S"), "ok")
        self.unlock("a", "o3")
        self.unlock("a:b", "o1")
        self.assertEqual(self.lock("a", "o3"), "ok")
        self.assertEqual(self.lock("a:b", "o1", "S"), "busy")

    def test_expiry(self):
        self.assertEqual(self.lock("a", "o1", "X", 60000), "ok")
        self.assertEqual(self.lock("x", "o1", "S", 60), "ok")
        self.assertEqual(self.lock("x", "o2", "S", 60000), "ok")
        time.sleep(0.1)
        self.assertEqual(self.renew("x", "o1"), 0)
        self.assertEqual(self.lock("x", "o2", "X", 60), "ok")
        self.assertEqual(self.lock("y:1", "o1", "X", 60), "ok")
        time.sleep(0.1)
        self.assertEqual(self.lock("y", "o2"), "ok")
        self.assertEqual(self.r.exists("mlc:intent:db|y"), 0)

    def test_nothing_of_a_lock_can_be_evicted(self):
        keys = "mlc:lock:db|a:1", "mlc:intent:db|a"
        self.lock("a:1", "o1")
        self.assertEqual([self.r.pttl(key) for key in keys], [-1, -1])
        for again in self.renew, self.lock:
            for key in keys:        # as release 1.3 has left it
                self.r.pexpire(key, 600000)
            again("a:1", "o1")
            self.assertEqual([self.r.pttl(key) for key in keys], [-1, -1])
        self.assertEqual(self.lock("a", "o2"), "busy")

    def test_dead_holders_go(self):
        for sweep in (lambda: self.fcall("mlc_tidy", [], "db", 0, 10),
                      lambda: self.fcall("mlc_lock_sweep", [], "db"),
                      lambda: self.lock("b", "o2")):
            self.lock("a:1", "o1", "X", 1)
            self.lock("b", "o2")
            until(lambda: [sweep()] and not self.r.keys("mlc:*:db|a*"))
        self.assertEqual(self.renew("b", "o2"), 1)
        self.assertEqual(self.fcall("mlc_locked", [], "db"), ["b"])
        self.unlock("b", "o2")
        self.assertEqual(self.fcall("mlc_locked", [], "db"), [])

    def test_holders_outlive_the_memory_of_the_library(self):
        self.lock("b", "o2")
        self.lock("a:1", "o1", "X", 1)
        self.load(self.r)       # as after a restart or a promotion
        until(lambda: self.fcall("mlc_lock_sweep", [], "db") and not self.r.keys("mlc:*:db|a*"))
        self.assertEqual(self.fcall("mlc_locked", [], "db"), ["b"])
        self.unlock("b", "o2")
        self.assertEqual(self.r.keys("mlc:*:db|*"), [])

    def test_lost(self):
        self.lock("a", "o1")
        self.assertEqual(self.renew("a", "o1"), 1)
        self.r.delete("mlc:lock:db|a")
        self.assertEqual(self.renew("a", "o1"), 0)
        self.assertEqual(self.lock("a", "o2"), "ok")
        self.assertEqual(self.renew("a", "o1"), 0)

    def test_sessions_take_over(self):
        self.assertEqual(self.lock("a", PG_1, "X", 60000, 0, 1), "ok")
        self.assertEqual(self.lock("a", PG_2, "X", 60000, 0, 1), "ok")
        self.assertEqual(self.lock("a", "o1"), "busy")
        self.unlock("a", PG_1, 1)
        self.assertEqual(self.lock("a", "o1"), "busy")
        self.unlock("a", PG_2, 1)
        self.assertEqual(self.lock("a", "o1"), "ok")
        self.assertEqual(self.lock("a", PG_2, "X", 60000, 0, 2), "busy")

    def test_serial(self):
        self.lock("a", PG_1, "X", 60000, 0, 1)
        self.lock("a", PG_1, "X", 60000, 0, 2)
        self.assertEqual(self.unlock("a", PG_1, 1), 0)
        self.assertEqual(self.renew("a", PG_1, 60000, 1), 0)
        self.assertEqual(self.lock("a", "o1"), "busy")
        self.assertEqual(self.unlock("a", PG_1, 2), 1)

    def test_cycle(self):
        self.lock("a", "o1")
        self.lock("b", "o2")
        self.assertEqual(self.lock("b", "o1", "X", 60000, 60000), "busy")
        answer = self.fcall("mlc_lock", [], "db", "a", "o2", "X", 60000, 60000)
        self.assertEqual(answer, ["deadlock",
                                  'o2 waits for the exclusive lock "a", blocked by o1. '
                                  'o1 waits for the exclusive lock "b", blocked by o2.'])
        # nobody else is refused for what the victim has given up
        self.assertEqual(self.r.hkeys("mlc:waits:db"), [b"o1"])
        self.assertEqual(self.lock("b", "o1", "X", 60000, 60000), "busy")
        self.unlock("b", "o2")
        self.assertEqual(self.lock("b", "o1", "X", 60000, 60000), "ok")
        self.assertEqual(self.r.exists("mlc:waits:db"), 0)

    def test_no_cycle(self):
        self.lock("a", "o1")
        self.lock("b", "o2")
        self.lock("c", "o3")
        self.assertEqual(self.lock("b", "o1", "X", 60000, 60000), "busy")
        self.assertEqual(self.lock("c", "o2", "X", 60000, 60000), "busy")
        # one that does not wait is not in the way
        self.assertEqual(self.lock("a", "o3", "X", 60000, 0), "busy")
        self.assertEqual(self.lock("a", "o3", "X", 60000, 60000), "deadlock")

    def test_cycle_through_the_lock_manager(self):
        # pg-2 has passed the lock manager for c and waits here for o1; pg-1 waits for pg-2 there
        self.lock("a", "o1")
        self.lock("c", "o1")
        self.lock("b", PG_1, "X", 60000, 0, 1)
        self.assertEqual(self.wait("c", PG_1), "ok")
        self.assertEqual(self.lock("c", PG_2, "X", 60000, 60000, 1), "busy")
        self.unlock("c", "o1")
        # another lock first ends the wait of pg-2, to which a program would yield after 50 ms
        self.lock("d", PG_2, "X", 60000, 0, 2)
        self.assertEqual(self.lock("c", "o4"), "ok")
        self.assertEqual(self.lock("c", PG_2, "X", 60000, 60000, 3), "busy")
        self.assertEqual(self.lock("b", "o4", "X", 60000, 60000), "deadlock")
        self.unlock("c", "o4")
        # only pg-2, which is no holder yet, is between pg-1 and o5
        self.lock("e", PG_2, "X", 60000, 0, 4)
        self.assertEqual(self.lock("c:1", "o5"), "ok")
        self.assertEqual(self.wait("c:2", PG_1), "ok")
        self.assertEqual(self.lock("c", PG_2, "X", 60000, 60000, 5), "busy")
        self.assertEqual(self.lock("b", "o5", "X", 60000, 60000), "busy")
        # so it is told to let pg-1 pass
        self.assertEqual(self.fcall("mlc_lock", [], "db", "c", PG_2, "X", 60000, 60000, 5)[2:], [1])

    def test_sessions_of_two_servers(self):
        one, two, far = PG_1, PG_2, "pg-3-306f012345678.0000000d0000000b"
        for name, owner in ("a", one), ("b", two), ("c", far):
            self.lock(name, owner, "X", 60000, 0, 1)
        self.assertEqual(self.lock("a", far, "X", 60000, 60000, 2), "busy")
        # PostgreSQL finds the cycle among its own sessions, but not the other
        self.assertEqual([self.wait("b", one), self.wait("a", two)], ["ok", "ok"])
        self.assertEqual(self.lock("c", two, "X", 60000, 60000, 2), "deadlock")

    def test_sessions_of_two_databases(self):
        shop, successor, test = (f"pg-1-306f012345678.0000000{database}0000000{server}"
                                 for database, server in ("aa", "ab", "cc"))
        self.assertEqual([self.lock("a:1", owner, "X", 60000, 0, 1) for owner in (shop, test)], ["ok", "ok"])
        self.assertEqual(self.lock("a", test, "X", 60000, 0, 2), "ok")
        self.assertEqual(self.lock("a", successor, "X", 60000, 0, 1), "busy")
        self.assertEqual(self.lock("a", "program"), "busy")
        # a waiter of one database is not ahead of the other's sessions
        self.lock("b", "program", "S")
        self.assertEqual(self.lock("b", test, "X", 60000, 60000, 3), "busy")
        self.assertEqual(self.lock("b", shop, "S", 60000, 0, 2), "ok")

    def test_programs_and_sessions_take_turns(self):
        self.lock("a", PG_1, "X", 60000, 0, 1)
        self.lock("a", "o1", "X", 60000, 60000)
        time.sleep(0.06)        # its turn comes after 50 ms
        self.assertEqual(self.lock("a", PG_1, "X", 60000, 60000, 2), "busy")
        self.assertEqual(self.lock("a", "o1"), "ok")
        time.sleep(0.06)
        self.unlock("a", "o1")
        self.assertEqual(self.lock("a", "o1"), "busy")
        self.assertEqual(self.lock("a", PG_1, "X", 60000, 0, 2), "ok")

    def test_late_and_repeated_calls(self):
        self.lock("a", PG_1, "X", 60000, 0, 1)
        self.assertEqual([self.unlock("a", PG_1, serial) for serial in (1, 1, 2, 2)], [1, 1, 0, 0])
        self.lock("a", PG_1, "X", 60000, 0, 2)
        self.fcall("mlc_lock_copy", [], "db", "a", PG_1, "X", 60000, 1)
        self.assertEqual(self.r.keys("mlc:lock:*"), [])
        for serial in 4, 3:
            self.lock("a", PG_1, "X", 60000, 0, serial)
        self.assertEqual(self.renew("a", PG_1, 60000, 4), 1)

    def test_sharers_yield_to_an_exclusive_waiter(self):
        self.lock("a", "o1", "S")
        self.assertEqual(self.lock("a", "w", "X", 60000, 60000), "busy")
        self.assertEqual(self.lock("a", "o2", "S", 60000, 60000), "busy")
        self.assertEqual(self.lock("a:1", "o3", "S"), "busy")
        self.assertEqual(self.lock("b", "o3", "S"), "ok")
        self.unlock("a", "o1")
        self.assertEqual(self.lock("a", "o1", "S"), "busy")
        self.assertEqual(self.lock("a", "w", "X", 60000, 60000), "ok")
        # but not to one that came after them
        self.assertEqual(self.lock("a", "w2", "X", 60000, 60000), "busy")
        self.unlock("a", "w")
        self.assertEqual(self.lock("a", "o2", "S", 60000, 60000), "ok")

    def test_names_below_yield_to_a_waiter_for_the_path(self):
        self.lock("a:1", "o1")
        self.assertEqual(self.lock("a", "w", "X", 60000, 60000), "busy")
        self.assertEqual(self.lock("a:2", "o2", "X", 60000, 60000), "busy")
        self.unlock("a:1", "o1")
        self.assertEqual(self.lock("a:2", "o2", "X", 60000, 60000), "busy")
        self.assertEqual(self.lock("a", "w", "X", 60000, 60000), "ok")

    def test_nobody_yields_to_who_waits_for_him(self):
        self.lock("a", "o1", "S")
        self.lock("b", "o2", "S")
        self.assertEqual(self.lock("a", "wa", "X", 60000, 60000), "busy")
        self.assertEqual(self.lock("b", "wb", "X", 60000, 60000), "busy")
        self.assertEqual(self.lock("a", "o1", "S"), "ok")
        self.assertEqual(self.lock("b", "o1", "S", 60000, 60000), "busy")
        self.assertEqual(self.lock("a", "o2", "S", 60000, 60000), "ok")

    def test_a_waiter_that_has_gone_is_passed(self):
        self.lock("a", "o1", "S")
        self.lock("a", "w", "X", 60000, 60000)
        self.assertEqual(self.lock("a", "w", "X", 60000, 0), "busy")
        self.assertEqual(self.lock("a", "o2", "S"), "ok")
        # one that asked long ago
        self.r.hset("mlc:waits:db", "w", "X|99999999999999|1|o 1|a")
        self.assertEqual(self.lock("a", "o3", "S"), "ok")
        self.assertEqual(self.r.hlen("mlc:waits:db"), 1)

    def test_a_free_lock_reads_no_waiters(self):
        for owner in "holder", "w1", "w2":
            self.lock("a:busy", owner, "X", 60000, 60000)
        calls = self.r.pipeline().config_resetstat()
        for i in range(100):
            calls.execute_command("FCALL", "mlc_lock", 0, "db", f"a:{i}", "o", "XS"[i % 2], 60000, 0)
        self.assertEqual(calls.execute()[1:], [[b"ok"]] * 100)
        self.assertLess(self.r.info("commandstats")["cmdstat_hgetall"]["calls"], 50)

    def test_a_new_waiter_counts_at_once(self):
        for path in "a", "b", "c":
            self.assertEqual(self.lock(path + ":1", "o1", "S"), "ok")
            self.assertEqual(self.lock(path + ":1", "w" + path, "X", 60000, 60000), "busy")
            self.assertEqual(self.lock(path, "o2", "S"), "busy")

    def test_waiters_outlive_the_memory_of_the_library(self):
        self.lock("a:1", "o1")
        self.assertEqual(self.lock("a", "w", "X", 60000, 60000), "busy")
        self.load(self.r)
        self.assertEqual(self.lock("a:2", "o2"), "busy")

    def test_a_free_lock_ends_the_wait_of_its_owner(self):
        self.lock("a", "o1")
        self.assertEqual(self.lock("a", "o2", "X", 60000, 60000), "busy")
        self.assertEqual(self.lock("b", "o2"), "ok")
        self.assertEqual(self.lock("b", "o1", "X", 60000, 60000), "busy")

    def test_arguments(self):
        for bad in ("", ":a", "a:", "a::b", "a{b}", "a\nb", "x" * 256):
            self.refuses("MLCARG", "mlc_lock", [], "db", bad, "o", "X", 1000, 0)
            self.refuses("MLCARG", "mlc_unlock", [], "db", bad, "o")
            self.refuses("MLCARG", "mlc_renew", [], "db", bad, "o", 1000)
        for bad in ("", "a|b", "x" * 65):
            self.refuses("MLCARG", "mlc_lock", [], "db", "a", bad, "X", 1000, 0)
            self.refuses("MLCARG", "mlc_lock", [], bad, "a", "o", "X", 1000, 0)
        for bad in ("", "x", "E"):
            self.refuses("MLCARG", "mlc_lock", [], "db", "a", "o", bad, 1000, 0)
        for bad in ("0", "-1", "", "x", "1.5"):
            self.refuses("MLCARG", "mlc_lock", [], "db", "a", "o", "X", bad, 0)
            self.refuses("MLCARG", "mlc_renew", [], "db", "a", "o", bad)
        self.assertEqual(self.r.keys("mlc:lock:*"), [])
