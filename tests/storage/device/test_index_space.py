"""An index grows beyond its first map, and returns space while it is read and written."""

import errno
import random
import shutil
import subprocess
import sys
import time
from contextlib import closing, contextmanager
from pathlib import Path
from unittest.mock import Mock

import pytest
import trio

from atoll.config import DeviceSettings
from atoll.world import DiskError, DiskFullError, real_world
from atoll.world.file_lock import lock_folder
from storage.device import index_compaction, index_environment, lmdb_index
from storage.device.folder import FIRST_MAP_BYTES_MAX
from storage.device.index_compaction import Compaction, CompactionError, is_open
from storage.device.index_environment import IndexUsage, spare_folder
from storage.device.lmdb_index import LmdbIndex
from storage.device.space import DeviceSpace
from storage.model.index import IndexFailedError, IndexFullError
from storage.writer import index_space
from storage.writer.index_space import Action, IndexSpace, choose_action

MIB = 2**20
TABLES = ("objects", "inline", "rows", "facts")
WORLD = real_world()
READER = """
import sys
from pathlib import Path
from storage.device import index_environment
from storage.device.lmdb_index import LmdbIndex
index_environment.MAP_MARGIN_BYTES = 0
index = LmdbIndex(Path(sys.argv[1]), map_size_bytes=2**20)
for line in sys.stdin:
    print(eval(line), flush=True)
"""


def opened(folder, **options):
    return closing(LmdbIndex(folder, map_size_bytes=MIB, **options))


@pytest.fixture
def index(tmp_path):
    with opened(tmp_path / "index", writable=True, create=True) as index:
        index.size_bytes_max = 2**40
        yield index


@contextmanager
def reader_of(index):
    command = [sys.executable, "-c", READER, index.folder]
    with subprocess.Popen(command, stdin=-1, stdout=-1, text=True, bufsize=1) as process:

        def evaluate(expression):
            print(expression, file=process.stdin)
            return process.stdout.readline().strip()

        yield evaluate


def contents(index):
    with index.snapshot() as snapshot:
        return {(one, key): value for one in TABLES for key, value in snapshot.scan(one, b"")}


def change(index, model, rng, count=20):
    with index.batch() as batch:
        for _ in range(count):
            table, key = rng.choice(TABLES), b"%03d" % rng.randrange(60)
            if rng.random() < 0.4:
                batch.delete(table, key)
                model.pop((table, key), None)
            else:
                model[table, key] = rng.randbytes(rng.choice((9, 300, 4100, 20_000)))
                batch.put(table, key, model[table, key])


def fill(index, numbers=range(100)):
    with index.batch() as batch:
        for number in numbers:
            batch.put("inline", b"%d" % number, bytes([number + 1]) * 60_000)


def delete(index, numbers=range(100)):
    with index.batch() as batch:
        for number in numbers:
            batch.delete("inline", b"%d" % number)


def compact(index, between=lambda: None):
    with closing(Compaction(WORLD, index)) as compaction:
        while not compaction.step():
            between()
        between()
        compaction.finish()


def punch(index):
    while index.punch_holes():
        pass


def after_crash(index, folder):
    shutil.copytree(index.folder, folder, ignore=shutil.ignore_patterns("lock.mdb"))
    with opened(folder, writable=True) as recovered:
        assert recovered.commits() >= index.commits()  # or it would be refused as outdated
        return contents(recovered)


def test_the_map_grows_up_to_the_limit_and_is_recovered(index, tmp_path):
    index.size_bytes_max = 4 * MIB
    with pytest.raises(IndexFullError):
        fill(index)
    index.size_bytes_max = 2**40
    fill(index)
    assert not index.is_nearly_full()
    assert after_crash(index, tmp_path / "crashed") == contents(index)


def test_a_reader_of_90_devices_fits_into_39_address_bits(index):
    index.close()
    with closing(LmdbIndex(index.folder, map_size_bytes=FIRST_MAP_BYTES_MAX)) as reader:
        assert 90 * reader._info()["map_size"] < 2**38


def test_an_index_above_a_lowered_limit_accepts_deletions(index):
    fill(index)
    index.close()
    with opened(index.folder, writable=True) as limited:
        assert limited.is_nearly_full()
        delete(limited)
        assert not limited.is_nearly_full()


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
def test_compaction_keeps_concurrent_commits(index, seed, monkeypatch, tmp_path):
    monkeypatch.setattr(index_compaction, "STEP_ENTRIES_MAX", 7)
    model, rng, commits = {}, random.Random(seed), []

    def write():
        change(index, model, rng)
        commits.append(index.commits())

    change(index, model, rng, 400)
    for _ in range(2):
        before = dict(model)
        with index.snapshot() as old:
            compact(index, write)
            assert all(old.get(*key) == value for key, value in before.items())
        assert not is_open(spare_folder(index.folder))
        write()
        assert contents(index) == model
    assert commits == sorted(set(commits))
    assert after_crash(index, tmp_path / "crashed") == model


