"""Unnamed files on a real file system without O_TMPFILE."""

import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from threading import Barrier, Event

import pytest

from atoll.world import real_world
from atoll.world.file_lock import try_lock
from storage.volume.segments.layout import FileName
from tests.atoll.world.fuse import fuse_mount

pytestmark = pytest.mark.process

DISK = real_world().disk
WRITER = """
import pathlib, sys
from atoll.world import real_world
file = real_world().disk.create(pathlib.Path(sys.argv[1]))
print(flush=True)
input()
"""


@pytest.fixture
def folder(tmp_path):
    with fuse_mount(tmp_path) as mounted:
        yield mounted


@contextmanager
def writer_that_crashes(folder):
    command = [sys.executable, "-c", WRITER, folder]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout.readline()
            yield
        finally:
            process.kill()


def test_a_file_is_deleted_only_after_its_writer_has_died(folder):
    (folder / ".unfinished-notes").touch()
    with writer_that_crashes(folder):
        assert DISK.entries(folder) == [".unfinished-notes"]
        (hidden,) = folder.glob(".unfinished-*[0-9a-f]")
    # An older release lists it, and must not take it for a payload, a segment or an access log.
    assert FileName.parse(hidden.name) is None
    assert not hidden.name[0].isalnum()
    assert DISK.entries(folder) == [".unfinished-notes"]
    assert not hidden.exists()


def test_a_folder_that_nobody_lists_is_cleaned_by_the_next_writer(folder):
    with writer_that_crashes(folder):
        pass
    DISK.create(folder).close()
    assert not list(folder.glob(".unfinished-*"))


def test_a_named_file_is_shared_and_not_locked(folder):
    with closing(DISK.create_blocks(folder, 4096)) as file:
        file.link(folder / "pack")
        with closing(DISK.open(folder / "pack")) as reader, (folder / "pack").open() as other:
            assert try_lock(other.fileno())
            reader.pin(0, 10)
            assert file.is_pinned(0, 1)
            file.write_at([b"more"], 4096)
            assert reader.size() == 4100
            DISK.unlink(folder / "pack")
            assert DISK.entries(folder) == []


def test_one_of_many_writers_gets_a_name_while_the_folder_is_listed(folder):
    start, is_over = Barrier(6), Event()

    def write(writer):
        won = []
        for name in map(str, range(30)):
            with closing(DISK.create(folder)) as file, suppress(FileExistsError):
                file.write(b"%d" % writer)
                start.wait(30)
                file.link(folder / name)
                won.append((name, b"%d" % writer))
        return won

    def keep_listing():
        while not is_over.is_set():
            assert all(map(str.isdigit, DISK.entries(folder)))

    with ThreadPoolExecutor(7) as threads:
        lister = threads.submit(keep_listing)
        try:
            winners = [pair for won in threads.map(write, range(6)) for pair in won]
        finally:
            is_over.set()
        lister.result()
    assert sorted(winners) == [(one, (folder / one).read_bytes()) for one in DISK.entries(folder)]
    assert len(winners) == 30
