"""A node that holds its master key finds out whether its next start could unwrap it again."""

from base64 import b64encode
from dataclasses import replace

import pytest
import trio

from atoll.cluster import create_cluster, write_cluster
from atoll.crypto import transit as transit_module
from atoll.crypto.transit import Transit, TransitSettings
from atoll.world import real_world
from tests.atoll.transit_server import DAY_S, PERIODIC, transit_server

SECRET = bytes(range(32))
WRAPPED = f"vault:v1:{b64encode(SECRET).decode()}"


@pytest.fixture
def server():
    with transit_server() as running:
        yield running


@pytest.fixture
def transit(server, tmp_path):
    world = real_world()
    cluster = replace(create_cluster(world), encryption_secrets=(WRAPPED,))
    write_cluster(world.disk, tmp_path, cluster)
    (tmp_path / "token").write_text("good\n")
    return Transit(TransitSettings(url=server.url, token_file=tmp_path / "token"), world, tmp_path)


@pytest.mark.parametrize(
    ("changes", "refused", "warning"),
    [
        ({}, (), ""),
        ({"period": 3600, "ttl": 3600}, (), ""),
        ({"period": 0, "ttl": 8 * DAY_S}, (), ""),
        ({"period": 0, "ttl": 0}, ("renew-self",), ""),
        ({"period": 0, "ttl": 6 * DAY_S}, (), "expires in 144 h"),
        ({"explicit_max_ttl": 90 * DAY_S, "ttl": 90}, (), "expires in 1 h"),
        ({"orphan": False}, (), "revoked with the login"),
        ({}, ("renew-self",), "renew-self: permission denied"),
        ({}, ("decrypt",), "decrypt/atoll: permission denied"),
        ({"ttl": "soon"}, (), "lookup-self: status 200"),
    ],
)
async def test_check(server, transit, changes, refused, warning):
    await transit.unwrap_all()
    server.tokens["good"], server.refused = PERIODIC | changes, refused
    await transit.check_access()
    assert warning in transit.warning
    assert bool(transit.warning) == bool(warning)
    assert (transit.cached(WRAPPED), transit.problem) == (SECRET.hex(), "")


async def test_a_revoked_token_is_reported_until_it_is_replaced(
    server, transit, tmp_path, monkeypatch
):
    async def wait_until(condition):
        with trio.fail_after(30):
            while not condition():
                await trio.sleep(0.01)

    monkeypatch.setattr(transit_module, "RETRY_S", 0.01)
    monkeypatch.setattr(transit_module, "RENEW_S", 0.01)
    async with trio.open_nursery() as nursery:
        await nursery.start(transit.run)
        server.tokens = {"new": PERIODIC}
        await wait_until(lambda: "permission denied" in transit.warning)
        assert f"write a new token to {tmp_path}/token" in transit.warning
        (tmp_path / "token").write_text("new")
        await wait_until(lambda: not transit.warning)
        nursery.cancel_scope.cancel()