@pytest.mark.process
def test_another_process_follows_growth_holes_and_compaction(index):
    with reader_of(index) as evaluate:
        assert evaluate("index.measure()['inline']") == "0"
        fill(index, range(10))
        assert evaluate("index.measure()['inline']") == "10"
        evaluate("setattr(sys.modules[LmdbIndex.__module__], 'MAP_MARGIN_BYTES', 2**32)")
        evaluate("index.is_half_full()")
        assert int(evaluate("index._info()['map_size']")) > 2**32
        fill(index)
        evaluate("(old := index.snapshot())")
        delete(index)
        punch(index)
        compact(index)
        fill(index, range(3))
        assert evaluate("index.measure()['inline']") == "3"
        assert evaluate("set(old.get('inline', b'50'))") == "{51}"
        assert is_open(spare_folder(index.folder))
        evaluate("old.__exit__(None, None, None)")
        assert not is_open(spare_folder(index.folder))


@pytest.mark.process
def test_an_idle_process_follows_commits_growth_and_compaction(index):
    def count_after(change):
        evaluate("index.keep_snapshots(wanted=True)")
        index.keep_snapshots(wanted=True)
        change()
        count = int(evaluate("index.measure()['inline']"))
        assert index.measure()["inline"] == count
        return count

    with reader_of(index) as evaluate:
        assert evaluate("index.measure()['inline']") == "0"
        map_bytes = int(evaluate("index._info()['map_size']"))
        assert count_after(lambda: fill(index)) == 100
        assert int(evaluate("index._info()['map_size']")) > map_bytes
        assert count_after(lambda: delete(index, range(50))) == 50
        assert count_after(lambda: compact(index, lambda: delete(index, range(97)))) == 3
        assert not is_open(spare_folder(index.folder))


@pytest.mark.parametrize("is_done", [False, True])
@pytest.mark.parametrize("step", ["raise_commit_number", "exchange_paths"])
def test_a_crash_leaves_a_complete_index(index, step, is_done, monkeypatch):
    model, rng, function = {}, random.Random(1), getattr(index_compaction, step)

    def crash(*arguments):
        if is_done:
            function(*arguments)
        raise SystemExit

    with monkeypatch.context() as patch:
        patch.setattr(index_compaction, step, crash)
        with pytest.raises(SystemExit):
            compact(index, lambda: change(index, model, rng, 2))
    index.close()
    with opened(index.folder, writable=True) as restarted:
        assert not restarted._environment.header[index_environment.FLAG_OFFSET]
        compact(restarted)
        assert contents(restarted) == model


def test_no_commit_follows_an_exchange_that_is_not_durable(index, monkeypatch):
    def sync_folder(_, folder):
        if index._environment.is_replaced():
            raise DiskError("sync", folder, "injected")

    monkeypatch.setattr(type(WORLD.disk), "sync_folder", sync_folder)
    with pytest.raises(IndexFailedError):
        compact(index)
    monkeypatch.undo()
    with pytest.raises(IndexFailedError):
        fill(index)


def test_a_power_cut_loses_no_commit_number(index, tmp_path):
    """Nothing but the journal reaches the disk after a checkpoint, and commits change nothing."""
    for number, checkpoint in enumerate((punch, compact)):
        fill(index, [0])
        checkpoint(index)
        synced = (index.folder / "data.mdb").read_bytes()
        fill(index, [0])
        delete(index, [1])
        with index.batch() as batch:
            batch.put("rows", b"key", b"")
            batch.delete("rows", b"key")
        folder = shutil.copytree(index.folder, tmp_path / str(number))
        (folder / "data.mdb").write_bytes(synced)
        with opened(folder) as recovered:
            assert recovered.commits() == index.commits()


def test_the_backlog_is_bounded(index, monkeypatch):
    monkeypatch.setattr(index_compaction, "BACKLOG_BYTES_MAX", MIB)
    with pytest.raises(CompactionError, match="faster"):
        compact(index, lambda: fill(index))
    assert len(contents(index)) == 100


@pytest.mark.slow
def test_holes_spare_all_pages_in_use(index, monkeypatch, tmp_path):
    monkeypatch.setattr(lmdb_index, "HOLES_MAX", 16)
    model, rng = {}, random.Random(2)
    change(index, model, rng)
    for commits in (60, 1, 1, 5, 30, 1):  # enough for a free list with branch pages
        before = dict(model)
        with index.snapshot() as old:
            for _ in range(commits):
                change(index, model, rng)
            punch(index)
            assert all(old.get(*key) == value for key, value in before.items())
        punch(index)
        assert contents(index) == model
    usage = index.usage()
    assert usage.allocated_bytes - usage.used_bytes < (usage.file_bytes - usage.used_bytes) / 10
    change(index, model, rng)
    assert after_crash(index, tmp_path / "crashed") == model


async def test_the_map_grows_only_after_the_upgrade_is_finished(index):
    index.size_bytes_max, is_finished = MIB, False
    space = IndexSpace(WORLD, index, DeviceSettings(), lambda: is_finished)
    with pytest.raises(IndexFullError):
        fill(index)
    is_finished = True
    await space.run_once()
    fill(index)


