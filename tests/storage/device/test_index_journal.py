"""The real index through power cuts that keep any of the pages that were not synced."""

import os
import shutil
import subprocess
import sys
from collections import defaultdict
from contextlib import closing, suppress
from pathlib import Path
from random import Random

import pytest

from atoll.world import DiskError, DiskFullError, real_world
from atoll.world.real import RealBlockFile, RealFile
from storage.device import checkpoints
from storage.device.journal import BLOCK_BYTES, HEAD_BYTES, Journal, Record
from storage.device.lmdb_index import LmdbIndex
from storage.model.index import IndexCorruptedError, IndexFailedError, IndexFullError

MAP_SIZE_BYTES = 1 << 30
FILES = ("data.mdb", "journal")
USED = ("objects", "inline", "rows")


def opened(folder, **options):
    return closing(LmdbIndex(folder, map_size_bytes=MAP_SIZE_BYTES, **options))


def content(index):
    with index.snapshot() as view:
        return {(table, key): value for table in USED for key, value in view.scan(table, b"")}


def put(index, *keys):
    for key in keys:
        with index.batch() as batch:
            batch.put("rows", key, key * 100)


def keys_in(folder):
    with opened(folder) as index:
        return [key for _, key in content(index)]


def pages(path):
    data = path.read_bytes() if path.exists() else b""
    return [data[at : at + BLOCK_BYTES] for at in range(0, len(data), BLOCK_BYTES)]


class Platter:
    """Knows every content that each page of an index may have on the disk."""

    def __init__(self, folder):
        self.folder = folder
        self.versions = {}
        for name in FILES:
            self.synced(name)

    def synced(self, name):
        known = {number: [page] for number, page in enumerate(pages(self.folder / name))}
        self.versions[name] = defaultdict(lambda: [bytes(BLOCK_BYTES)], known)

    def cut(self, rng):
        """Return the files after a power cut at this moment."""
        for name, versions in self.versions.items():
            for number, page in enumerate(pages(self.folder / name)):
                if page != versions[number][-1]:
                    versions[number].append(page)
        return {
            name: b"".join(rng.choice(versions[number]) for number in sorted(versions))
            for name, versions in self.versions.items()
        }

    def watch(self, patch, before_sync):
        def sync(file):
            before_sync()
            for name in FILES:
                if os.path.samestat(os.fstat(file._fd), os.stat(self.folder / name)):
                    self.synced(name)

        patch.setattr(RealFile, "sync", sync)


def lay(folder, files):
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    for name, data in files.items():
        (folder / name).write_bytes(data)


def cuts_while_writing(folder, rng, patch):
    """Return what power cuts leave, each with the states that may be found there."""
    patch.setattr(checkpoints, "COMMITS_MAX", 9)
    with opened(folder, writable=True, create=True) as index:
        put(index, b"first")
    cuts, platter = [], Platter(folder)
    with opened(folder, writable=True) as index:
        model = content(index)
        allowed = [(index.commits(), dict(model))]

        def cut():
            cuts.append((platter.cut(rng), list(allowed)))

        platter.watch(patch, cut)
        for _ in range(30):
            with index.batch() as batch:
                for gone in rng.sample(sorted(model), rng.randrange(2)):
                    batch.delete(*gone)
                    del model[gone]
                for _ in range(rng.randint(1, 4)):
                    place = (rng.choice(USED), rng.randbytes(1))
                    model[place] = rng.randbytes(rng.choice((9, 900, 9000)))
                    batch.put(*place, model[place])
                allowed.append((index.commits() + 1, dict(model)))
            del allowed[0]
            cut()
    return cuts


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(int(os.environ.get("ATOLL_POWER_CUTS", "2"))))
def test_power_cuts_lose_no_commit_even_within_a_recovery(tmp_path, monkeypatch, seed):
    rng, folder, again = Random(seed), tmp_path / "cut", []

    def recover(files, allowed):
        lay(folder, files)
        platter = Platter(folder)
        platter.watch(monkeypatch, lambda: again.append((platter.cut(rng), allowed)))
        with opened(folder) as index:
            assert (index.commits(), content(index)) in allowed

    for cut in cuts_while_writing(tmp_path / "index", rng, monkeypatch):
        recover(*cut)
    for cut in rng.sample(again, 40):
        recover(*cut)


@pytest.fixture
def index(tmp_path):
    with opened(tmp_path / "index", writable=True, create=True) as made:
        put(made, b"a", b"b", b"c")
        yield made


def crashed(tmp_path):
    return Path(shutil.copytree(tmp_path / "index", tmp_path / "crashed"))


def flip(path, *places):
    data = bytearray(path.read_bytes())
    for place in places:
        data[place] ^= 1
    path.write_bytes(data)


def test_a_commit_waits_for_one_sync_and_is_seen_only_then(index, monkeypatch):
    seen = []
    monkeypatch.setattr(RealFile, "sync", lambda _: seen.append(len(content(index))))
    put(index, b"d")
    assert seen == [3]
    assert not index._environment.env.flags()["sync"]


@pytest.mark.parametrize("record", range(3))
def test_a_damaged_record_is_not_taken_for_the_end(index, tmp_path, record):
    folder = crashed(tmp_path)
    flip(folder / "journal", HEAD_BYTES + record * BLOCK_BYTES + 50)
    with pytest.raises(IndexCorruptedError, match="is damaged in its journal"):
        keys_in(folder)


