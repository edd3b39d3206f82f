"""A real guest keeps writing while its volume moves, and while the cloud's processes are killed."""

import json
import os
import signal
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from itertools import count
from pathlib import Path
from typing import Any

import pytest
import trio

from atoll.qmp import Monitor
from atoll.world import real_world
from compute.agent import watchdog
from compute.agent.lease import Lease
from compute.agent.plan import plan
from compute.agent.steps import Steps
from compute.driver.interface import DriverError, MirrorPhase
from compute.driver.qemu.folder import GuestFolder
from compute.protocol.desired_state import Disk, Guest, Power
from tests.cloud.running_cloud import RunningCloud
from tests.compute.exports import Export
from tests.compute.real_cloud import FLAGS, end, process_of
from tests.compute.real_user import BOOT, NOVA, User, until
from tests.compute.rigs import CLOUD, QemuRig, guest, new_id

pytestmark = [pytest.mark.long, pytest.mark.sandbox]

SAME_ADDRESS = ("--set", "control.listen=127.0.0.1:5000")
FILL = "head -c 25165824 /dev/urandom >/dev/vdb; sync"
DIGEST = "echo 3 >/proc/sys/vm/drop_caches; head -c 25165824 /dev/vdb | md5sum"
WRITE = """rm -f /run/stop /run/last; (n=0; until [ -e /run/stop ]; do n=$((n + 1))
printf '%4095d\\n' $n | dd of=/dev/vdb bs=4096 seek=$((8191 + n)) conv=notrunc,fsync ||
echo $n >>/run/failed
done; echo $n >/run/last) >/dev/null 2>&1 </dev/null &"""
"""Writes each number to a block of its own, so that no later write repairs a lost one."""
STOP = "touch /run/stop; until [ -s /run/last ]; do sleep 1; done; cat /run/last /run/failed || :"
READ = "echo 3 >/proc/sys/vm/drop_caches; dd if=/dev/vdb bs=4096 skip=8192 count={} | tr -d ' '"


@pytest.fixture
def cloud(tmp_path: Path, tiny_image: Path) -> Iterator[RunningCloud]:
    cloud = RunningCloud(tmp_path / "data")
    cloud.start(*FLAGS, *SAME_ADDRESS)
    yield cloud
    end(cloud)
    assert cloud.surprises() == []


class Admin(User):
    """The administrator, with a server that has a volume as /dev/vdb."""

    def prepare(self) -> None:
        self.server_id = self.create()
        slow = {"qos_specs": {"name": "slow", "write_iops_sec": "30"}}
        qos_id = self.ask("POST", f"{self.cinder}/qos-specs", slow)["qos_specs"]["id"]
        for name in ("files", "store"):
            body = {"volume_type": {"name": name, "extra_specs": {"volume_backend_name": name}}}
            type_id = self.ask("POST", f"{self.cinder}/types", body)["volume_type"]["id"]
            self.ask("GET", f"{self.cinder}/qos-specs/{qos_id}/associate?vol_type_id={type_id}")
        self.first_boot(self.server_id)
        self.attachments = f"{NOVA}/servers/{self.server_id}/os-volume_attachments"
        self.volume_id = self.new_volume(1)
        self.ask("POST", self.attachments, {"volumeAttachment": {"volumeId": self.volume_id}})
        self.volume("in-use")
        self.inside(f"until [ -b /dev/vdb ]; do usleep 100000; done; {FILL}")

    def new_volume(self, size_gib: int) -> str:
        id_ = self.ask("POST", f"{self.cinder}/volumes", {"volume": {"size": size_gib}})["volume"][
            "id"
        ]
        return self.volume("available", id_)["id"]

    def volume(self, status: str, id_: str = "") -> Any:
        def reached() -> Any:
            with suppress(OSError):  # control is restarting
                view = self.ask("GET", f"{self.cinder}/volumes/{id_ or self.volume_id}")["volume"]
                return view["status"] == status and view
            return None

        return until(reached, 90, 0.2)

    def retype(self, name: str) -> None:
        body = {"os-retype": {"new_type": name, "migration_policy": "on-demand"}}
        self.ask("POST", f"{self.cinder}/volumes/{self.volume_id}/action", body)

    def last_action(self) -> Any:
        return self.ask("GET", f"{NOVA}/servers/{self.server_id}/os-instance-actions")[
            "instanceActions"
        ][0]

    def has_type(self, name: str) -> None:
        assert self.volume("in-use")["volume_type"] == name, self.last_action()
        self.becomes(self.server_id)