async def test_no_copy_is_made_that_could_not_replace_the_index(index):
    fill(index)
    delete(index)
    space = IndexSpace(WORLD, index, DeviceSettings(), lambda: True, can_compact=False)
    await space.run_once()
    assert (index.usage().file_bytes > MIB, space.error) == (True, "")


async def test_indexes_that_share_a_disk_take_turns(index, tmp_path):
    fill(index)
    delete(index)
    space = IndexSpace(WORLD, index, DeviceSettings(), lambda: True, tmp_path)
    with lock_folder(tmp_path, 0):
        await space.run_once()
    assert index.usage().file_bytes > MIB
    await space.run_once()
    assert index.usage().file_bytes < MIB


@pytest.mark.parametrize("is_abrupt", [False, True])
async def test_a_disk_that_fills_up_postpones_the_copy_without_an_error(
    index, monkeypatch, mock_clock, is_abrupt
):
    free_bytes = 5000 * MIB

    def fill_disk(_compaction):
        nonlocal free_bytes
        if is_abrupt:
            raise OSError(errno.ENOSPC, "No space left on device")
        free_bytes = 0
        return False

    def measure_space(*_):
        nonlocal free_bytes
        space = DeviceSpace("", 10_000 * MIB, free_bytes, floor_bytes=MIB)
        free_bytes = 5000 * MIB  # deletions free space at once
        return space

    monkeypatch.setattr(index_space, "measure_space", measure_space)
    space = IndexSpace(WORLD, index, DeviceSettings(), lambda: True)
    for _ in range(2):  # a success resets the retry, so the second failure is postponed too
        fill(index)
        delete(index, range(98))
        with monkeypatch.context() as patch:
            patch.setattr(Compaction, "step", fill_disk)
            await space.run_once()
        assert not spare_folder(index.folder).exists()

        mock_clock.jump(index_space.RETRY_S - 1)
        await space.run_once()
        assert index.usage().file_bytes > MIB
        mock_clock.jump(1)
        await space.run_once()
        assert index.usage().file_bytes < MIB
        assert len(contents(index)) == 2


@pytest.mark.parametrize(
    ("error", "attempts"),
    [
        (OSError(errno.EIO, "Input/output error"), 2),
        (DiskFullError("create", Path("spare"), "no inode is left"), 2),
        (CompactionError("the copy differs"), 1),
    ],
)
async def test_a_lasting_failure_of_the_copy_is_an_error(
    index, monkeypatch, mock_clock, error, attempts
):
    fill(index)
    delete(index)
    step = Mock(side_effect=error)
    monkeypatch.setattr(Compaction, "step", step)
    space = IndexSpace(WORLD, index, DeviceSettings(), lambda: True)
    mock_clock.autojump_threshold = 0.002
    deadline_s = time.monotonic() + 30  # trio's clock also jumps while a thread works
    async with trio.open_nursery() as nursery:
        nursery.start_soon(space.run)
        while not space.error and step.call_count <= attempts and time.monotonic() < deadline_s:
            await trio.sleep(index_space.INTERVAL_S)
        nursery.cancel_scope.cancel()
    assert (space.error, step.call_count) == (str(error), attempts)


async def test_the_space_of_deleted_entries_returns(index):
    fill(index)
    delete(index, range(98))
    await IndexSpace(WORLD, index, DeviceSettings(), lambda: True).run_once()
    assert (index.folder / "data.mdb").stat().st_size < MIB / 4
    assert not spare_folder(index.folder).exists()
    assert len(contents(index)) == 2


@pytest.mark.parametrize(
    ("usage_mib", "available_mib", "is_quiet", "action"),
    [
        ((100, 100, 10), 5000, True, Action.COMPACT),
        ((100, 100, 10), 5000, False, Action.NONE),
        ((900, 900, 10), 5000, False, Action.COMPACT),
        ((900, 900, 800), 5000, True, Action.NONE),
        ((900, 900, 800), 0, False, Action.PUNCH),
        ((8000, 8000, 4000), 2000, True, Action.PUNCH),
        ((8000, 4000, 4000), 2000, True, Action.NONE),
        ((8000, 4000, 4000), 6000, True, Action.COMPACT),
    ],
)
def test_a_copy_is_made_only_if_it_pays_and_fits(usage_mib, available_mib, is_quiet, action):
    usage = IndexUsage(*(one * MIB for one in usage_mib))
    space = DeviceSpace("", 10_000 * MIB, available_mib * MIB)
    assert choose_action(usage, space, is_quiet=is_quiet) is action


@pytest.mark.process
def test_compaction_is_not_mistaken_for_a_remount(index):
    with reader_of(index) as evaluate:
        for _ in range(2):
            assert evaluate("index.is_detached()") == "False"
            compact(index)
            assert not index.is_detached()
        assert evaluate("index.is_detached()") == "False"