def test_one_copy_of_the_head_is_enough(index, tmp_path):
    folder = crashed(tmp_path)
    flip(folder / "journal", 30)
    assert keys_in(folder) == [b"a", b"b", b"c"]
    flip(folder / "journal", 30, BLOCK_BYTES + 30)
    with pytest.raises(IndexCorruptedError, match="head"):
        keys_in(folder)


def test_a_commit_that_was_refused_is_never_replayed(index, tmp_path, monkeypatch):
    write_at = RealBlockFile.write_at

    def fill_up(file, pieces, offset):
        write_at(file, pieces, offset)
        if offset:
            raise DiskFullError("write", tmp_path, "No space left on device")

    with monkeypatch.context() as patch:
        patch.setattr(RealBlockFile, "write_at", fill_up)
        with pytest.raises(IndexFullError):
            put(index, b"refused")
    assert keys_in(crashed(tmp_path)) == [b"a", b"b", b"c"]
    put(index, b"d")


def elsewhere(folder, statement):
    """Run a statement in a writer that is killed then."""
    program = f"""
import os, pathlib
from storage.device.lmdb_index import LmdbIndex
index = LmdbIndex(pathlib.Path({str(folder)!r}), map_size_bytes={MAP_SIZE_BYTES}, writable=True)
with index.batch() as batch: {statement}
os._exit(0)
"""
    return subprocess.run([sys.executable, "-c", program], capture_output=True, text=True).stderr


@pytest.mark.slow
def test_writers_die_and_come_beside_a_reader(index, tmp_path):
    index.close()
    with opened(tmp_path / "index") as reader:
        for key in (b"d", b"e"):
            assert elsewhere(tmp_path / "index", f"batch.put('rows', {key}, b'')") == ""
            assert ("rows", key) in content(reader)
    assert len(keys_in(tmp_path / "index")) == 5


@pytest.mark.slow
@pytest.mark.parametrize("is_writable", [True, False])
def test_after_a_failed_sync_only_a_replay_is_trusted(index, tmp_path, monkeypatch, is_writable):
    def fail(*_):
        raise DiskError("sync", tmp_path, "Input/output error")

    with monkeypatch.context() as patch, suppress(IndexFailedError):
        patch.setattr(RealFile, "sync", fail)
        if not is_writable:
            patch.setattr(RealBlockFile, "write_at", fail)
        put(index, b"d")
    with pytest.raises(IndexFailedError, match="Input/output"):
        put(index, b"e")
    assert "restart the node" in elsewhere(tmp_path / "index", "pass")
    index.close()
    assert keys_in(tmp_path / "index")[:3] == [b"a", b"b", b"c"]


class ForgetfulJournal:
    """Like Linux, never writes the pages of a failed sync, but keeps them in the cache.

    Attributes:
        failing: the names of the files whose syncs fail.
        cuts: what a power cut may leave before each sync: all new pages but the journal's head.
    """

    def __init__(self, folder, patch):
        self.failing, self.cuts = (), []
        durable, dirty = dict(enumerate(pages(folder / "journal"))), set()
        real_write = RealBlockFile.write_at

        def name_of(file):
            return Path(f"/proc/self/fd/{file._fd}").readlink().name

        def write_at(file, pieces, offset):
            real_write(file, pieces, offset)
            if name_of(file) == "journal":
                end = offset + sum(map(len, pieces))
                dirty.update(range(offset // BLOCK_BYTES, end // BLOCK_BYTES))

        def sync(file):
            new = {at: page for at, page in enumerate(pages(folder / "journal")) if at in dirty}
            journal = b"".join((durable | new | {0: durable[0], 1: durable[1]}).values())
            self.cuts.append({"journal": journal, "data.mdb": (folder / "data.mdb").read_bytes()})
            if name_of(file) == "journal":
                dirty.clear()
                durable.update({} if self.failing else new)
            if name_of(file) in self.failing:
                raise DiskError("sync", folder, "Input/output error")

        patch.setattr(RealBlockFile, "write_at", write_at)
        patch.setattr(RealFile, "sync", sync)


@pytest.mark.parametrize("failing", [("journal",), FILES])
def test_a_second_sync_of_the_journal_is_not_trusted(index, tmp_path, monkeypatch, failing):
    folder = crashed(tmp_path)
    with monkeypatch.context() as patch:
        disk = ForgetfulJournal(folder, patch)
        with opened(folder, writable=True) as writer:
            put(writer, b"d", b"e")
            disk.failing, disk.cuts = failing, []
            with pytest.raises(IndexFailedError):
                put(writer, b"f")
        disk.failing = ()
        with opened(folder, writable=True) as writer:
            put(writer, b"g")
    for cut in disk.cuts:
        lay(folder, cut)
        assert keys_in(folder)[:5] == [b"a", b"b", b"c", b"d", b"e"]


def test_golden_bytes(tmp_path):
    with closing(Journal(real_world().disk, tmp_path / "journal", Random(0))) as journal:
        journal.begin(b"anchor")
        journal.append(Record(7, [("rows", b"k", b"v"), ("due", b"k", None)]))
    head, copy, record = (page.rstrip(b"\0").hex() for page in pages(tmp_path / "journal")[:3])
    assert head == copy
    key = "cd072cd8be6f9f62ac4c09c28206e7e3"
    assert head == f"41544f4c4c4a4e4c010000001f000000db5e58f9413b85fa01{key}616e63686f72"
    changes = "9293a4726f7773c4016bc4017693a3647565c4016bc0"
    assert record == f"{key}260000003951936338966b1d0700000000000000{changes}"
