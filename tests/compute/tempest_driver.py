"""Run by tempest's own Python: REPORT WANTED LEFT_OUT PACKAGE...

Unlike stestr it loads only these packages, polls more often than once a second, and appends each
outcome to the report as soon as it is known, as a line of JSON.
"""

import json
import re
import sys
import unittest
from pathlib import Path


class Report(unittest.TestResult):
    def note(self, test, outcome, text=""):
        line = {"test": test.id().partition("[")[0], "outcome": outcome, "text": text}
        with open(sys.argv[1], "a") as file:
            print(json.dumps(line), file=file)

    def addSuccess(self, test):
        self.note(test, "passed")

    def addSkip(self, test, reason):
        self.note(test, "skipped", reason)

    def addError(self, test, err):
        self.note(test, "failed", self._exc_info_to_string(err, test)[-6000:])

    addFailure = addError  # noqa: N815


def main(wanted, left_out, *packages):
    from oslo_config import types
    from tempest import config
    from testtools import iterate_tests

    for option in (*config.ComputeGroup, *config.VolumeGroup, *config.ImageGroup):
        if option.name == "build_interval":
            option.type = types.Float()
    top = Path(config.__file__).parents[1]
    found = (unittest.TestLoader().discover(one, top_level_dir=str(top)) for one in packages)
    tests = [one for one in iterate_tests(found) if re.search(wanted, one.id())]
    unittest.TestSuite(one for one in tests if not re.search(left_out, one.id())).run(Report())


if __name__ == "__main__":
    main(*sys.argv[2:])
