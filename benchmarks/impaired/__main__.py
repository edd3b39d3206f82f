"""Prints some rows of the suite."""

import sys

from benchmarks.impaired import run_with
from benchmarks.impaired.phases import parse_options
from benchmarks.report import lines

if __name__ == "__main__":
    parse_options()
    print(*lines(run_with(*sys.argv[1:])), sep="\n")
