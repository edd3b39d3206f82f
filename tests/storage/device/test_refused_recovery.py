"""An index whose journal cannot be replayed safely is refused, and keeps its journal."""

from contextlib import closing

import pytest

from atoll.world import DiskError, DiskFullError, real_world
from atoll.world.real import RealBlockFile
from storage.device import journal
from storage.model.index import IndexCorruptedError, IndexFailedError, IndexFullError
from tests.storage.device.test_index_journal import crashed, keys_in, opened, put


@pytest.fixture
def folder(tmp_path):
    """An index that crashed with "c" in its journal; "old.mdb" is its state two checkpoints ago."""
    for key in (b"a", b"b"):
        with opened(tmp_path / "index", writable=True, create=key == b"a") as index:
            (tmp_path / "old.mdb").write_bytes((tmp_path / "index" / "data.mdb").read_bytes())
            put(index, key)
    with opened(tmp_path / "index", writable=True) as index:
        put(index, b"c")
        return crashed(tmp_path)


def test_an_index_that_is_older_than_its_journal(folder):
    folder.with_name("old.mdb").replace(folder / "data.mdb")
    with pytest.raises(IndexCorruptedError, match="older than its journal"):
        keys_in(folder)


def test_a_journal_of_another_version(folder, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(journal, "_VERSION", 0)
        with pytest.raises(IndexFailedError, match="its journal has version"):
            keys_in(folder)
    assert keys_in(folder) == [b"a", b"b", b"c"]


def test_a_replay_that_cannot_be_synced_is_repeated(folder, monkeypatch):
    sync, failures = RealBlockFile.sync, [DiskError("sync", folder, "Input/output error")]

    def fail_once(file):
        if failures and (folder / "data.mdb").samefile(f"/proc/self/fd/{file._fd}"):
            raise failures.pop()
        sync(file)

    monkeypatch.setattr(RealBlockFile, "sync", fail_once)
    with pytest.raises(IndexFailedError, match="Input/output"):
        keys_in(folder)
    with closing(real_world().disk.open(folder / "journal")) as file:
        assert journal.read_head(file).state == journal.State.DOUBTED
    assert keys_in(folder) == [b"a", b"b", b"c"]


def test_a_full_disk_postpones_the_replay(folder, monkeypatch):
    """A copy-on-write file system needs space even to overwrite the journal."""

    def refuse(*_):
        raise DiskFullError("write", folder, "No space left on device")

    with monkeypatch.context() as patch:
        patch.setattr(RealBlockFile, "write_at", refuse)
        with pytest.raises(IndexFullError):
            keys_in(folder)
    assert keys_in(folder) == [b"a", b"b", b"c"]
