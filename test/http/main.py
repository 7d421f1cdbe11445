"""Runs the tests that are named, or all, and counts them as test/check wants it."""
import sys
import unittest

ALL = ["gateways", "sites", "cdns", "migrations", "copies", "recordings"]
result = unittest.main(None, argv=["http", "-v", "-f", *(sys.argv[1:] or ALL)],
                       exit=False, warnings="ignore").result
failed = len(result.errors) + len(result.failures)
print(f"{max(result.testsRun - failed, 0)} passed, {failed} failed")
sys.exit(failed > 0)
