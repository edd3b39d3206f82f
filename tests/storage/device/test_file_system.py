"""A device tries its file system, and is refused only for what it cannot work without."""

import errno
import os
from contextlib import suppress

import pytest

from atoll.errors import RefusedError
from atoll.world import FileFeature, real_world
from storage.device.file_system import OPTIONAL, check_file_system
from storage.device.folder import DeviceFolder
from tests.atoll.world.fuse import fuse_mount
from tests.storage.device.ext4 import make_ext4, mount

WORLD = real_world()
CALLS = {
    "fcntl.flock": FileFeature.LOCKS,
    "fcntl.lockf": FileFeature.RANGE_LOCKS,
    "fcntl.fcntl": FileFeature.RANGE_LOCKS,
    "os.ftruncate": FileFeature.OVERWRITING,
    "os.posix_fallocate": FileFeature.RESERVING,
    "os.fdatasync": FileFeature.FILE_SYNC,
    "os.fsync": FileFeature.FOLDER_SYNC,
    "os.rename": FileFeature.RENAMING,
    "os.link": FileFeature.LINKING,
    "mmap.mmap": FileFeature.SHARED_MAPS,
    "os.statvfs": FileFeature.SIZE,
}


def failing(number):
    def fail(*_, **__):
        raise OSError(number, os.strerror(number))

    return fail


@pytest.mark.parametrize("call", CALLS)
def test_a_missing_call_is_named_before_anything_is_created(tmp_path, monkeypatch, call):
    with monkeypatch.context() as patch:
        patch.setattr(call, failing(errno.ENOSYS))
        with pytest.raises(RefusedError) as refusal:
            DeviceFolder(WORLD.disk, tmp_path / "devices/d0").format(WORLD, "cluster", 0, 2**20)
    assert f"lacks {CALLS[call]}: Function not implemented; use" in str(refusal.value)
    assert os.listdir(tmp_path) == []


@pytest.mark.parametrize("number", [errno.ENOSPC, errno.EDQUOT, errno.EMFILE, errno.EIO])
def test_a_passing_error_refuses_nothing(tmp_path, monkeypatch, number):
    for call in (*CALLS, "os.open", "os.write"):
        with monkeypatch.context() as patch:
            patch.setattr(call, failing(number))
            assert check_file_system(WORLD.disk, tmp_path) <= OPTIONAL
    assert os.listdir(tmp_path) == []


@pytest.mark.process
def test_a_full_disk_lacks_nothing(tmp_path):
    with mount(make_ext4(tmp_path / "image"), tmp_path / "disk") as folder:
        with (folder / "filler").open("wb", buffering=0) as file, suppress(OSError):
            while True:
                file.write(bytes(4096))
        assert check_file_system(WORLD.disk, folder) == set()
        assert sorted(os.listdir(folder)) == ["filler", "lost+found"]


@pytest.mark.process
@pytest.mark.parametrize(
    ("option", "required"),
    [
        ("rw", set()),
        ("direct_io", {FileFeature.SHARED_MAPS}),
        ("hard_remove", {FileFeature.DELETED_FILES}),
    ],
)
def test_fuse(tmp_path, option, required):
    with fuse_mount(tmp_path, "-o", option) as folder:
        assert WORLD.disk.missing_features(folder).keys() == OPTIONAL | required
        assert WORLD.disk.entries(folder) == []