def await_copy(cloud: RunningCloud, admin: Admin) -> None:
    """Wait until the agent has granted the guest a third export: the target's."""
    path = cloud.folder.root / "compute" / "guests" / admin.server_id / "grants.json"
    until(lambda: len(json.loads(path.read_text())["grants"]) == 3, 30, 0.05)
    time.sleep(0.5)  # the QoS specs make the copy last several seconds
    server = admin.show(admin.server_id)
    assert server["OS-EXT-STS:task_state"] == "swapping_volume", admin.last_action()


def test_no_write_is_lost(cloud: RunningCloud) -> None:
    admin = Admin(cloud.folder.root)
    admin.prepare()
    server_id, boot, digest = admin.server_id, admin.inside(BOOT), admin.inside(DIGEST)
    admin.inside(WRITE)
    for name, victim in (
        ("files", ""),
        ("store", "compute"),
        ("files", "control"),
        ("store", "volume"),
    ):
        admin.retype(name)
        await_copy(cloud, admin)
        if victim:
            cloud.kill(victim)
            cloud.wait_until_running()
        admin.has_type(name)
    old_id, admin.volume_id = admin.volume_id, admin.new_volume(2)
    admin.ask(
        "PUT", f"{admin.attachments}/{old_id}", {"volumeAttachment": {"volumeId": admin.volume_id}}
    )
    admin.volume("available", old_id)
    admin.becomes(server_id)
    until(lambda: admin.inside("cat /sys/block/vdb/size") == str(2 * 2**21), 30)
    last = int(admin.inside(STOP))
    numbers = [str(number) for number in range(1, last + 1)]
    assert last > 50
    assert admin.inside(READ.format(last)).split() == numbers
    admin.inside("echo end | dd of=/dev/vdb bs=1048576 seek=2047 conv=fsync")
    for action, status in (("suspend", "SUSPENDED"), ("resume", "ACTIVE")):
        admin.act(server_id, action)
        admin.becomes(server_id, status)
    assert (admin.inside(BOOT), admin.inside(DIGEST)) == (boot, digest)

    admin.retype("files")
    await_copy(cloud, admin)
    os.kill(process_of(cloud, server_id), signal.SIGKILL)
    admin.has_type("__DEFAULT__")
    assert admin.inside(DIGEST) == digest
    assert admin.inside(READ.format(last)).split() == numbers
    admin.retype("files")
    admin.has_type("files")
    admin.ask("DELETE", f"{admin.attachments}/{admin.volume_id}")
    admin.volume("available")


class CrashError(Exception):
    """The agent dies."""


async def reconcile(rig: QemuRig, desired: Guest, goal: MirrorPhase | None) -> None:
    """Run an agent's steps until the guest's mirror has a phase; a new agent follows a crash."""
    with trio.fail_after(30):
        while True:
            async with rig.open() as driver:
                steps = Steps(CLOUD, driver, None, None, None)
                with suppress(CrashError):
                    while True:
                        observed = (await driver.find())[desired.id]
                        phases = [mirror.phase for mirror in observed.mirrors.values()]
                        steps.sync_grants(desired, observed)
                        planned = plan(desired, observed, 0)
                        if not planned and phases == ([goal] if goal else []):
                            return
                        for step in planned:
                            await steps.do(desired.id, step)
                        await trio.sleep(0.01)


