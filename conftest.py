"""Tests of the code within their own process run its sources; real clouds run what users run.

`ATOLL_INTERPRETED= pytest tests/storage` runs what is compiled, where types are held at run time;
tests that replace a part of a compiled module fail then.
"""

import os
import sys

# Some machines forbid it; this process and all clouds that it starts would then compile the same
# sources again and again, which takes most of their time.
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
sys.dont_write_bytecode = False

os.environ.setdefault("ATOLL_INTERPRETED", "1")  # before anything of Atoll is loaded

pytest_plugins = (
    "tests.costs",
    "tests.flaky",
    "tests.garbage",
    "tests.migrated_databases",
    "tests.sampling",
    "tests.schedule",
    "tests.tiers",
    "tests.workers",
)
