"""Run by tempest's own Python: REPORT WORKERS WANTED LEFT_OUT PACKAGE...

Unlike stestr it loads only these packages, and once for all workers; it polls more often than once
a second; and it appends each outcome to the report as soon as it is known, as a line of JSON.
"""

import json
import multiprocessing
import re
import sys
import time
import unittest
from concurrent.futures import ProcessPoolExecutor
from itertools import groupby
from pathlib import Path

CLASSES = []
"""The tests of each class, which share servers. Workers inherit the list."""


class Report(unittest.TestResult):
    def __init__(self):
        super().__init__()
        self._last_s = time.monotonic()

    def note(self, test, outcome, text=""):
        began_s, self._last_s = self._last_s, time.monotonic()
        line = {"test": test.id().partition("[")[0], "outcome": outcome, "text": text}
        with open(sys.argv[1], "ab", buffering=0) as file:  # one write, as workers share the file
            file.write(
                json.dumps(line | {"took_s": round(self._last_s - began_s)}).encode() + b"\n"
            )

    def addSuccess(self, test):
        self.note(test, "passed")

    def addSkip(self, test, reason):
        self.note(test, "skipped", reason)

    def addError(self, test, err):
        self.note(test, "failed", self._exc_info_to_string(err, test)[-6000:])

    addFailure = addError  # noqa: N815


def run_class(index):
    unittest.TestSuite(CLASSES[index]).run(Report())


def main(workers, wanted, left_out, *packages):
    from oslo_config import types
    from tempest import config
    from testtools import iterate_tests

    for option in (*config.ComputeGroup, *config.VolumeGroup, *config.ImageGroup):
        if option.name == "build_interval":
            option.type = types.Float()
    top = Path(config.__file__).parents[1]
    found = (unittest.TestLoader().discover(one, top_level_dir=str(top)) for one in packages)
    tests = (one for one in iterate_tests(found) if re.search(wanted, one.id()))
    tests = (one for one in tests if not re.search(left_out, one.id()))
    CLASSES.extend(list(some) for _, some in groupby(tests, type))
    with ProcessPoolExecutor(int(workers), multiprocessing.get_context("fork")) as pool:
        list(pool.map(run_class, range(len(CLASSES))))


if __name__ == "__main__":
    main(*sys.argv[2:])
