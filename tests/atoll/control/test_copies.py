"""The services' tables are copied as they were at one moment, kept in pieces, and thinned out."""

import sqlite3
from collections.abc import AsyncIterable, AsyncIterator, Sequence
from contextlib import asynccontextmanager, closing
from pathlib import Path
from threading import Event, Thread

import pytest
import trio

from atoll.cluster_time import ClusterTime
from atoll.control.backups.duty import BackupDuty
from atoll.control.backups.repository import COPIES, PIECE_SIZE_BYTES, PIECES, Repository
from atoll.control.backups.retention import DAY_S, HOUR_S, superfluous
from atoll.control.location import Home, LocationRecords
from atoll.crypto.sealer import UnsealError
from atoll.failures import ConflictError, NotFoundError
from atoll.object_store import OpenObject, StoredObject
from atoll.sql.snapshot import fingerprint, take_snapshot
from atoll.world import real_world

SECRET = bytes(32)


class MemoryAccount:
    """As much of a storage account as copies need."""

    def __init__(self) -> None:
        self.objects: dict[tuple[str, str], bytes] = {}
        self.time = ClusterTime(real_world().clock)

    async def cluster_time(self) -> ClusterTime:
        return self.time

    @asynccontextmanager
    async def read(self, container: str, name: str) -> AsyncIterator[OpenObject]:
        if (container, name) not in self.objects:
            raise NotFoundError("object", name)
        data = self.objects[container, name]

        async def chunks() -> AsyncIterator[bytes]:
            yield data

        yield OpenObject(self._about(name, data), chunks())

    async def write(self, container: str, name: str, chunks: AsyncIterable[bytes], **_) -> None:
        self.objects[container, name] = b"".join([chunk async for chunk in chunks])

    async def list(
        self, container: str, *, after: str = "", limit: int = 1000
    ) -> Sequence[StoredObject]:
        names = sorted(name for where, name in self.objects if where == container and name > after)
        return [self._about(name, b"") for name in names[:limit]]

    async def delete(self, container: str, name: str, **_) -> None:
        self.objects.pop((container, name), None)

    def count(self, container: str) -> int:
        return sum(where == container for where, _ in self.objects)

    def _about(self, name: str, data: bytes) -> StoredObject:
        return StoredObject(name=name, size_bytes=len(data), etag="", content_type="", modified_s=0)


def make_files(folder: Path, *names: str) -> list[Path]:
    """Make databases with a table each."""
    folder.mkdir()
    files = [folder / name for name in names]
    for file in files:
        with closing(sqlite3.connect(file)) as connection:
            connection.execute("PRAGMA journal_mode=WAL")
            connection.execute("CREATE TABLE t (n INTEGER, text TEXT)")
    return files


def fill(file: Path, rows: int) -> None:
    """Put in rows that hardly shrink."""
    with closing(sqlite3.connect(file)) as connection, connection:
        connection.executemany(
            "INSERT INTO t VALUES (?, hex(randomblob(500)))", [(n,) for n in range(rows)]
        )


def newest(file: Path) -> int:
    """Return the highest number in a database."""
    with closing(sqlite3.connect(file)) as connection:
        return connection.execute("SELECT max(n) FROM t").fetchone()[0] or 0


@pytest.mark.slow
def test_all_files_are_of_one_moment(tmp_path: Path) -> None:
    """Whoever writes one file after the other finds them all in a copy, or none but the next."""
    files = make_files(tmp_path / "sql", "a.sqlite", "b.sqlite", "c.sqlite")
    stop = Event()

    def write() -> None:
        connections = [sqlite3.connect(file, isolation_level=None, timeout=30) for file in files]
        n = 0
        while not stop.is_set():
            n += 1
            for connection in connections:
                connection.execute("INSERT INTO t VALUES (?, '')", (n,))
        for connection in connections:
            connection.close()

    writer = Thread(target=write)
    writer.start()
    try:
        for number in range(10):
            copy = tmp_path / str(number)
            copy.mkdir()
            take_snapshot(files, copy)
            found = [newest(copy / file.name) for file in files]
            assert found == sorted(found, reverse=True)
            assert found[0] - found[-1] <= 1
    finally:
        stop.set()
        writer.join()


