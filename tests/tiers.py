"""Sorts tests into tiers by what they need; see docs/dev/testing.md."""

import sys
from collections.abc import Callable, Generator
from typing import Any, TypeVar

import pytest

NEEDS_PROCESS = ("sandbox", "guest", "server", "browser")
"""Markers that imply `process`."""
NOT_QUICK = ("process", "slow", "long")
_STARTS = frozenset(("subprocess.Popen", "os.fork", "os.forkpty", "os.posix_spawn", "os.system"))

Fixture = TypeVar("Fixture", bound=Callable[..., Any])


def needs(*markers: str) -> Callable[[Fixture], Fixture]:
    """Give markers to every test that uses a fixture. Goes below `@pytest.fixture`."""

    def decorate(fixture: Fixture) -> Fixture:
        fixture.needs = markers
        return fixture

    return decorate


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--quick",
        action="store_true",
        help="leave out tests marked process, slow or long; fail any other that starts a process",
    )
    parser.addoption(
        "--require-installed",
        action="store_true",
        help='fail a test that is skipped because something "is not installed"',
    )


def pytest_configure(config: pytest.Config) -> None:
    if config.getoption("quick"):
        config.pluginmanager.register(_Quick())
    if config.getoption("require_installed"):
        config.pluginmanager.register(_RequireInstalled())


def pytest_itemcollected(item: pytest.Function) -> None:
    for definitions in item._fixtureinfo.name2fixturedefs.values():
        for marker in getattr(definitions[-1].func, "needs", ()):
            item.add_marker(marker)
    if any(map(item.get_closest_marker, NEEDS_PROCESS)):
        item.add_marker("process")


class _Quick:
    """Runs only the tests that are not marked otherwise, and holds them to it."""

    def __init__(self) -> None:
        self._started: list[str] = []
        sys.addaudithook(self._audit)

    def _audit(self, event: str, arguments: tuple[Any, ...]) -> None:
        if event in _STARTS:
            self._started.append(f"{event}{arguments[:2]}")

    def pytest_collection_modifyitems(
        self, config: pytest.Config, items: list[pytest.Item]
    ) -> None:
        others = {item for item in items if any(map(item.get_closest_marker, NOT_QUICK))}
        config.hook.pytest_deselected(items=list(others))
        items[:] = [item for item in items if item not in others]

    def pytest_runtest_logstart(self) -> None:
        self._started.clear()  # some libraries start one when they are imported

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        if self._started and not report.failed:
            report.outcome = "failed"
            report.longrepr = f"started a process without @pytest.mark.process: {self._started[0]}"
        self._started.clear()
        return report


class _RequireInstalled:
    """Turns a skip for a missing program into a failure."""

    # Not when the report is created: tests in a sandbox create theirs in another pytest.
    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> Generator[None, None, None]:
        if report.skipped and isinstance(report.longrepr, tuple | list):
            reason = report.longrepr[2]
            if "is not installed" in reason or "could not import" in reason:
                report.outcome = "failed"
                report.longrepr = f"{reason} (--require-installed turns this skip into a failure)"
        return (yield)
