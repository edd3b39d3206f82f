"""Runs tests marked `sandbox` in a machine of their own: network, processes and /run.

Whatever they start or make is gone when they end, also after a crash. Nothing in there has a way
out: the only network that there is was made by the tests.

The tests of a module run together, by another pytest inside; its reports appear as if the tests had
run here.
"""

import json
import os
import subprocess
import sys
from collections import defaultdict
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from tests.schedule import wait_for_compiler

DEADLINE_S = 600
LONG_DEADLINE_S = 1800
REPORTS = "ATOLL_SANDBOX_REPORTS"
"""Set inside of a sandbox: the file that reports go to, one a line."""

_PREPARE = 'mount -t tmpfs run /run && mkdir /run/netns && ip link set lo up && exec "$@"'
_UNSHARE = ("unshare", "--net", "--pid", "--fork", "--kill-child", "--mount", "--mount-proc")
ENTER = (*_UNSHARE, "sh", "-c", _PREPARE, "sh")
"""Put before a command, it has the command run in a sandbox."""

_done: dict[Path, dict[str, list[pytest.TestReport]]] = {}


def run_in_sandbox(item: pytest.Item, following: pytest.Item | None) -> bool:
    """Report on a test that is for a sandbox; return whether it is, and we are outside.

    Args:
        item: the test.
        following: the one after it. What tests before this one share with it stays.
    """
    if item.get_closest_marker("sandbox") is None or REPORTS in os.environ:
        return False
    if item.path not in _done:
        wait_for_compiler()  # outside of the deadline
        module = [one for one in item.session.items if one.path == item.path]
        ids = [one.nodeid for one in module if one.get_closest_marker("sandbox")]
        deadline_s = LONG_DEADLINE_S if item.get_closest_marker("long") else DEADLINE_S
        deadline_s = item.get_closest_marker("sandbox").kwargs.get("deadline_s", deadline_s)
        _done[item.path] = _run_module(item.config, ids, deadline_s)
    item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
    for report in _done[item.path][item.nodeid]:
        item.ihook.pytest_runtest_logreport(report=report)
    item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
    item.session._setupstate.teardown_exact(following)
    return True


def note_report(config: pytest.Config, report: pytest.TestReport) -> None:
    """Tell the pytest outside of a report."""
    if path := os.environ.get(REPORTS):
        told = config.hook.pytest_report_to_serializable(config=config, report=report)
        with open(path, "a", encoding="utf-8") as file:
            file.write(json.dumps(told, default=str) + "\n")


def _run_module(
    config: pytest.Config, ids: list[str], deadline_s: float
) -> dict[str, list[pytest.TestReport]]:
    """Return the reports of each test of a module."""
    found: dict[str, list[pytest.TestReport]] = defaultdict(list)
    with TemporaryDirectory() as folder:
        reports = Path(folder) / "reports"
        reports.touch()
        command = (*ENTER, sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", *ids)
        try:
            inner = subprocess.run(
                command,
                cwd=config.rootpath,
                env=os.environ | {REPORTS: str(reports)},
                capture_output=True,
                text=True,
                timeout=deadline_s,
                check=False,
            )
            output = inner.stdout + inner.stderr
        except subprocess.TimeoutExpired as late:
            output = f"{late}\n{(late.stdout or b'').decode()}{(late.stderr or b'').decode()}"
        for line in reports.read_text(encoding="utf-8").splitlines():
            told = json.loads(line)
            report = config.hook.pytest_report_from_serializable(config=config, data=told)
            if isinstance(report.longrepr, list):  # the reason for a skip; JSON has no tuples
                report.longrepr = tuple(report.longrepr)
            found[report.nodeid].append(report)
    for id_ in ids:
        if not any(report.when == "teardown" for report in found[id_]):
            found[id_].append(_lost(id_, output))
    return found


def _lost(id_: str, output: str) -> pytest.TestReport:
    """Return the report of a test that the sandbox did not tell about."""
    message = f"the sandbox ended before this test did:\n{output}"
    return pytest.TestReport(id_, (id_, None, id_), {}, "failed", message, "call")
