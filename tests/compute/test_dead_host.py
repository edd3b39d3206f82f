"""Nobody waits for a host that is dead."""

from pathlib import Path

import pytest

from tests.compute.nova import no_tap, nova
from tests.compute.test_server_moves import eventually, new_server


@pytest.mark.slow
async def test_a_server_is_deleted_at_once_and_its_tombstone_waits(tmp_path: Path) -> None:
    async def has_ended() -> bool:
        return not await server.guests()

    async with nova(tmp_path) as cloud:
        server = await new_server(cloud)
        await server.silence("a")
        await cloud.alice.do("DELETE", f"servers/{server.id}", status=204)
        await cloud.alice.becomes(server.id, "DELETED")
        assert (cloud.shelf.volumes, list(await server.guests())) == ({}, ["a"])
        await cloud.join("a", cloud.hosts["a"], no_tap)
        await eventually(has_ended)
