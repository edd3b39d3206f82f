"""Each kind of write stops at its own limit, so that a full device can still delete."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from atoll.world import DiskFullError
from atoll.world.memory_disk import MemoryDisk
from atoll.world.simulated import simulated_world
from storage.device.payload import PayloadFolder
from storage.device.space import DeviceSpace, floor_bytes
from storage.device.timing import DiskTimer
from storage.fleet.space import find_overfull
from storage.model.reserved import RINGS, SYSTEM_ACCOUNT, VOLUME_SEGMENTS
from storage.node.report import spaces_of
from storage.replica.local_files import LocalUpload

KIB, GIB = 2**10, 2**30
RESERVE = 64 * KIB
WRITE_ID = bytes(16)


async def upload(size_bytes: int, account: str, container: str) -> PayloadFolder:
    """Upload to a disk of 800 KiB, whose floor is 164 KiB, in pieces of 4 KiB."""
    world = replace(simulated_world(0), disk=MemoryDisk(800 * KIB))
    payloads = PayloadFolder(world.disk, Path("/d0"))
    file = LocalUpload(payloads, WRITE_ID, world, DiskTimer(world.clock), RESERVE)
    world.disk.replace(Path("/other"), bytes(size_bytes))
    try:
        await file.write(bytes(4 * KIB))
        await file.publish({"account": account, "container": container})
    finally:
        file.abandon()
    return payloads


async def test_objects_stop_at_the_floor() -> None:
    assert (await upload(620 * KIB, "AUTH_a", "c")).has(WRITE_ID)
    with pytest.raises(DiskFullError):
        await upload(640 * KIB, "AUTH_a", "c")


@pytest.mark.parametrize("container", [VOLUME_SEGMENTS, RINGS])
async def test_segments_and_rings_use_most_of_the_reserve(container: str) -> None:
    assert (await upload(780 * KIB, SYSTEM_ACCOUNT, container)).has(WRITE_ID)
    with pytest.raises(DiskFullError):
        await upload(794 * KIB, SYSTEM_ACCOUNT, container)


def test_a_device_is_nearly_full_before_it_is_full() -> None:
    for size_bytes in (160 * 2**20, GIB, 10_000 * GIB):
        floor = floor_bytes(size_bytes, 64 * 2**20)
        space = DeviceSpace("a", size_bytes, floor + size_bytes // 20, floor)
        assert (space.is_nearly_full, space.is_full) == (True, False)
        assert not space._replace(free_bytes=size_bytes).is_nearly_full


def test_devices_of_one_file_system_fill_it_together() -> None:
    shared = DeviceSpace("a", 100 * GIB, 40 * GIB)
    incoming = {0: 20 * GIB, 1: 20 * GIB, 2: 0}
    assert not find_overfull(incoming, {0: shared, 1: shared._replace(file_system="b")})
    assert find_overfull(incoming, {0: shared, 1: shared}).startswith("device 0 would become too")


def test_devices_of_an_older_node_share_nothing() -> None:
    statuses = [{"device": one, "total_bytes": 9, "free_bytes": 5} for one in range(2)]
    report = {"roles": [{"role": "disk", "phase": "running", "status": one} for one in statuses]}
    spaces = spaces_of([report, None])
    assert spaces[0].file_system != spaces[1].file_system


def test_a_ring_change_may_use_all_the_trash_of_a_file_system() -> None:
    space = {"total_bytes": 100 * GIB, "free_bytes": 20 * GIB, "trash_bytes": 30 * GIB}
    statuses = [space | {"device": n, "file_system": name} for n, name in enumerate("aab")]
    report = {"roles": [{"role": "disk", "phase": "running", "status": one} for one in statuses]}
    spaces = spaces_of([report])
    assert not find_overfull({0: 69 * GIB, 2: 39 * GIB}, spaces)
    assert find_overfull({0: 71 * GIB}, spaces)
    assert find_overfull({2: 41 * GIB}, spaces)
