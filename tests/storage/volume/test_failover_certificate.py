"""Which certificates of the failover port QEMU accepts after rotations of the keys."""

import shutil
from types import SimpleNamespace

import pytest
import trio

from storage.settings import StorageSettings
from storage.volume.hosting import failover_port
from storage.volume.hosting.failover_certificate import ENDORSEMENTS_MAX
from tests.rotation import FIRST, RETIRED, WORLD, KeyFolder, advance
from tests.storage.volume.test_quick_path import on_real_files

pytestmark = pytest.mark.process


@pytest.mark.long
async def test_old_clients_reconnect_and_new_ones_refuse_old_keys(tmp_path, monkeypatch):
    async def enter(cluster, name):
        """Return a copy of the clients' folder, once the port uses the new certificate."""
        before = port.authority
        keys.enter(cluster)
        with trio.fail_after(60):
            while await resting.receive() == before:
                pass
        return shutil.copytree(port.trusted, tmp_path / name)

    async def connect(trusted):
        host, _, number = port.address.partition(":")
        tls = f"tls-creds-x509,id=t,endpoint=client,dir={trusted}"
        image = f"driver=nbd,host={host},port={number},export=none,tls-creds=t"
        command = ["qemu-img", "info", "--object", tls, "--image-opts", image]
        done = await trio.run_process(
            command, capture_stdout=True, capture_stderr=True, check=False
        )
        return done.stderr.decode()

    rested, resting = trio.open_memory_channel(0)
    monkeypatch.setattr(failover_port, "rest", lambda _: rested.send(port.authority))
    keys = KeyFolder(tmp_path / "data")
    node = SimpleNamespace(
        cluster=FIRST, secret=keys.secret, folder=SimpleNamespace(volumes=keys.data)
    )
    volumes = SimpleNamespace(world=WORLD, cluster=SimpleNamespace(methods={}))
    async with on_real_files(tmp_path) as (server, _), trio.open_nursery() as nursery:
        exports = server.process.exports
        port = failover_port.FailoverPort(
            node, "127.0.0.1", StorageSettings(), volumes, exports, nursery
        )
        await volumes.cluster.methods["export.listen"](b"")
        first = shutil.copytree(port.trusted, tmp_path / "first")
        second = await enter(RETIRED, "second")
        middle = await enter(later := advance(RETIRED, 3 * 4), "middle")
        last = await enter(advance(later, 3 * (ENDORSEMENTS_MAX - 5)), "last")
        for trusted in (first, second, middle, last):  # the server answers only after TLS
            assert "no such volume" in await connect(trusted), trusted
        await enter(FIRST, "stolen")
        assert "certificate" in await connect(second)
        nursery.cancel_scope.cancel()
