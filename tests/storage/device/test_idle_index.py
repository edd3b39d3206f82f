"""An idle node reads its indexes without changing their files, and never reads an old state."""

from contextlib import closing

import pytest

from storage.device.lmdb_index import LmdbIndex


@pytest.fixture
def index(tmp_path):
    with closing(LmdbIndex(tmp_path, map_size_bytes=2**22, writable=True, create=True)) as index:
        yield index


def put(index, value):
    with index.batch() as batch:
        batch.put("inline", b"key", value)


def read(index):
    """Return the value, and whether reading it changed the lock file."""
    before = locks(index)
    with index.snapshot() as snapshot:
        return snapshot.get("inline", b"key"), locks(index) != before


def locks(index):
    # Closing another descriptor of the lock file would release this process's locks on it.
    return index._environment.env.readers()


def test_kept_snapshots_show_each_commit_and_write_nothing_between_them(index):
    index.keep_snapshots(wanted=True)
    for value in (b"first", b"second"):
        put(index, value)
        assert [read(index) for _ in range(3)] == [(value, True), (value, False), (value, False)]
    index.keep_snapshots(wanted=True)
    before = locks(index)
    with index.snapshot(), index.snapshot():
        assert locks(index) == before


def test_the_next_check_ends_a_kept_snapshot_that_holds_pages_back(index):
    put(index, b"first")
    index.keep_snapshots(wanted=True)
    for is_idle in (True, False):
        read(index)
        if is_idle:
            put(index, b"second")
        before = locks(index)
        index.keep_snapshots(wanted=is_idle)
        assert locks(index) != before
    assert [read(index)[1] for _ in range(2)] == [True, True]
