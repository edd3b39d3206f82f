"""The user of one guest cannot open the disk of another, with real QEMUs and real exports."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import AsyncExitStack
from dataclasses import replace
from pathlib import Path

import pytest
import trio

from atoll.world import real_world
from compute.driver.libvirt.description import disk_xml, qemu_uid
from compute.driver.qemu.devices import export_of, socket_of
from compute.driver.qemu.driver import QemuDriver
from compute.driver.qemu.folder import GuestFolder, Spec, open_folders
from compute.driver.qemu.users import GuestUsers
from compute.protocol.desired_state import Disk
from storage.volume.nbd import grants
from tests.cloud.running_cloud import RunningCloud
from tests.compute.rigs import CLOUD, QemuRig, guest, new_id
from tests.volume.disk_rigs import MIB, files_driver
from volume.driver.store import StoreDriver
from volume.protocol import Open

REAL = [pytest.mark.sandbox, pytest.mark.slow]


@pytest.fixture(
    params=[
        pytest.param("files", marks=REAL),
        pytest.param("store", marks=[*REAL, pytest.mark.long]),
    ]
)
def volumes(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator:
    if request.param == "files":
        yield files_driver(tmp_path)
        return
    cloud = RunningCloud(tmp_path / "data")
    try:
        cloud.start("--workers", "1", "--services", "storage")
        yield StoreDriver(cloud.folder.root, real_world())
    finally:
        cloud.end()


async def new_disk(volumes, stack: AsyncExitStack) -> Disk:
    order = Open(disk_id=new_id(), export_id=new_id())
    await volumes.create(order.disk_id, MIB)
    stack.push_async_callback(volumes.delete, order.disk_id)
    return Disk(id=order.export_id, uri=await volumes.export(order))


def can_open(uid: int, disk: Disk) -> bool:
    """Return whether a user who knows the whole URI, and has a guest's descriptor, reads a disk."""
    socket = socket_of(disk)
    with open_folders([socket.parent]) as folders:
        (fd,) = folders.values()
        uri = f"{disk.uri.partition('?')[0]}?socket=/proc/self/fd/{fd}/{socket.name}"
        command = ["qemu-io", "-r", "-f", "raw", "-c", "read 0 512", uri]
        done = subprocess.run(command, pass_fds=[fd], user=uid, capture_output=True, check=False)
    return done.returncode == 0


@pytest.mark.process
async def test_only_its_guest_opens_a_disk(volumes, tmp_path: Path) -> None:
    rig = QemuRig(tmp_path, Path())
    async with rig.open() as driver, AsyncExitStack() as stack:
        mine, plugged, theirs = [await new_disk(volumes, stack) for _ in range(3)]
        one, other = guest(mine), guest(theirs)
        for each in (one, other):
            stack.push_async_callback(driver.forget, each.id)
            await driver.start(CLOUD, each, {})
        await driver.plug_disk(one.id, plugged)
        uid, other_uid = (rig.process(each.id).stat().st_uid for each in (one, other))
        assert [can_open(uid, disk) for disk in (mine, plugged, theirs)] == [True, True, False]
        assert not can_open(other_uid, plugged)
        token = mine.uri.partition("?")[0].rpartition("/")[2].partition(":")[2]
        assert not token or token not in (rig.process(one.id) / "cmdline").read_text()

        # An earlier release made no grants, and did not record disks that were plugged in.
        GuestFolder(real_world().disk, tmp_path / "guests" / one.id).grants.revoke()
        async with rig.open():
            assert [can_open(uid, disk) for disk in (mine, plugged)] == [True, False]
        driver.grant_disks(replace(one, disks=(mine, plugged)))
        assert [can_open(uid, disk) for disk in (mine, plugged)] == [True, True]

        driver.revoke_disks(one.id, keep={mine.id})
        assert [can_open(uid, disk) for disk in (mine, plugged)] == [True, False]

        # Without its spec, only the guest's grants show that its uid is in use.
        (tmp_path / "guests" / one.id / "spec.json").write_text("damaged")
        third = guest()
        stack.push_async_callback(driver.forget, third.id)
        await driver.start(CLOUD, third, {})
        assert not can_open(rig.process(third.id).stat().st_uid, mine)

        await driver.forget(one.id)  # the next guest gets this uid
        assert [can_open(uid, disk) for disk in (mine, plugged)] == [False, False]


