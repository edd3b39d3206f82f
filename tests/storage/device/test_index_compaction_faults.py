"""Power cuts and a full disk at each line of an index's compaction, with real LMDB and ext4."""

import os
import shutil
import sys
from contextlib import contextmanager, suppress
from itertools import count
from random import Random
from unittest.mock import patch

import lmdb
import pytest

from atoll.world import DiskError
from storage.device import checkpoints, index_compaction
from storage.device.index_compaction import Compaction
from storage.device.index_environment import delete_index, spare_folder
from storage.model.index import IndexFullError
from tests.storage.device.ext4 import make_ext4, mount, read_image, run
from tests.storage.device.test_index_space import WORLD, change, compact, contents, opened, punch

pytestmark = pytest.mark.process


@pytest.fixture
def disk(tmp_path, monkeypatch):
    monkeypatch.setattr(index_compaction, "STEP_ENTRIES_MAX", 4)
    monkeypatch.setattr(checkpoints, "ROOM_BYTES_MIN", 0)  # as on a large disk
    with mount(make_ext4(tmp_path / "image"), tmp_path / "disk") as folder:
        yield folder


class Workload:
    """Writes to an index, and knows what was acknowledged."""

    def __init__(self, index):
        self.index, self.model, self.rng = index, {}, Random(1)
        index.size_bytes_max = 2**30
        self.write(30)

    def write(self, changes=3):
        model = dict(self.model)
        with suppress(IndexFullError):
            change(self.index, model, self.rng, changes)
            self.model, self.commits = model, self.index.commits()

    def compact(self):
        step = Compaction.step

        def step_and_write(compaction):  # also between the last step and the pause
            is_copied = step(compaction)
            if compaction._index is self.index and (is_copied or self.rng.random() < 0.2):
                self.write()
            return is_copied

        with patch.object(Compaction, "step", step_and_write):
            compact(self.index)

    def check(self, index):
        assert contents(index) == self.model
        assert index.commits() >= self.commits


@contextmanager
def before_each_line(action):
    """Call a function when a line of the compaction is first reached, except within a commit."""
    seen, previous = set(), sys.gettrace()

    def trace(frame, event, _):
        code = frame.f_code
        if code.co_filename != index_compaction.__file__ or "_queue" in code.co_qualname:
            return None
        if event == "line" and frame.f_lineno not in seen:
            seen.add(frame.f_lineno)
            action()
        return trace

    sys.settrace(trace)
    try:
        yield
    finally:
        sys.settrace(previous)


def fill_disk(file):
    with file.open("ab") as filler:
        for bits in (*range(23, 11, -1), 12):
            with suppress(OSError):
                os.posix_fallocate(filler.fileno(), file.stat().st_size, 2**bits)
    assert shutil.disk_usage(file).free <= 4096  # ext4 may keep a block for the filler


@pytest.mark.sample(are_names_early=[False])
@pytest.mark.parametrize("are_names_early", [False, True])
def test_a_power_cut_loses_no_commit(disk, tmp_path, are_names_early):
    checked = None

    def cut():
        nonlocal checked
        if are_names_early:  # another file's sync commits all names, but no contents
            WORLD.disk.replace(disk / "other", b"")
        state = read_image(tmp_path / "image"), workload.commits
        if state != checked:
            checked = state
            # Another test's new mount namespace may keep the last copy mounted, and mounting the
            # same inode again would then show that file system.
            (tmp_path / "copy").unlink(missing_ok=True)
            (tmp_path / "copy").write_bytes(state[0])
            with (
                mount(tmp_path / "copy", tmp_path / "restarted") as folder,
                opened(folder / "index", writable=True) as recovered,
            ):
                workload.check(recovered)
                compact(recovered)
                workload.check(recovered)

    with opened(disk / "index", writable=True, create=True) as index:
        workload = Workload(index)
        run("sync", "--file-system", disk)
        with before_each_line(cut):
            workload.compact()
        workload.write()
        cut()
        delete_index(WORLD.disk, spare_folder(index.folder))
        cut()
        punch(index)
        workload.write()
        cut()


def compact_until_full(disk, line):
    """Return whether the disk was filled at that line, and whether the compaction completed."""
    lines, filler, is_complete = count(), disk / "filler", False
    with opened(disk / "index", writable=True, create=True) as index:
        workload = Workload(index)
        with (
            suppress(lmdb.Error, OSError, DiskError),  # any other error would fail the device
            before_each_line(lambda: next(lines) == line and fill_disk(filler)),
        ):
            workload.compact()
            is_complete = True
        workload.write()
        workload.check(index)
        was_filled = filler.exists()
        filler.unlink(missing_ok=True)
        compact(index)
    with opened(disk / "index") as reopened:
        workload.check(reopened)
    for folder in disk.glob("index*"):
        shutil.rmtree(folder)
    run("sync", "--file-system", disk)  # or the freed blocks would return during the next run
    return was_filled, is_complete


@pytest.mark.sample(stride=[10])
@pytest.mark.parametrize("stride", [10, 1])
def test_a_full_disk_stops_only_the_compaction(disk, stride):
    outcomes = set()
    for line in count(0, stride):
        was_filled, is_complete = compact_until_full(disk, line)
        if not was_filled:
            break
        outcomes.add(is_complete)
    assert outcomes == {False, True}
