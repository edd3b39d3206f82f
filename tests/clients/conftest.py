"""The cloud that every client of the session is tried on, and the record of what that proves.

A test says with `@pytest.mark.proves(client, feature, …)` what a pass of it means. When a session
ends, what was said and what came of it is written to `build/client_results.json`, from which
`client_table.py` makes the tables in docs/.
"""

from __future__ import annotations

import json
import os
from collections.abc import Generator, Iterator
from pathlib import Path

import pytest

from tests.clients.clients import CLIENTS, FEATURES, ROOT
from tests.cloud.running_cloud import RunningCloud
from tests.tiers import needs

RESULTS_VARIABLE = "ATOLL_CLIENT_RESULTS"
RESULTS = Path(os.environ.get(RESULTS_VARIABLE, ROOT / "build" / "client_results.json"))
NOT_RUN = "not run"
_outcomes = pytest.StashKey[dict[tuple[str, str, str], str]]()


@pytest.fixture(scope="module")
@needs("process")
def shared_cloud(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningCloud]:
    """A running cloud that the tests of a file share; nothing may surprise it."""
    cloud = RunningCloud(tmp_path_factory.mktemp("clients") / "data")
    cloud.start("--workers", "2")
    yield cloud
    cloud.end()
    assert cloud.surprises() == []


def _proven(item: pytest.Item) -> list[tuple[str, str, str]]:
    """Return the doors, clients and features for which a test stands."""
    pairs = []
    for mark in item.iter_markers("proves"):
        client, *features = mark.args
        unknown = {client} - CLIENTS.keys() or set(features) - FEATURES.keys()
        if unknown:
            raise pytest.UsageError(f"{item.nodeid} proves {unknown}, which nobody knows")
        pairs += [(item.path.parent.name, client, feature) for feature in features]
    return pairs


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "proves(client, *features): what a pass of the test means")
    config.stash[_outcomes] = {}


def pytest_itemcollected(item: pytest.Item) -> None:
    for pair in _proven(item):
        item.config.stash[_outcomes].setdefault(pair, NOT_RUN)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item,
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Note a test's outcome for all that it proves; a failure outweighs a pass."""
    report = yield
    outcomes = item.config.stash[_outcomes]
    for pair in _proven(item):
        is_first_pass = report.when == "call" and outcomes[pair] == NOT_RUN
        if is_first_pass or not report.passed:
            outcomes[pair] = report.outcome
    return report


def pytest_sessionfinish(session: pytest.Session) -> None:
    """Add the session's results to those of earlier ones, which may have run other tests."""
    outcomes = session.config.stash[_outcomes]
    is_asked_for = RESULTS_VARIABLE in os.environ  # then even what was only collected counts
    if not is_asked_for and set(outcomes.values()) <= {NOT_RUN}:
        return
    RESULTS.parent.mkdir(exist_ok=True)
    known = json.loads(RESULTS.read_text()) if RESULTS.exists() else []
    names = ("door", "client", "version", "feature")
    rows = {tuple(row[name] for name in names): row["outcome"] for row in known}
    for (door, client, feature), outcome in outcomes.items():
        if is_asked_for or outcome != NOT_RUN:
            title, version = CLIENTS[client].title, CLIENTS[client].version
            rows[door, title, version, FEATURES[feature]] = outcome
    told = [
        dict(zip((*names, "outcome"), (*row, outcome), strict=True))
        for row, outcome in rows.items()
    ]
    RESULTS.write_text(json.dumps(told, indent=1))
