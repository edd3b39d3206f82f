"""Tells which files of tests cost the most: `pytest --costs 20` names the twenty dearest.

The processor's time counts the test's own process, those that it started, and all that ended below
them. The seconds include waiting. Fixtures count for the test that needed them first.
"""

from __future__ import annotations

import os
import resource
from collections import defaultdict
from collections.abc import Generator, Iterator
from pathlib import Path

import pytest

TICKS_PER_S = os.sysconf("SC_CLK_TCK")  # read now: some tests replace `os.sysconf`


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--costs",
        type=int,
        default=0,
        metavar="N",
        help="at the end, name the N files whose tests took the most time",
    )


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(_Costs(config.getoption("costs")))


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
    """What each file of tests has cost so far."""

    def __init__(self, named: int) -> None:
        self._named = named
        self._counted_s = _cpu_s()
        self._seconds: dict[str, float] = defaultdict(float)
        self._cpu_s: dict[str, float] = defaultdict(float)

    def pytest_runtest_logstart(self) -> None:
        """Charge a test neither for the collection nor for a sandbox that ran before it."""
        self._counted_s = _cpu_s()

    @pytest.hookimpl(wrapper=True, trylast=True)  # innermost: before a sandbox sends the report
    def pytest_runtest_makereport(self) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        """Add to a report what its phase took of the processor; it may go to another process."""
        report = yield
        before_s, self._counted_s = self._counted_s, _cpu_s()
        report.cpu_s = self._counted_s - before_s
        return report

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        file = report.nodeid.partition("::")[0]
        self._seconds[file] += report.duration
        self._cpu_s[file] += getattr(report, "cpu_s", 0)

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        if not self._named:
            return
        dearest = sorted(self._seconds, key=self._seconds.__getitem__, reverse=True)
        terminalreporter.section(f"the {self._named} dearest of {len(dearest)} files")
        terminalreporter.write_line("seconds  of CPU")
        for file in dearest[: self._named]:
            line = f"{self._seconds[file]:7.1f} {self._cpu_s[file]:7.1f}  {file}"
            terminalreporter.write_line(line)
        total = f"{sum(self._seconds.values()):7.1f} {sum(self._cpu_s.values()):7.1f}  all"
        terminalreporter.write_line(total)
