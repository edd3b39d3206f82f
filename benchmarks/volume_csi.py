"""The CSI driver's fallback against direct NBD: fio on its loop device, and fio's own NBD client.

Both use a failover attachment of one node, which syncs each write. The direct client is on the
Unix socket, so the ratios include the cost of TCP and TLS.
"""

from __future__ import annotations

import json
import shutil
import sys
from functools import partial
from pathlib import Path

import trio

from atoll.together import together
from atoll.world import real_world
from benchmarks.load import NotInstalledError
from benchmarks.report import Row, compare, ratio_row
from benchmarks.sandbox import sandboxed_rows
from benchmarks.volume import BATCHED, FORCED, LOADS, SIZE_BYTES, Rig, fill, measure, running
from storage.csi.bridge import Bridge
from storage.csi.fallback import LoopDevice
from storage.csi.upstream import Target, Upstream


def run(quick: bool) -> list[Row]:
    """Measure both in turns; raises NotInstalledError."""
    for name in ("fio", "qemu-nbd", "nbdfuse", "losetup"):
        if shutil.which(name) is None:
            raise NotInstalledError(f"{name} is not installed")
    return sandboxed_rows(__name__, "1" if quick else "5")


async def _measure_device(rig: Rig, rounds: int) -> list[Row]:
    attachments = []
    for name in ("csi", "direct"):
        await rig.client.create(name, SIZE_BYTES)
        attachments.append(await rig.client.attach(name, "bench", has_failover=True))
    ours, direct = attachments
    target = Target("csi", ours.export, ours.authority, ours.addresses)
    bridge = Bridge(Upstream(real_world().network, rig.client, target))
    device = LoopDevice(bridge, Path("/run"), "bench", is_read_only=False)
    async with together() as nursery:
        await nursery.start(device.run)
        try:
            uris = device.path, f"nbd+unix:///{direct.export}?socket={direct.socket}"
            return await trio.to_thread.run_sync(_compare, rig, uris, rounds)
        finally:
            await device.close()


def _compare(rig: Rig, uris: tuple[str, str], rounds: int) -> list[Row]:
    for uri in uris:
        fill(uri, loops=1)
    return [
        ratio_row(load.name, compare(rounds, *(partial(measure, rig, uri, load) for uri in uris)))
        for load in LOADS
        if load.is_cached and load.kind not in (FORCED, BATCHED)
    ]


if __name__ == "__main__":
    with running() as started:
        print(json.dumps(trio.run(_measure_device, started, int(sys.argv[1]))))
