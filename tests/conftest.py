"""What all tests share: the log as it was, and the databases that every service is tested on."""

from collections.abc import Generator, Iterator
from pathlib import Path

import numpy  # noqa: F401 - once it is loaded, rings are built without starting a process
import pytest

import atoll.log
from tests.cloud import shared_forks
from tests.cloud.told_secrets import told_secrets
from tests.tiers import needs


def pytest_runtest_protocol(item: pytest.Item) -> None:
    shared_forks.forks_commands = not item.get_closest_marker("long")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item,
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Fail a test that logs a secret in this process; `RunningCloud` looks at those of others."""
    report = yield
    if report.when == "teardown" and report.passed and report.capstderr:
        data = getattr(item, "funcargs", {}).get("tmp_path", Path("/nowhere"))
        if told := list(told_secrets(data, report.capstderr)):
            report.outcome = "failed"
            report.longrepr = "there is a secret in the log:\n" + "\n".join(told)
    return report


@pytest.fixture(autouse=True)
def _log_stays_as_it_was(monkeypatch: pytest.MonkeyPatch) -> None:
    """Commands that run inside of a test send the log elsewhere."""
    monkeypatch.setattr(atoll.log, "_output", atoll.log._output)


@pytest.fixture(scope="session")
@needs("server")
def postgresql_server() -> Iterator[object]:
    """One PostgreSQL for all tests of the session, started when the first one asks."""
    from tests.atoll.sql.postgresql import postgresql

    with postgresql() as server:
        yield server


@pytest.fixture(scope="session")
@needs("server")
def mariadb_server() -> Iterator[object]:
    """The same of MariaDB."""
    from tests.atoll.sql.mariadb import mariadb

    with mariadb() as server:
        yield server


SHARED = [
    pytest.param("postgresql", marks=pytest.mark.server),
    pytest.param("mariadb", marks=[pytest.mark.server, pytest.mark.long]),
]
"""Databases that several machines can use at once."""


@pytest.fixture(params=["sqlite", *SHARED])
def database_url(request: pytest.FixtureRequest) -> str:
    """An empty database, as `database.url` names it; a test that asks for it runs on all."""
    if request.param == "sqlite":
        return ""
    return request.getfixturevalue(f"{request.param}_server").new_database()


@pytest.fixture(params=SHARED)
def shared_database_url(request: pytest.FixtureRequest) -> str:
    """An empty database that several machines can use at once."""
    return request.getfixturevalue(f"{request.param}_server").new_database()
