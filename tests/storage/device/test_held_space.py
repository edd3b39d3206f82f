"""The file that tells disk processes how much space volumes have reserved."""

from unittest.mock import Mock

import pytest
import trio

from atoll.world import DiskError
from atoll.world.real import RealDisk
from storage.device import held_space
from storage.device.held_space import FILE, follow_held, read_held, write_held

DISK = RealDisk()


def test_only_the_listed_devices_hold_space(tmp_path):
    write_held(DISK, tmp_path, {3: 500})
    assert (tmp_path / FILE).read_bytes() == b'{"version": 1, "devices": {"3": 500}}'
    assert [read_held(DISK, tmp_path, device) for device in (3, 4)] == [500, 0]
    write_held(DISK, tmp_path, {})
    assert read_held(DISK, tmp_path, 3) == 0


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        (b"\xff", "invalid JSON"),
        (b"[]", "damaged"),
        (b'{"devices": {"3": 500}}', "damaged"),
        (b'{"version": 1, "devices": {"3": -1}}', "damaged"),
        (b'{"version": 2, "devices": {"3": 500}}', "unknown version 2"),
    ],
)
def test_other_content_is_an_error(tmp_path, content, reason):
    (tmp_path / FILE).write_bytes(content)
    with pytest.raises(DiskError, match=reason):
        read_held(DISK, tmp_path, 3)


async def test_damage_is_logged_once_and_releases_no_space(tmp_path, monkeypatch, autojump_clock):
    monkeypatch.setattr(held_space, "log", log := Mock())
    sizes = set()
    write_held(DISK, tmp_path, {3: 500})
    async with trio.open_nursery() as nursery:
        nursery.start_soon(follow_held, DISK, tmp_path, 3, sizes.add)
        await trio.sleep(10)
        (tmp_path / FILE).write_text("{")
        await trio.sleep(10)
        write_held(DISK, tmp_path, {3: 600})
        await trio.sleep(10)
        nursery.cancel_scope.cancel()
    assert (sizes, log.warning.call_count) == ({500, 600}, 1)
