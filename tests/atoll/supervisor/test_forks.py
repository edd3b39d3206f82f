"""Role processes that are forked behave as those that are started."""

import os
import signal
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trio

from atoll import linux
from atoll.config import load_config
from atoll.data_folder import DataFolder
from atoll.role import LaunchSpec
from atoll.roles import EXIT_REFUSED
from atoll.supervisor.channel import Channel, pair
from atoll.supervisor.forks import ForkedProcess, fork, forking
from atoll.supervisor.hung import hang_up
from atoll.world import real_world

HERE = Path(__file__).parent


pytestmark = pytest.mark.slow


@asynccontextmanager
async def forks(root: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Path]:
    """Fork toy roles over a folder."""
    monkeypatch.setenv("PYTHONPATH", os.pathsep.join([str(root), str(HERE.parents[2])]))
    disk = real_world().disk
    disk.make_folder(DataFolder(root).role_locks)
    with trio.fail_after(60):
        async with forking(
            DataFolder(root).forks, "tests.atoll.supervisor.toy_cloud", disk
        ) as where:
            yield where


async def begin(where: Path, root: Path, role: str) -> tuple[ForkedProcess, Channel]:
    """Fork a role and let it into its main."""
    ours, theirs = pair()
    config_fd = linux.memfd_create("config")
    os.write(config_fd, load_config().dump())
    spec = LaunchSpec(
        role, f"{role}-0", 0, root, "tests.atoll.supervisor.toy_cloud", config_fd, theirs.fileno()
    )
    process = await fork(where, spec)
    theirs.close()
    os.close(config_fd)
    channel = Channel(ours)
    await channel.send({"enter": True})
    return process, channel


async def test_forked_roles_tell_how_they_ended(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.syspath_prepend(str(HERE))
    async with forks(tmp_path, monkeypatch) as where:
        served, channel = await begin(where, tmp_path, "disk")
        killed, killed_channel = await begin(where, tmp_path, "keeper")
        refused, refused_channel = await begin(where, tmp_path, "refusing")
        assert os.getpgid(served.pid) == served.pid, "Ctrl-C reaches the supervisor alone"
        assert await refused.wait() == EXIT_REFUSED
        while await killed_channel.receive() != {"ready": True}:
            pass
        killed.kill()
        assert await killed.wait() == -signal.SIGKILL
        killed.kill()  # does nothing any more
        await channel.send({"stop": 5})
        assert await served.wait() == 0
        for one in (channel, killed_channel, refused_channel):
            one.close()


async def test_a_role_that_is_killed_at_once_leaves_the_others_alone(tmp_path, monkeypatch):
    (tmp_path / "sitecustomize.py").write_text(
        "import os, time; os.register_at_fork(after_in_child=lambda: time.sleep(0.2))"
    )
    async with forks(tmp_path, monkeypatch) as where:
        for _ in range(2):
            process, channel = await begin(where, tmp_path, "keeper")
            hang_up(process.pid)
            process.kill()
            assert await process.wait() == -signal.SIGKILL
            channel.close()


async def test_a_child_that_stops_at_once_holds_up_no_order_for_ever(tmp_path, monkeypatch):
    (tmp_path / "sitecustomize.py").write_text(
        "import os, signal\n"
        "os.register_at_fork(after_in_child=lambda: signal.raise_signal(signal.SIGSTOP))"
    )
    async with forks(tmp_path, monkeypatch) as where:
        process, channel = await begin(where, tmp_path, "keeper")
        process.kill()
        assert await process.wait() == -signal.SIGKILL
        channel.close()


async def test_nobody_to_fork_is_told_at_once(tmp_path: Path) -> None:
    spec = LaunchSpec("disk", "disk-0", 0, tmp_path, "tests.atoll.supervisor.toy_cloud", 0, 0)
    with pytest.raises(OSError, match="No such file"):
        await fork(tmp_path / "nobody", spec)