@pytest.mark.sandbox
@pytest.mark.slow
async def test_the_socket_of_a_file_stays_restricted(tmp_path: Path) -> None:
    volumes = files_driver(tmp_path)
    async with AsyncExitStack() as stack:
        disk = await new_disk(volumes, stack)
        socket_of(disk).chmod(0o666)  # as an earlier release left it
        assert can_open(7001, disk)
        files_driver(tmp_path)
        assert not can_open(7001, disk)
        grants.Grants(socket_of(disk).parent).allow(7001, export_of(disk))
        await volumes._export(disk.id).stop()
        await volumes.revive()
        assert (can_open(7001, disk), can_open(7002, disk)) == (True, False)


@pytest.mark.sandbox
@pytest.mark.slow
async def test_without_root_a_socket_gets_an_acl(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with AsyncExitStack() as stack:
        disk = await new_disk(files_driver(tmp_path), stack)
        monkeypatch.setattr(os, "geteuid", lambda: 1000)
        granted = grants.Grants(socket_of(disk).parent)
        granted.allow(7001, disk.id)
        assert (can_open(7001, disk), can_open(7002, disk)) == (True, False)
        granted.revoke(7001, disk.id)
        assert not can_open(7001, disk)


@pytest.mark.parametrize("damage", ["{", " " * 2**19], ids=["truncated", "too large"])
async def test_a_guest_with_a_damaged_record_is_deleted_and_loses_its_grants(
    damage: str, tmp_path: Path
) -> None:
    world, users = real_world(), GuestUsers(7000, 7000, 10, is_root=True)
    mine, plugged, theirs = (
        Disk(id=new_id(), uri=f"nbd+unix:///{name}?socket={tmp_path}/nbd.sock")
        for name in ("default/a", "b", "c")
    )
    one, granted = guest(mine), grants.Grants(tmp_path)
    folder = GuestFolder(world.disk, tmp_path / one.id)
    folder.make()
    hardware = {"machine": "pc", "cpu": "max", "accelerator": "tcg"}
    folder.write(Spec(cloud=CLOUD, guest=one, user=1, folders={str(tmp_path): 9}, **hardware))
    granted.allow(7002, export_of(theirs))
    for _ in range(2):  # the second time, the record is written anew
        folder.grants.allow(7001, [mine, plugged])
        assert folder.grants.uids() == {7001}
        (folder.path / "grants.json").write_text(damage)
    async with trio.open_nursery() as nursery:
        await QemuDriver(tmp_path, None, users, None, world, nursery).forget(one.id)
    assert not folder.path.exists()
    assert [granted.allows(7001, export_of(disk)) for disk in (mine, plugged)] == [False, False]
    assert granted.allows(7002, export_of(theirs))


def test_libvirt_gets_no_token_and_names_its_user() -> None:
    token = "0123456789abcdef" * 2
    disk = Disk(id=new_id(), uri=f"nbd+unix:///cinder/a:{token}?socket=/nbd.sock")
    assert token not in disk_xml(disk, "vda") + grants.public_name(disk.uri)
    models = "".join(
        f"<secmodel><model>{model}</model><baselabel type='kvm'>{label}</baselabel></secmodel>"
        for model, label in (("selinux", "system_u:system_r:svirt_t:s0"), ("dac", "+107:+108"))
    )
    assert qemu_uid(f"<capabilities><host>{models}</host></capabilities>") == 107
