"""The sweep of leftovers: it removes what no record names, and nothing else."""

from __future__ import annotations

import random
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
import trio
from hypothesis import given, settings
from hypothesis import strategies as st

from atoll.world import DiskError, World
from atoll.world.simulated import EPOCH_NS, MemoryDisk, SimulatedClock, simulated_world
from atoll.world.threads import TrioThreads
from storage.device.memory_index import MemoryIndex
from storage.device.payload import PayloadFolder
from storage.model.checksum import unpack
from storage.model.index import Snapshot
from storage.model.mutation import Mutation
from storage.model.object import Location, ObjectRecord, Where, object_prefix
from storage.model.versions import decode_entry
from storage.writer import leftover_sweep
from storage.writer.leftovers import Leftovers
from storage.writer.service import DiskService
from storage.writer.writer import Writer
from tests.storage.storage_samples import EPOCH_MS, Samples, at

AGE_S_MIN = 7200
ROOT = Path("/device")


class Bench:
    """A device and its sweep, so late that all samples are old enough."""

    def __init__(self) -> None:
        self.disk = MemoryDisk()
        self.index = MemoryIndex()
        self.payloads = PayloadFolder(self.disk, ROOT)
        self.writer = Writer(self.index, self.payloads, reclaim_age_s=60, reserve_bytes=0)
        self.samples = Samples()
        self.world: World = simulated_world(0)
        self.later(2 * AGE_S_MIN)
        self.leftovers = Leftovers(self.index, self.payloads, self.world, AGE_S_MIN)
        self.apply([self.samples.account()], [self.samples.container()])

    def later(self, age_s: float) -> None:
        """Set the clock so long after the samples."""
        assert isinstance(self.world.clock, SimulatedClock)
        self.world.clock.offset_ns = int(EPOCH_MS * 1e6 + age_s * 1e9) - EPOCH_NS

    def apply(self, *groups: list[Mutation]) -> None:
        for outcomes in self.writer.apply(list(groups)):
            assert not any(one.status for one in outcomes)

    def publish(self, name: str) -> tuple[list[Mutation], Path]:
        """Publish a payload file; return the group that would store its record."""
        [put, row] = self.samples.put(name, b"")
        record = put.record._replace(size_bytes=9)  # type: ignore[union-attr]
        upload = self.payloads.create(record.write_id)
        upload.write(b"123456789")
        place = object_prefix(0, Samples.name_hash(name)).hex()
        checksum, _ = upload.publish({"place": place, "name": name})
        placed = record._replace(location=Location(Where.FILE, checksum))
        return [put._replace(record=placed), row], self.payloads.path(record.write_id)  # type: ignore[union-attr,call-arg,list-item]

    def sweep(self) -> int:
        return self.leftovers.run_once(256)


def test_a_file_without_a_record_goes_when_it_is_old() -> None:
    bench = Bench()
    _, path = bench.publish("a")
    bench.later(AGE_S_MIN - 1)
    assert bench.sweep() == 0
    bench.later(-1_000_000)  # a clock that was set back
    assert bench.sweep() == 0
    assert path in bench.disk.files
    bench.later(AGE_S_MIN + 1)
    assert bench.sweep() == 1
    assert path not in bench.disk.files
    assert bench.leftovers.removed == 1


def test_a_second_copy_of_a_packed_payload_goes() -> None:
    bench = Bench()
    [put, row], path = bench.publish("a")
    bench.apply([put._replace(payload=bytes(bench.disk.files[path].written)), row])
    assert bench.sweep() == 1
    assert [path.parent for path in bench.disk.files] == [bench.payloads.packs]


def test_a_file_with_a_record_stays() -> None:
    bench = Bench()
    group, path = bench.publish("a")
    bench.apply(group)
    for _ in range(2):
        assert bench.sweep() == 0
    assert path in bench.disk.files


def test_a_replaced_file_that_was_not_removed_goes() -> None:
    bench = Bench()
    group, old = bench.publish("a")
    bench.apply(group)

    def fail(operation: str, path: Path) -> None:
        if operation == "unlink":
            raise DiskError(operation, path, "injected")

    bench.disk.before = fail
    bench.apply(bench.samples.put("a", b"small"))
    bench.disk.before = lambda operation, path: None
    assert bench.writer.unsettled == 1
    assert old in bench.disk.files
    assert bench.sweep() == 1
    assert old not in bench.disk.files


def test_a_damaged_leftover_is_set_aside() -> None:
    bench = Bench()
    _, path = bench.publish("a")
    bench.disk.files[path].written[-20] ^= 1
    assert bench.sweep() == 0
    assert list(bench.disk.files) == [bench.payloads.quarantine / path.name]


def test_what_cannot_be_told_stays() -> None:
    bench = Bench()
    group, path = bench.publish("a")
    bench.apply(group)
    table = bench.index.tables["objects"]
    [key] = table.keys
    table.put(key, b"\0" + table.values[key][1:])
    assert bench.sweep() == 0
    assert path in bench.disk.files


def test_what_an_operator_put_there_stays() -> None:
    bench = Bench()
    for name in ("README", "ab", "zz" * 12, at(1).hex().upper() + "00"):
        bench.disk.replace(bench.payloads.root / "dc" / name, b"mine")
    assert bench.sweep() == 0
    assert len(bench.disk.files) == 4


