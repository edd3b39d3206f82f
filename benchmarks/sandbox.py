"""Runs a suite in network, process and mount namespaces of its own, which needs root."""

from __future__ import annotations

import json
import os
import subprocess
import sys

from benchmarks.load import NotInstalledError
from benchmarks.report import Row
from tests.sandbox.sandbox import ENTER


def sandboxed_rows(module: str, *arguments: str) -> list[Row]:
    """Run a module as a program, and return the rows that it prints as JSON.

    Raises:
        NotInstalledError: this user is not root.
    """
    if os.geteuid():
        raise NotInstalledError("it needs root")
    init = ("sh", "-c", '"$@"; exit $?', "sh")  # as process 1, it reaps the orphans
    command = [*ENTER, *init, sys.executable, "-m", module, *arguments]
    rows: list[Row] = json.loads(subprocess.check_output(command))
    return rows
