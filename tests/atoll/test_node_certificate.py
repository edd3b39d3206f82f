"""Each node issues and renews its own certificate, and only nodes of one cluster trust it."""

import ssl
from contextlib import suppress
from dataclasses import replace
from datetime import timedelta

import pytest
import trio
from cryptography.hazmat.primitives import serialization

from atoll.cluster import Cluster, create_cluster, write_cluster
from atoll.config import Config
from atoll.crypto.node_certificate import LIFETIME, RENEW_BEFORE, authority_of, renew
from atoll.crypto.node_tls import (
    RENEWAL_INTERVAL_S,
    NodesSettings,
    keep_renewed,
    newcomer_tls,
    with_node_certificate,
)
from atoll.errors import ConfigError
from atoll.world import DiskFullError, real_world
from atoll.world.real import SystemClock

WORLD = real_world()
CLUSTER = replace(create_cluster(WORLD), uses_tls=True)
DAY = timedelta(days=1)


class ShiftedClock(SystemClock):
    def __init__(self, shift):
        self.shift = shift

    def wall_ns(self):
        return super().wall_ns() + int(self.shift.total_seconds() * 1e9)

    def monotonic_s(self):
        return super().monotonic_s() + self.shift.total_seconds()


def shifted(shift):
    return replace(WORLD, clock=ShiftedClock(shift))


def start(data, cluster=CLUSTER, world=WORLD, **settings):
    """Return the settings with which a node's processes start."""
    data.mkdir(exist_ok=True)
    write_cluster(WORLD.disk, data, cluster)
    return with_node_certificate(Config({"nodes": settings}), data, world)


def connects(client, server):
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    sides = client.wrap_bio(down, up), server.wrap_bio(up, down, server_side=True)
    try:
        for side in sides * 2:
            with suppress(ssl.SSLWantReadError):
                side.do_handshake()
    except ssl.SSLError:
        return False
    return all(side.version() == "TLSv1.3" for side in sides)


def reaches(caller, callee):
    clock = WORLD.clock
    return connects(caller[NodesSettings].client(clock)(), callee[NodesSettings].server(clock)())


def test_only_nodes_of_one_cluster_connect(tmp_path):
    one, two = start(tmp_path / "one"), start(tmp_path / "two")
    stranger = start(tmp_path / "stranger", replace(CLUSTER, token_secret="00" * 32))
    assert reaches(one, two)
    assert not reaches(stranger, one)
    assert not reaches(one, stranger)
    newcomer = newcomer_tls(NodesSettings(), CLUSTER, WORLD)
    assert connects(newcomer, one[NodesSettings].server(WORLD.clock)())
    assert (tmp_path / "one" / "node.pem").stat().st_mode & 0o777 == 0o600


def test_every_release_derives_the_same_authority():
    authority = authority_of(Cluster("0" * 32, "11" * 32, "22" * 32, ()))
    point = authority.key.public_key().public_bytes(
        serialization.Encoding.X962, serialization.PublicFormat.CompressedPoint
    )
    assert point.hex() == "033f54916aa2e9cab0f0a9d228639effec7e68998cb42639e66beef2fc71295a39"
    assert authority.certificate.subject.rfc4514_string() == f"CN=Atoll cluster {'0' * 32}"


@pytest.mark.parametrize("shift", [-LIFETIME - DAY, 400 * DAY], ids=["expired", "premature"])
def test_a_node_with_an_invalid_certificate_comes_back(tmp_path, shift):
    other = start(tmp_path / "other")
    assert not reaches(start(tmp_path / "late", world=shifted(shift)), other)
    assert reaches(start(tmp_path / "late"), other)


def change_signature(text):
    end = text.index(b"-----END CERTIFICATE") - 12
    return text[: end - 20] + text[end - 20 : end].swapcase() + text[end:]


@pytest.mark.parametrize("damage", [lambda _: b"", lambda text: text[:-200], change_signature])
def test_a_damaged_certificate_is_replaced(tmp_path, damage):
    start(tmp_path)
    path = tmp_path / "node.pem"
    path.write_bytes(damage(path.read_bytes()))
    assert reaches(start(tmp_path), start(tmp_path / "other"))


async def test_a_running_node_renews_in_time(tmp_path, autojump_clock):
    world, path = shifted(timedelta()), tmp_path / "node.pem"
    config = start(tmp_path)
    contexts = config[NodesSettings].server(world.clock)
    first, before = contexts(), path.read_bytes()
    async with trio.open_nursery() as nursery:
        world.clock.shift = LIFETIME - RENEW_BEFORE - DAY
        renew(CLUSTER, path, world)
        assert path.read_bytes() == before
        world.clock.shift += 2 * DAY
        nursery.start_soon(keep_renewed, config, tmp_path, world)
        while path.read_bytes() == before:
            await trio.sleep(RENEWAL_INTERVAL_S)
        nursery.cancel_scope.cancel()
    assert contexts() is not first


def test_a_full_disk_does_not_prevent_a_start(tmp_path, monkeypatch):
    def fail(_, path, __):
        raise DiskFullError("replace", path, "no space left")

    start(tmp_path)
    monkeypatch.setattr(type(WORLD.disk), "replace", fail)
    renew(CLUSTER, tmp_path / "node.pem", shifted(LIFETIME - DAY))
    with pytest.raises(DiskFullError):
        renew(CLUSTER, tmp_path / "node.pem", shifted(LIFETIME + DAY))


def test_settings_override_the_clusters_choice(tmp_path):
    def certificate(*arguments, **settings):
        return start(tmp_path, *arguments, **settings)[NodesSettings].tls_certificate

    plain = replace(CLUSTER, uses_tls=False)
    own = dict.fromkeys(("tls_certificate", "tls_key", "tls_authority"), tmp_path / "own.pem")
    assert certificate(plain) is certificate(tls=False) is None
    assert certificate(**own) == tmp_path / "own.pem"
    assert certificate(plain, tls=True) == tmp_path / "node.pem"
    with pytest.raises(ConfigError, match="contradicts"):
        certificate(tls=False, **own)
