"""Runs the tests that are named, or all."""
import sys

import mlctest

ALL = ["gateways", "sites", "subrequests", "cdns", "migrations", "copies", "recordings", "late"]
mlctest.main(module=None, argv=["http", *(sys.argv[1:] or ALL)], failfast=True, warnings="ignore")