def test_all_folders_get_their_turn() -> None:
    bench = Bench()
    _, path = bench.publish("a")
    rounds = 0
    while path in bench.disk.files:
        bench.leftovers.run_once()
        rounds += 1
        assert rounds <= 32
    assert bench.leftovers.removed == 1


STEPS = st.sampled_from(("publish", "put", "inline", "delete", "sweep"))


@settings(max_examples=60, deadline=None, derandomize=True)
@given(
    steps=st.lists(
        st.tuples(
            st.sampled_from(("publish", "put", "inline", "delete", "sweep")), st.integers(0, 2)
        ),
        max_size=20,
    ),
    seed=st.integers(0, 99),
)
def test_after_any_history_files_and_records_agree(steps: list[tuple[str, int]], seed: int) -> None:
    bench = Bench()
    for step, number in steps:
        name = "abc"[number]
        if step == "publish":
            bench.publish(name)
        elif step == "put":
            bench.apply(bench.publish(name)[0])
        elif step == "inline":
            bench.apply(bench.samples.put(name, b"small"))
        elif step == "delete":
            bench.apply(bench.samples.delete(name))
        else:
            bench.sweep()
    bench.disk.crash(random.Random(seed))
    bench.sweep()
    with bench.index.snapshot() as snapshot:
        named = {
            bench.payloads.path(record.write_id)
            for record in _records(snapshot)
            if record.location.where == Where.FILE
        }
    assert set(bench.disk.files) == named


def _records(snapshot: Snapshot) -> Iterator[ObjectRecord]:
    for key, value in snapshot.scan("objects", b""):
        record = decode_entry(bytes(key), unpack("objects", key, value))
        if record is not None:
            yield record


@pytest.mark.parametrize("where", ["list", "open", "read"])
def test_a_disk_that_fails_leaves_all_as_it_is(where: str) -> None:
    bench = Bench()
    _, path = bench.publish("a")

    def fail(operation: str, path: Path) -> None:
        if operation == where:
            raise DiskError(operation, path, "injected")

    bench.disk.before = fail
    try:
        assert bench.sweep() == 0
    except DiskError:
        assert where == "list"
    assert path in bench.disk.files


async def test_a_file_is_read_once_per_interval_also_across_restarts(autojump_clock, monkeypatch):
    monkeypatch.setattr(leftover_sweep, "FILES_PER_ROUND", 2)
    bench, interval_s = Bench(), 100 * AGE_S_MIN
    groups, paths = zip(*map(bench.publish, "abcde"), strict=True)
    bench.apply(*groups[1:])

    async def opened_at(age_s):
        bench.later(age_s)
        sweep = leftover_sweep.LeftoverSweep(
            bench.world, ROOT, bench.index, bench.leftovers, interval_s
        )
        steps = []
        bench.disk.before = lambda *step: steps.append(step)
        for _ in range(100):
            await sweep.run_once(DiskService(bench.writer, bench.world))
        opened = tuple(path for operation, path in steps if operation == "open")
        bench.world.clock.skipped_s += 600
        await sweep.run_once(DiskService(bench.writer, bench.world))
        return opened

    assert await opened_at(AGE_S_MIN / 2) == ()
    assert await opened_at(2 * AGE_S_MIN) == paths
    assert await opened_at(3 * AGE_S_MIN) == ()
    assert await opened_at(2 * interval_s) == paths[1:]


async def test_a_record_that_arrives_during_the_wait_keeps_its_file() -> None:
    bench = Bench()
    (group, named), (_, orphan) = bench.publish("a"), bench.publish("b")
    sweep = leftover_sweep.LeftoverSweep(bench.world, ROOT, bench.index, bench.leftovers, 1e9)
    for _ in range(40):
        await sweep.run_once(DiskService(bench.writer, bench.world))
    bench.apply(group)
    assert orphan in bench.disk.files
    bench.world.clock.skipped_s += 600
    await sweep.run_once(DiskService(bench.writer, bench.world))
    assert (named in bench.disk.files, orphan in bench.disk.files) == (True, False)


async def test_a_record_that_arrives_during_the_removal_is_refused() -> None:
    bench = Bench()
    group, path = bench.publish("a")
    world, outcomes = replace(bench.world, threads=TrioThreads()), []
    service, token = DiskService(bench.writer, world), trio.lowlevel.current_trio_token()

    async def commit():
        outcomes.extend(*await service.between_batches(partial(bench.writer.apply, [group])))

    def remove_slowly(name):
        token.run_sync_soon(nursery.start_soon, commit)
        trio.from_thread.run(trio.sleep, 0.1, trio_token=token)
        bench.payloads.remove(name)

    leftovers = Leftovers(bench.index, bench.payloads, world, AGE_S_MIN, remove_slowly)
    leftovers.collect_later([bytes.fromhex(path.name)])
    world.clock.skipped_s += 600
    async with trio.open_nursery() as nursery:
        await leftovers.collect_due(service, 1)
    assert path not in bench.disk.files
    assert outcomes[0].status
