"""No background work of any service ends the control process when the database is gone."""

import logging
from pathlib import Path

import pytest
import trio

from atoll.cluster import create_cluster, write_cluster
from atoll.config import Config
from atoll.control.chassis import open_chassis
from atoll.control.gateway import Gateway
from atoll.control.opening import open_services
from atoll.registry import SERVICES, load
from atoll.roles import RoleContext
from atoll.sql import DatabaseError
from atoll.sql.engines import postgresql_engines
from atoll.world import real_world
from tests.atoll.web.asgi_client import ask
from tests.identity.identity_cloud import QUICK

PATIENCE_S = 120
USER = {"id": "nobody", "password": "wrong"}
LOGIN = {"auth": {"identity": {"methods": ["password"], "password": {"user": USER}}}}


def refuse(*_arguments: object) -> None:
    raise DatabaseError("connection refused")


@pytest.mark.slow
async def test_all_services_wait_for_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def log_in() -> int:
        return (await ask(Gateway(apps, {}), "POST", "/identity/v3/auth/tokens", body=LOGIN)).status

    async def until_roster_fails(times: range) -> None:
        with trio.fail_after(PATIENCE_S):
            while (
                chassis.duties.status().get("identity.roster", {}).get("failures", 0) not in times
            ):
                await trio.sleep(0.05)

    monkeypatch.setattr("compute.defaults.first_start.IMAGE_DEADLINE_S", 0)  # no store will take it
    monkeypatch.setattr("orchestration.engine.runner.POLL_S", 0.2)
    world, services = real_world(), {name: load(path) for name, (_, path) in SERVICES.items()}
    write_cluster(world.disk, tmp_path, create_cluster(world))
    config = Config().replace("the test", QUICK)
    context = RoleContext(config=config, data=tmp_path, world=world, name="control")
    async with (
        open_chassis(context) as chassis,
        open_services(context, chassis, services, 5000) as apps,
    ):
        with monkeypatch.context() as outage:
            outage.setattr("atoll.sql.database._transact", refuse)
            for name in chassis.duties.status():
                chassis.duties.trigger(name)
            assert await log_in() == 503
            await until_roster_fails(range(3, 1000))
        await until_roster_fails(range(1))
        assert await log_in() == 401


def test_warnings_of_the_driver_become_events(capfd):
    """The standard library would print them as plain text, between the JSON lines of the log."""
    for _ in range(2):
        postgresql_engines("postgresql://127.0.0.1:1/none", "s", connections=1, deadline_s=1)
    logging.getLogger("psycopg").warning("error ignored terminating %s", "a pipeline")
    (line,) = capfd.readouterr().err.splitlines()
    assert "the database driver reported a problem" in line
    assert "error ignored terminating a pipeline" in line
