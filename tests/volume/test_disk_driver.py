"""What agents rely on, whichever driver keeps the disks."""

import os
import signal
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest
import trio

from atoll.world import real_world
from storage.volume.model import Limits, Rate
from storage.volume.nbd.client import ExportError, open_export
from tests.volume.disk_rigs import MIB, files_driver, new_id, qemu_io, read
from tests.volume.simulated_driver import SimulatedDriver
from tests.volume.volume_cloud import VolumeCloud
from volume.driver.blocks import copy
from volume.driver.files.export import Export
from volume.driver.interface import Driver, DriverError
from volume.driver.store import StoreDriver
from volume.protocol import Open

REAL = [
    pytest.param(name, marks=[pytest.mark.sandbox, pytest.mark.slow])
    for name in ("raw", "qcow2", "store")
]
served = pytest.mark.parametrize("driver", REAL, indirect=True)


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    cloud = VolumeCloud(tmp_path_factory.mktemp("node") / "data")
    try:
        cloud.start("--workers", "1", "--services", "storage")
        yield cloud.folder.root
    finally:
        cloud.end()


@pytest.fixture(params=["simulated", *REAL])
def driver(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Driver]:
    one: Driver = SimulatedDriver()
    if request.param == "store":
        one = StoreDriver(request.getfixturevalue("node"), real_world())
    elif request.param != "simulated":
        one = files_driver(tmp_path, request.param)
    yield one
    for disk_id in trio.run(one.find):
        trio.run(one.delete, disk_id)


async def test_disks_come_and_grow_and_go(driver: Driver) -> None:
    disk = new_id()
    for _ in range(2):
        await driver.create(disk, 5 * MIB)
    assert await driver.find() == {disk: 5 * MIB}
    await driver.grow(disk, 9 * MIB)
    await driver.grow(disk, 7 * MIB)
    assert await driver.find() == {disk: 9 * MIB}
    room = await driver.capacity()
    assert 0 < room.free_bytes <= room.size_bytes
    for _ in range(2):
        await driver.delete(disk)
    with pytest.raises(DriverError):
        await driver.export(Open(disk_id=disk, export_id=new_id()))
    with pytest.raises(DriverError):
        await driver.clone(new_id(), MIB, disk)
    assert await driver.find() == {}


async def test_a_disk_is_served_to_one(driver: Driver) -> None:
    await driver.create(disk := new_id(), MIB)
    first, second = (Open(disk_id=disk, export_id=new_id()) for _ in range(2))
    assert await driver.export(first) == await driver.export(first)
    with pytest.raises(DriverError):
        await driver.export(second)
    for _ in range(2):
        await driver.unexport(disk, first.export_id)
    assert (await driver.export(second)).startswith("nbd+unix:///")


async def test_a_disk_is_filled_whole_and_once(driver: Driver) -> None:
    disk, clone, other = new_id(), new_id(), new_id()
    with trio.CancelScope() as scope:
        async with driver.filling(disk, 9 * MIB) as blocks:
            await blocks.write(0, b"half" * 1024)
            scope.cancel()
            await trio.lowlevel.checkpoint()
    assert await driver.find() == {}
    for content in (b"first", b"again"):
        async with driver.filling(disk, 9 * MIB) as blocks:
            await blocks.write(7 * MIB, content)
    with pytest.raises(DriverError, match="larger than the volume"):
        await driver.clone(clone, MIB, disk)
    for _ in range(2):
        await driver.clone(clone, 10 * MIB, disk)
    await driver.delete(disk)
    async with driver.reading(clone) as source, driver.filling(other, 10 * MIB) as target:
        await copy(source, target, 10 * MIB)
    assert await read(driver, other, 4) == bytes(4)
    assert await read(driver, other, 6, 7 * MIB) == b"first\0"


@served
async def test_a_disk_in_use_is_cloned_grown_and_taken_away(driver: Driver) -> None:
    await driver.create(disk := new_id(), MIB)
    uri = await driver.export(order := Open(disk_id=disk, export_id=new_id()))
    assert await qemu_io(uri, "write -P 97 0 4k")
    clones = new_id(), new_id()
    async with trio.open_nursery() as nursery:
        for clone in clones:
            nursery.start_soon(driver.clone, clone, MIB, disk)
    await driver.grow(disk, 2 * MIB)
    assert await qemu_io(uri, "write -D 98 0 2M")
    assert [await read(driver, clone, 2) for clone in clones] == [b"aa", b"aa"]
    await driver.unexport(disk, order.export_id)
    assert not await qemu_io(uri, "read 0 4k")
    uri = await driver.export(Open(disk_id=disk, export_id=new_id(), is_read_only=True))
    assert not await qemu_io(uri, "write 0 4k")
    assert await qemu_io(uri, "read -D 98 0 2M")


@pytest.mark.parametrize("driver", REAL[:2], indirect=True)
async def test_a_killed_export_loses_no_unflushed_write(driver: Driver, tmp_path: Path) -> None:
    await driver.create(disk := new_id(), MIB)
    uri = await driver.export(task := Open(disk_id=disk, export_id=new_id()))
    folder = tmp_path / "exports" / task.export_id
    with suppress(ExportError), trio.fail_after(10):  # the client cannot disconnect in order
        async with open_export(real_world().network, uri) as client:
            await client.write(0, b"a" * 4096)
            os.kill(int((folder / "pid").read_text()), signal.SIGKILL)
    with trio.fail_after(10):
        while Export(folder, real_world()).is_served():
            await trio.sleep(0.01)
    assert await read(driver, disk, 2) == b"aa"


@served
async def test_an_export_knows_of_its_client(driver: Driver) -> None:
    await driver.create(disk := new_id(), MIB)
    uri = await driver.export(order := Open(disk_id=disk, export_id=new_id()))
    assert not await driver.is_connected(disk, order.export_id)
    async with open_export(real_world().network, uri):
        assert await driver.is_connected(disk, order.export_id)
        assert not await driver.is_connected(disk, new_id())


@pytest.mark.parametrize("driver", REAL[-1:], indirect=True)
async def test_shared_disks_are_cloned_together_and_compared(driver: Driver) -> None:
    disk, other, before, after, second = (new_id() for _ in range(5))
    for one in (disk, other):
        await driver.create(one, 8 * MIB)
    uri = await driver.export(Open(disk_id=disk, export_id=new_id()))
    assert await qemu_io(uri, "write 0 4k", "write 2M 4k")
    await driver.clone(before, 8 * MIB, disk)
    await driver.clone_together({after: disk})  # what an agent left that died
    assert await qemu_io(uri, "write -P 97 5M 4k", "discard 2M 4k")
    await driver.clone_together({after: disk, second: other})
    assert await read(driver, after, 2, 5 * MIB) == b"aa"
    old, new = [await driver.stamps(one, 2 * MIB) for one in (before, after)]
    assert [old.get(number) == new.get(number) for number in range(3)] == [True, False, False]
    assert new[0]


@pytest.mark.long
@served
async def test_limits_slow_a_client_down(driver: Driver) -> None:
    await driver.create(disk := new_id(), MIB)
    uri = await driver.export(Open(disk_id=disk, export_id=new_id()))
    await driver.throttle(
        disk, Limits(read_iops=Rate(20), total_iops=Rate(999), write_bytes=Rate(MIB))
    )
    began_s = trio.current_time()
    assert await qemu_io(uri, "write 0 4k", *["read 0 4k"] * 35)
    assert trio.current_time() - began_s > 0.5