@pytest.mark.slow
async def test_a_copy_costs_what_has_changed(tmp_path: Path) -> None:
    (file,) = make_files(tmp_path / "sql", "a.sqlite")
    fill(file, 1500)
    account, world = MemoryAccount(), real_world()
    repository = Repository(account, SECRET, world)  # type: ignore[arg-type]
    copy = tmp_path / "copy"
    copy.mkdir()
    take_snapshot([file], copy)
    first = await repository.put(copy, 1, 30)
    assert len(first.pieces) == -(-(copy / file.name).stat().st_size // PIECE_SIZE_BYTES) > 4
    fill(file, 1)
    take_snapshot([file], copy)
    second = await repository.put(copy, 1, 30)
    assert 0 < len(second.pieces - first.pieces) <= 2
    assert account.count(PIECES) == len(second.pieces | first.pieces)

    back = tmp_path / "back"
    back.mkdir()
    await repository.bring(second, back)
    assert (back / file.name).read_bytes() == (copy / file.name).read_bytes()
    stranger = Repository(account, bytes(31) + b"x", world)  # type: ignore[arg-type]
    with pytest.raises(UnsealError):
        await stranger.bring(second, back)


async def test_what_no_copy_needs_goes(tmp_path: Path) -> None:
    (file,) = make_files(tmp_path / "sql", "a.sqlite")
    account, world = MemoryAccount(), real_world()
    repository = Repository(account, SECRET, world)  # type: ignore[arg-type]
    account.objects[PIECES, "left"] = b"by a crash"
    old = await repository.put(file.parent, 1, 30)
    long_ago = account.objects.pop((COPIES, old.name)).replace(
        str(old.time_ms).encode(), str(old.time_ms - 40 * DAY_S * 1000).encode()
    )
    account.objects[COPIES, f"{1:012}-{old.time_ms - 40 * DAY_S * 1000:015}"] = long_ago
    fill(file, 10)
    new = await Repository(account, SECRET, world).put(file.parent, 1, 30)  # type: ignore[arg-type]
    assert account.count(COPIES) == 1
    assert {name for where, name in account.objects if where == PIECES} == new.pieces


@pytest.mark.slow
async def test_the_duty_copies_changes_and_leaves_when_it_is_superseded(
    tmp_path: Path, autojump_clock: trio.testing.MockClock
) -> None:
    (file,) = make_files(tmp_path / "sql", "a.sqlite")
    account, world = MemoryAccount(), real_world()
    homes = LocationRecords(account)  # type: ignore[arg-type]
    repository = Repository(account, SECRET, world)  # type: ignore[arg-type]
    left = []

    async def leave(home: Home) -> None:
        left.append(home)

    here = Home(5, "http://here:5000")
    stray = BackupDuty(
        world, tmp_path, repository, homes, Home(9, "http://stray:5000"), True, 30, leave
    )
    copying = BackupDuty(world, tmp_path, repository, homes, here, False, 30, leave)
    assert (await copying.run_once())["files"] == 1
    assert await homes.newest() == here
    assert await stray.run_once() == {"is_stray": True}, "it was started by mistake"
    assert await homes.newest() == here
    assert await copying.run_once() == {"is_unchanged": True}
    fill(file, 1)
    assert (await copying.run_once())["files"] == 1
    assert account.count(COPIES) == 2
    assert world.disk.entries(tmp_path / "run" / "copy") == []
    there = Home(6, "http://there:5000")
    await homes.announce(there)
    await copying.run_once()
    assert left == [there]


async def test_a_stalled_lone_node_spares_the_pieces_of_a_node_that_has_joined(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, autojump_clock: trio.testing.MockClock
) -> None:
    (file,) = make_files(tmp_path / "sql", "a.sqlite")
    (other,) = make_files(tmp_path / "other", "a.sqlite")
    fill(other, 10)
    account, world, restored = MemoryAccount(), real_world(), []
    repository, real_list = Repository(account, SECRET, world), account.list

    async def list_late(container, **options):
        if container == PIECES and not restored:
            restored.append(await Repository(account, SECRET, world).add(other.parent, 2, None))
        return await real_list(container, **options)

    async def has_several_nodes():
        return bool(restored)

    await repository.add(file.parent, 1, None, time_ms=1)
    monkeypatch.setattr(account, "list", list_late)
    homes, here = LocationRecords(account), Home(1, "http://here:5000")
    duty = BackupDuty(
        world, tmp_path, repository, homes, here, False, 30, None, None, has_several_nodes
    )
    with pytest.raises(ConflictError):
        await duty.run_once()
    assert all((PIECES, piece) in account.objects for piece in restored[0].pieces)


def test_nothing_changes_unnoticed(tmp_path: Path) -> None:
    files = make_files(tmp_path / "sql", "a.sqlite", "b.sqlite")
    before = fingerprint(files)
    assert fingerprint(files) == before
    fill(files[1], 1)
    assert fingerprint(files) != before


@pytest.mark.slow
def test_copies_are_thinned_out_by_age() -> None:
    """Two copies an hour for two months, of which the duty drops some each time."""
    start_s, kept = 20_000 * DAY_S, list[int]()
    for now_s in range(start_s, start_s + 60 * DAY_S, 1800):
        kept = sorted({*kept, now_s} - superfluous((*kept, now_s), now_s, 30))
    ages_s = [now_s - one for one in kept]
    assert sum(age_s <= HOUR_S for age_s in ages_s) == 3
    assert 23 <= sum(HOUR_S < age_s <= DAY_S for age_s in ages_s) <= 25
    assert 29 <= sum(age_s > DAY_S for age_s in ages_s) <= 31
    assert superfluous([5], 10**9, 1) == set(), "the newest stays, however old it is"


async def test_one_fast_clock_deletes_no_copy(tmp_path: Path) -> None:
    (file,) = make_files(tmp_path / "sql", "a.sqlite")
    account, world = MemoryAccount(), real_world()
    repository = Repository(account, SECRET, world)
    old = await repository.put(file.parent, 1, 30)
    await repository.put(file.parent, 1, 30, old.time_ms + 40 * DAY_S * 1000)
    assert old.name in await repository.names()
