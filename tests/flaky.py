"""Names the tests that fail beside others and pass alone.

`make test` has failed by then. The second run only tells a race from a plain bug, and repeats the
first failure's output.
"""

from __future__ import annotations

import pytest

_FAILURES = "atoll/failures"


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--alone",
        action="store_true",
        help="with --lf: name what failed in the last run and passes now as flaky",
    )


def pytest_configure(config: pytest.Config) -> None:
    if (cache := getattr(config, "cache", None)) is not None:
        config.pluginmanager.register(_Failures(cache, is_second=config.getoption("alone")))


class _Failures:
    """What failed in this run, and what in the last one."""

    def __init__(self, cache: pytest.Cache, *, is_second: bool) -> None:
        self._cache = cache
        self._is_second = is_second
        self._now: dict[str, str] = {}
        self._passed: set[str] = set()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed:
            told = (report.longreprtext, *(f"{name}\n{text}" for name, text in report.sections))
            self._now[report.nodeid] = "\n".join(told)
        elif report.when == "call" and report.passed:
            self._passed.add(report.nodeid)

    def pytest_sessionfinish(self) -> None:
        if not self._is_second:
            self._cache.set(_FAILURES, self._now)

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        if not self._is_second:
            return
        before = self._cache.get(_FAILURES, {})
        flaky = [name for name in before if name in self._passed and name not in self._now]
        for name in flaky:
            terminalreporter.section(f"the first time: {name}", "_", yellow=True)
            terminalreporter.write_line(before[name])
        if flaky:
            title = f"FLAKY: {len(flaky)} failed beside others and passed alone"
            terminalreporter.section(title, yellow=True, bold=True)
            for name in flaky:
                terminalreporter.write_line(f"FLAKY {name}", yellow=True)
