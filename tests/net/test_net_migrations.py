"""A cloud from before IPv6 and many hosts keeps its addresses, its sharing and its host."""

from pathlib import Path

import pytest

from atoll.sql import DatabaseSettings
from atoll.sql.migration import downgrade
from atoll.sql.opening import open_engines
from atoll.world import real_world
from net.model import SCHEMA
from tests.net.neutron import Listener, neutron


@pytest.mark.slow
async def test_from_the_first_tables(tmp_path: Path) -> None:
    async with neutron(tmp_path) as cloud:
        subnet, old = await cloud.alice.subnet("10.0.0.0/24"), Listener(cloud, "h")
        router = await cloud.alice.router(subnet, outside=await cloud.outside())
        port = await cloud.alice.port(subnet)
        await old.follow()
        seen = await cloud.alice.get("networks")
    engines = open_engines(SCHEMA, DatabaseSettings(), tmp_path, real_world())
    downgrade(engines, SCHEMA, "0001")
    engines.dispose()
    async with neutron(tmp_path) as cloud:
        new = Listener(cloud, "h")
        assert await new.follow() == set(old.things)
        assert new.things[router["id"]] == old.things[router["id"]]
        assert new.things[port["network_id"]].ports == old.things[port["network_id"]].ports
        assert await cloud.alice.get("networks") == seen
        assert (await cloud.alice.port(subnet))["fixed_ips"] != port["fixed_ips"]
