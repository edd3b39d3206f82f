"""A disk that hangs holds up nobody for long, and nothing changes it meanwhile."""

import threading

import pytest
import trio
from trio.testing import MockClock

from atoll.world import real_world
from storage.volume.errors import HangingError
from storage.volume.segments import disk_work


async def test_work_that_hangs_is_given_up(mock_clock: MockClock) -> None:
    def hang() -> None:
        token.run_sync_soon(mock_clock.jump, disk_work.HANG_S)
        answers.wait(60)

    work, answers = disk_work.DiskWork(real_world()), threading.Event()
    token = trio.lowlevel.current_trio_token()
    for change in (hang, int):
        with pytest.raises(HangingError):
            await work.change(change)
    assert await work.read(int) == 0
    answers.set()
    while work.is_hanging:
        await work.read(int)
    assert await work.change(int) == 0
