"""Real disks under the whole service: what is written through an export outlives everything."""

import os
import signal
import subprocess
from pathlib import Path

import pytest
import trio

from tests.volume.cinder import HOST, Cinder, cinder
from tests.volume.disk_rigs import files_driver, new_id, qemu_io, read
from volume.driver.interface import DriverError

pytestmark = [pytest.mark.sandbox, pytest.mark.slow]


async def write(uri: str, letter: str) -> None:
    await qemu_io(uri, f"write -P {ord(letter)} 0 4096", "flush")


async def attach(cloud: Cinder, volume_id: str) -> tuple[str, str]:
    """Return an attachment and its address."""
    body = {"volume_uuid": volume_id, "instance_uuid": new_id(), "connector": {"host": HOST}}
    one = await cloud.admin.do("POST", "attachments", {"attachment": body})
    await cloud.volumes.complete(one["id"])
    return one["id"], one["connection_info"]["data"]["uri"]


def serving(export_id: str) -> list[int]:
    """Return the processes that serve an attachment."""
    found = subprocess.run(["pgrep", "-f", f"name={export_id}"], capture_output=True, check=False)
    return [int(pid) for pid in found.stdout.split() if int(pid) != os.getpid()]


async def test_what_guests_write_outlives_what_serves_it(tmp_path: Path) -> None:
    async with cinder(tmp_path, files_driver(tmp_path / "disks")) as cloud:
        alice = cloud.admin
        volume = await alice.make("volume", size=1)
        attachment, uri = await attach(cloud, volume["id"])
        await write(uri, "a")
        (pid,) = serving(attachment)
        os.kill(pid, signal.SIGKILL)
        with trio.fail_after(30):
            while serving(attachment) in ([], [pid]):
                await trio.sleep(0.05)
        snapshot = await alice.make("snapshot", volume_id=volume["id"], force=True)
        assert snapshot["status"] == "available"
        await write(uri, "b")
        assert await read(cloud.driver, snapshot["id"], 9) == b"a" * 9
        await alice.do("DELETE", f"attachments/{attachment}")
        second, again = await attach(cloud, volume["id"])
        assert serving(attachment) == []
        assert await qemu_io(again, f"read -P {ord('b')} 0 4096")
        before = serving(second)
    assert serving(second) == before != []


async def test_a_folder_that_fails_is_told_and_tried_again(tmp_path: Path) -> None:
    (disks := tmp_path / "disks").touch()
    driver = files_driver(tmp_path)  # it must not end the process, which has `store` too
    with pytest.raises(DriverError, match="disks"):
        await driver.capacity()
    disks.unlink()
    disks.mkdir()
    for name in ("half.part", ".nfs0001"):
        (disks / name).touch()
    assert await driver.find() == {}
    assert [one.name for one in disks.iterdir()] == [".nfs0001"]
