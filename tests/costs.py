"""Measures what tests cost: `pytest --costs 20` names the twenty most expensive files.

The CPU time counts the test's own process, those that it started, and all that ended below them.
The seconds include waiting. Fixtures count for the test that needed them first.
"""

from __future__ import annotations

import os
import resource
from collections import defaultdict
from collections.abc import Generator, Iterator
from pathlib import Path

import pytest

from tests import cost_record

TICKS_PER_S = os.sysconf("SC_CLK_TCK")  # read now: some tests replace `os.sysconf`


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--costs",
        type=int,
        default=0,
        metavar="N",
        help="at the end, name the N files whose tests took the most CPU time",
    )
    parser.addoption(
        "--save-costs",
        type=Path,
        metavar="FILE",
        help="unless the run is interrupted, save each test's cost as in tests/costs.txt",
    )


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(_Costs(config))


def _cpu_s() -> float:
    used = map(resource.getrusage, (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))
    return sum(one.ru_utime + one.ru_stime for one in used) + sum(_of_living_children())


def _of_living_children() -> Iterator[float]:
    """Walk what the children used that nobody has waited for yet; see proc_pid_stat(5)."""
    for thread in os.listdir("/proc/self/task"):
        for pid in _read(f"/proc/self/task/{thread}/children").split():
            fields = _read(f"/proc/{pid}/stat").rpartition(")")[2].split()
            yield sum(map(int, fields[11:15])) / TICKS_PER_S


def _read(path: str) -> str:
    """Return a file of /proc, or nothing if its thread has ended meanwhile."""
    try:
        return Path(path).read_text()
    except (FileNotFoundError, ProcessLookupError):
        return ""


class _Costs:
    """What each test has cost so far."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self._counted_s = _cpu_s()
        self._seconds: dict[tuple[str, str, str], float] = defaultdict(float)
        self._cpu_s: dict[tuple[str, str, str], float] = defaultdict(float)

    def _costs(self) -> Iterator[cost_record.Cost]:
        for key, seconds in self._seconds.items():
            yield cost_record.Cost(*key, max(0, self._cpu_s[key]), seconds)

    def pytest_runtest_logstart(self) -> None:
        """Do not charge a test for what this process did before it."""
        self._counted_s = _cpu_s()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        """Add to a report what its phase took of the processor; it may go to another process."""
        report = yield
        before_s, self._counted_s = self._counted_s, _cpu_s()
        report.cpu_s = self._counted_s - before_s
        return report

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        key = *cost_record.function_of(report.nodeid), getattr(report, "deciding_marker", "")
        self._seconds[key] += report.duration
        self._cpu_s[key] += getattr(report, "cpu_s", 0)

    def pytest_sessionfinish(self, exitstatus: int) -> None:
        is_complete = exitstatus in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED)
        if (path := self._config.getoption("save_costs")) and is_complete:
            cost_record.write(path, self._costs())

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        if count := self._config.getoption("costs"):
            terminalreporter.section("the most expensive files")
            terminalreporter.write_line("\n".join(cost_record.summary(self._costs(), count)))