async def test_the_agent_may_crash_after_any_command(
    tmp_path: Path, tiny_image: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def crashing(monitor: Monitor, command: str, *args: Any, **kwargs: Any) -> Any:
        nonlocal commands_left
        result = await execute(monitor, command, *args, **kwargs)
        if not command.startswith(("query", "qom", "qmp")):
            commands_left -= 1
            if commands_left == 0:
                raise CrashError
        return result

    rig, execute, commands_left = QemuRig(tmp_path, tiny_image), Monitor.execute, 0
    monkeypatch.setattr(Monitor, "execute", crashing)
    current = Export(tmp_path / "served", "first", tiny_image)
    content, disk = current.read(2**25), Disk(id=new_id(), uri=current.uri)
    idle = guest(disk, power=Power.PAUSED)
    async with rig.open() as driver:
        await driver.start(CLOUD, idle, {})
    for crash_at in count(1):
        has_crashed = False
        for commits in (False, True):
            target = Export(
                tmp_path / "served", f"{crash_at}{commits}", size_bytes=2**27 + crash_at * 2**20
            )
            commands_left = crash_at
            await reconcile(
                rig, replace(idle, disks=(replace(disk, swap_uri=target.uri),)), MirrorPhase.SYNCED
            )
            assert target.read(len(content)) == content
            if commits:
                current, target, disk = target, current, replace(disk, uri=target.uri)
            await reconcile(rig, replace(idle, disks=(disk,)), None)
            until(lambda: current.has_client() and not target.has_client(), 10, 0.02)  # noqa: B023
            target.end()
            has_crashed |= commands_left <= 0
        if not has_crashed:
            break
    assert crash_at > 8
    async with rig.open() as driver:
        await driver.forget(idle.id)
    current.end()


async def test_a_lost_target_fails_the_copy_and_a_larger_one_grows_the_disk(
    tmp_path: Path, tiny_image: Path
) -> None:
    rig = QemuRig(tmp_path, tiny_image)
    first, lost, larger = (
        Export(tmp_path / "served", str(number), size_bytes=size_bytes)
        for number, size_bytes in enumerate((2**27, 2**27, 2**28))
    )
    disk = Disk(id=new_id(), uri=first.uri)
    idle, failing = guest(disk, power=Power.PAUSED), replace(disk, swap_uri=lost.uri)
    async with rig.open() as driver:
        await driver.start(CLOUD, idle, {})
        await driver.start_mirror(idle.id, failing)
        lost.end()
        with pytest.raises(DriverError):
            await driver.sync_mirror(idle.id, disk.id)
    await reconcile(rig, replace(idle, disks=(failing,)), MirrorPhase.FAILED)
    await reconcile(
        rig, replace(idle, disks=(replace(disk, swap_uri=larger.uri),)), MirrorPhase.SYNCED
    )
    await reconcile(
        rig, replace(idle, disks=(replace(disk, uri=larger.uri, size_bytes=2**28),)), None
    )
    async with rig.open() as driver:
        assert (await driver.find())[idle.id].sizes_bytes == {disk.id: 2**28}
        await driver.forget(idle.id)
    first.end()
    larger.end()


async def test_the_watchdog_follows_a_root_disk_that_has_moved(
    tmp_path: Path, tiny_image: Path
) -> None:
    rig, world = QemuRig(tmp_path, tiny_image), real_world()
    old, new = (Export(tmp_path / "served", name, size_bytes=2**27) for name in ("old", "new"))
    disk = Disk(id=new_id(), uri=old.uri)
    idle = guest(disk, power=Power.PAUSED)
    async with rig.open() as driver:
        await driver.start(CLOUD, idle, {})
    await reconcile(
        rig, replace(idle, disks=(replace(disk, swap_uri=new.uri),)), MirrorPhase.SYNCED
    )
    old.end()  # control has committed the swap, and has not waited for the dead agent
    (spec,) = tmp_path.rglob("spec.json")
    folder, expired = GuestFolder(world.disk, spec.parent), Lease(tmp_path, world)
    moved = replace(idle, disks=(replace(disk, uri=new.uri),))
    try:
        await watchdog._guard(folder, expired, world)
        until(folder.is_frozen, 10, 0.02)
        async with rig.open() as driver:
            driver.grant_disks(moved)
        await watchdog._guard(folder, expired, world)
        until(lambda: not folder.is_frozen(), 5, 0.02)
        await reconcile(rig, moved, None)
    finally:
        rig.close()
        new.end()
