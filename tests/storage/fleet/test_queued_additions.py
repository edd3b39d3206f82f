"""What `atoll device add` checks while other changes of the rings are unfinished."""

from unittest.mock import AsyncMock

import pytest
import trio

from atoll.errors import OperatorError
from storage.device.space import DeviceSpace
from storage.fleet import device_cli, devices, mover
from storage.node import report
from storage.node.change import Step
from storage.simulation import machine
from tests.storage.fleet.test_change_queue import command, set_class

pytestmark = pytest.mark.slow


@pytest.fixture
def device_add(monkeypatch):
    """Run the command, and interrupt it once it waits. No change takes a step."""
    monkeypatch.setattr(machine, "DUTIES", ())
    monkeypatch.setattr(mover, "next_step", lambda *_: Step())

    async def run(running, *options):
        tasks = []
        with monkeypatch.context() as patch:
            patch.setattr(device_cli, "_run", lambda _data, task, _timeout_s: tasks.append(task))
            patch.setattr(device_cli, "_follow", lambda *_: trio.sleep(5))
            patch.setattr(report, "ask_supervisor", lambda *_: AsyncMock())
            patch.setattr(trio.to_thread, "run_sync", running.world.threads.run)
            device_cli.add.main(["--data", ".", "--weight", "1", *options], standalone_mode=False)
            await tasks[0](running)

    return run


def test_a_disk_that_is_too_small_is_not_queued(device_add, monkeypatch):
    monkeypatch.setattr(devices, "measure_new_folder", lambda *_: DeviceSpace("new", 100, 100))

    async def story(running):
        await set_class(running, 0)
        with pytest.raises(OperatorError, match="device 4 would run out of space"):
            await device_add(running)
        await device_add(running, "--force")
        assert [one.title for one in running.node.follower.rings.file.queue] == ["add device 4"]

    command(story)


@pytest.mark.parametrize("is_queued", [False, True])
def test_a_repeated_command_does_not_add_an_unmounted_folder(device_add, monkeypatch, is_queued):
    async def story(running):
        disk, folder = running.world.disk, running.node.folder.device(5)
        if is_queued:
            await set_class(running, 0)
        await device_add(running)
        with pytest.raises(OperatorError, match=r"device 4 is still being added.*d5"):
            await device_add(running)
        assert not disk.entries(folder)
        await device_add(running, "--preview")
        entries = type(disk).entries  # a disk in memory has no empty folders
        monkeypatch.setattr(
            type(disk),
            "entries",
            lambda self, path: [folder.name] if path == folder.parent else entries(self, path),
        )
        await device_add(running)
        assert running.node.follower.rings.file.queue[-1].title == "add device 5"

    command(story)
