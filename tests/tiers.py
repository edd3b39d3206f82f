"""Sorts tests into tiers by what they need and what they cost; see docs/dev/testing.md.

A test's tier depends only on its markers and on tests/costs.txt: never on the user, the machine or
the other selected tests.
"""

import subprocess
import sys
from collections import Counter
from collections.abc import Callable, Generator, Iterable, Mapping
from typing import Any, TypeVar

import pytest

from tests import cost_record

BUDGET_CPU_S = 200
"""For the tests of `make test`, as measured by the machine that wrote the record.

Even a machine that is three times slower must install, check and test within ten minutes.
"""
NEEDS = {
    "guest": "boot a guest",
    "sandbox": "need root for a sandbox",
    "root": "need root",
    "browser": "need a browser",
    "server": "need another project's server",
    "timing": "must run alone",
    "process": "start a cloud, a client or another program",
}
"""The markers that put a test into `make test-full`, and how the closing lines describe them."""
REASONS = {**NEEDS, "cost": "are too expensive, or start a program"}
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
        "--tier",
        choices=("test", "test-full"),
        help="select the tests of this target of make",
    )
    parser.addoption(
        "--left-out",
        action="store_true",
        help="with --tier: end by saying how many tests the other tiers have, and why",
    )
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
    if tier := config.getoption("tier"):
        config.pluginmanager.register(_Tier(tier))
        config.pluginmanager.register(_MarkersForRecord(config))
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


def deciding_marker(item: pytest.Item) -> str:
    """Return the marker that decides a test's tier, or "" if its cost does."""
    markers = {marker.name for marker in item.iter_markers()}
    if "smoke" in markers:
        if conflicts := markers & NEEDS.keys() - {"process"}:
            raise pytest.UsageError(f"{item.nodeid} cannot be both smoke and {min(conflicts)}")
        markers.discard("process")
    return next((name for name in ("long", *NEEDS, "smoke") if name in markers), "")


def affordable(costs: list[cost_record.Cost], budget_cpu_s: float) -> dict[tuple[str, str], bool]:
    """Tell for each recorded function whether it fits the budget, which the cheapest fill first."""
    spent_s = sum(cost.cpu_s for cost in costs if cost.marker == "smoke")
    fits = {}
    for cost in sorted((cost for cost in costs if not cost.marker), key=lambda cost: cost.cpu_s):
        spent_s += cost.cpu_s
        fits[cost.file, cost.function] = spent_s <= budget_cpu_s
    return fits | {(cost.file, cost.function): False for cost in costs if cost.marker == "program"}


def tier_of(item: pytest.Item, fits: Mapping[tuple[str, str], bool]) -> tuple[str, str]:
    """Return the target of make that runs a test, and for `test-full` a key of `REASONS`."""
    marker = deciding_marker(item)
    if marker == "long":
        return "test-long", ""
    if marker in NEEDS:
        return "test-full", marker
    looks_cheap = not item.get_closest_marker("slow")
    if marker == "smoke" or fits.get(cost_record.function_of(item.nodeid), looks_cheap):
        return "test", ""
    return "test-full", "cost"


def _deselect(
    config: pytest.Config, items: list[pytest.Item], others: Iterable[pytest.Item]
) -> None:
    others = set(others)
    config.hook.pytest_deselected(items=list(others))
    items[:] = [item for item in items if item not in others]


class _Tier:
    """Selects the tests of one tier, and says at the end where the others run."""

    def __init__(self, tier: str) -> None:
        self._tier = tier
        self._left_out: list[tuple[str, str]] = []

    def pytest_collection_modifyitems(
        self, config: pytest.Config, items: list[pytest.Item]
    ) -> None:
        fits = affordable(cost_record.read(), BUDGET_CPU_S)
        tiers = {item: tier_of(item, fits) for item in items}
        others = {item: tier for item, tier in tiers.items() if tier[0] != self._tier}
        _deselect(config, items, others)
        self._left_out = list(others.values())

    def pytest_unconfigure(self, config: pytest.Config) -> None:
        is_rerun = config.getoption("lf", False)  # it collects only what failed
        if not config.getoption("left_out") or is_rerun:
            return
        write = config.get_terminal_writer().line
        for tier, count in sorted(Counter(tier for tier, _ in self._left_out).items()):
            write(f"Left out: {count} tests that `make {tier}` runs.")
            for reason, description in REASONS.items():
                if count := self._left_out.count((tier, reason)):
                    write(f"{count:8} {description}")


class _MarkersForRecord:
    """Tells tests/costs.py which marker decides each test's tier.

    An unmarked test that starts a program other than Python is recorded as "program". Otherwise
    its low cost could move it into `make test`, whose machine may lack the program.
    """

    def __init__(self, config: pytest.Config) -> None:
        self._has_started_program = False
        start = subprocess.Popen.__init__  # an audit hook would slow every test down

        def record(process: subprocess.Popen[Any], args: Any, *rest: Any, **options: Any) -> None:
            program = args[0] if isinstance(args, list | tuple) else args
            self._has_started_program |= str(program) != sys.executable
            start(process, args, *rest, **options)

        patch = pytest.MonkeyPatch()
        patch.setattr(subprocess.Popen, "__init__", record)
        config.add_cleanup(patch.undo)

    def pytest_runtest_logstart(self) -> None:
        self._has_started_program = False

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(
        self, item: pytest.Item
    ) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        report.deciding_marker = deciding_marker(item) or "program" * self._has_started_program
        return report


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
        others = (item for item in items if any(map(item.get_closest_marker, NOT_QUICK)))
        _deselect(config, items, others)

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

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> Generator[None, None, None]:
        if report.skipped and isinstance(report.longrepr, tuple | list):
            reason = report.longrepr[2]
            if "is not installed" in reason or "could not import" in reason:
                report.outcome = "failed"
                report.longrepr = f"{reason} (--require-installed turns this skip into a failure)"
        return (yield)
