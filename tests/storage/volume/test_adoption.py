"""Full segments become objects without being written again, and no failure of that loses a byte."""

import errno
import os
from contextlib import asynccontextmanager, suppress
from itertools import count
from pathlib import Path

import pytest
import trio

from atoll.world import DiskError, real_world
from storage.simulation.volumes.objects import ModelObjects
from storage.volume.errors import ERRORS, UnreachableError
from storage.volume.segments import adoption
from storage.volume.segments.files import SegmentFiles
from storage.volume.segments.layout import ClosedHead, Layout
from tests.storage.volume.volume_rig import A, nodes

LAYOUT = Layout(blocks=32)
BLOCKS = LAYOUT.blocks - 1


@asynccontextmanager
async def filled(node_count=3):
    """Yield nodes whose volume has one full open segment."""
    async with nodes(node_count, layout=LAYOUT) as cluster:
        cluster[0].fleet.payloads.is_enabled = True
        await cluster[0].write(A, 0, 1, BLOCKS)
        await cluster[0].write(A, BLOCKS, 1)
        await trio.sleep(0.1)
        yield cluster
        cluster[0].fleet.payloads.check()


def adopted(node):
    return sum(ClosedHead.parse(data).gap > 0 for data in node.fleet.segments.values())


@pytest.mark.parametrize("node_count", [1, 3, 7])
async def test_a_full_segment_is_adopted_and_its_files_are_not_reused(autojump_clock, node_count):
    async with filled(node_count) as (node, *_):
        await node.close_all()
        assert adopted(node) == 1
        for number in range(2, 6):
            await node.write(A, BLOCKS, number, BLOCKS)
            await node.close_all()
        assert node.fleet.counts["adoption"] == 5
        assert await node.read() == [1] * BLOCKS + [5] * BLOCKS


@pytest.mark.parametrize(("overwritten", "expected"), [(1, 1), (2, 0)])
async def test_dead_blocks_are_left_out_or_reclaimed_later(autojump_clock, overwritten, expected):
    async with filled() as (node, *_):
        await node.write(A, 3, 2, overwritten)
        content = await node.read()
        await node.close_all()
        assert adopted(node) == expected
        await node.volumes.cleaner.clean((await node.register()).family, 1)
        assert (adopted(node), await node.read()) == (0, content)


async def test_a_walk_does_not_take_the_gap_for_dead_blocks(autojump_clock):
    async with filled() as (node, *_):
        await node.close_all()
        family = (await node.register()).family
        await node.volumes.cleaner.clean(family, 0.5, walks=True)
        assert (adopted(node), node.volumes.cleaner.debt_bytes(family)) == (1, 0)


@pytest.mark.parametrize(
    ("damaged", "offset", "expected"),
    [
        ([0], LAYOUT.block_offset(BLOCKS - 1), 0),
        ([0], LAYOUT.entry_offset(BLOCKS), 0),
        ([1], LAYOUT.block_offset(5), 0),
        ([2], LAYOUT.block_offset(5), 1),
        ([1, 2], LAYOUT.block_offset(5), 0),
        ([2], LAYOUT.entry_offset(5), 1),
        ([1, 2], LAYOUT.entry_offset(5), 0),
    ],
)
async def test_a_copy_that_is_found_damaged_is_not_adopted(
    autojump_clock, damaged, offset, expected
):
    async with filled() as three:
        copies = three[0].volumes.copies.nearest((await three[0].register()).log[0].copies)
        for rank in damaged:
            three[int(copies[rank].site.node)].flip(offset)
        await three[0].close_all()
        assert (adopted(three[0]), await three[0].read()) == (expected, [1] * (BLOCKS + 1))


@pytest.mark.parametrize(("rank", "expected"), [(0, 0), (1, 0), (2, 1)])
async def test_each_verified_copy_must_become_a_payload(autojump_clock, rank, expected):
    def on_disk(machine, operation, path):
        if machine.site == copies[rank].site and operation == "link" and "payload" in path.parts:
            raise DiskError(operation, path, "injected")

    async with filled() as (node, *_):
        copies = node.volumes.copies.nearest((await node.register()).log[0].copies)
        node.fleet.on_disk = on_disk
        await node.close_all()
        assert adopted(node) == expected


async def test_a_file_is_synced_before_and_after_its_link(autojump_clock):
    """The simulated disk has no link counts, so no power cut reveals a missing second sync."""
    steps = []

    def on_disk(machine, operation, path):
        if (path == file or "payload" in path.parts) and operation in ("write", "sync", "link"):
            steps.append(operation)

    async with filled(1) as (node,):
        file, node.fleet.on_disk = node.files()[0], on_disk
        await node.close_all()
    assert steps[-4:] == ["write", "sync", "link", "sync"]


async def test_a_late_recovery_does_not_write_to_a_payload(autojump_clock, monkeypatch):
    async def adopt(*arguments, real=ModelObjects.adopt):
        await real(*arguments)
        node.fleet.on_disk = lambda _, operation, path: steps.append((operation, path))
        files = node.volumes.copies.files(0, file.name)
        assert await files.settle(file.name, key, 0, BLOCKS) == (True, b"\1" * BLOCKS)
        return True

    steps = []
    monkeypatch.setattr(ModelObjects, "adopt", adopt)
    async with filled(1) as (node,):
        file, key = node.files()[0], (await node.register()).log[0].key
        await node.close_all()
    assert ("read", file) in steps
    assert ("write", file) not in steps


async def test_a_record_whose_response_was_lost_is_found(autojump_clock, monkeypatch):
    async def lose_response(*arguments, real=ModelObjects.adopt):
        await real(*arguments)
        raise UnreachableError

    monkeypatch.setattr(ModelObjects, "adopt", lose_response)
    async with filled() as (node, *_):
        await node.write(A, 3, 2)
        await node.close_all()
        debt_bytes = node.volumes.cleaner.debt_bytes((await node.register()).family)
        assert (adopted(node), debt_bytes) == (1, 4096)


@pytest.mark.parametrize("has_tmpfile", [False, True])
async def test_only_files_that_can_be_linked_are_offered(tmp_path, monkeypatch, has_tmpfile):
    def open_file(path, flags, *arguments, real=os.open, **options):
        if flags & os.O_TMPFILE == os.O_TMPFILE and not has_tmpfile:
            raise OSError(errno.EOPNOTSUPP, "not supported")
        return real(path, flags, *arguments, **options)

    monkeypatch.setattr(os, "open", open_file)
    files = SegmentFiles(real_world(), tmp_path, LAYOUT, 0)
    await files.create("copy", 0, 0)
    files.fence("copy")
    assert bool(await files.finished("copy")) == has_tmpfile


async def test_files_with_many_syncs_stay_spares(autojump_clock, monkeypatch):
    monkeypatch.setattr(adoption, "SYNCS_MAX", 0)
    async with filled() as (node, *_):
        await node.close_all()
        assert not adopted(node)


@pytest.mark.parametrize("restarts", [False, True])
async def test_a_file_is_adopted_only_once(autojump_clock, monkeypatch, restarts):
    """The first record may still arrive, so the file's trailer must not change."""

    async def lose_record(objects, name, payload, etag):
        (await objects.payloads.publish(name, payload))()
        monkeypatch.undo()
        monkeypatch.setattr(ModelObjects, "put", fail_once)
        for mirror in mirrors if restarts else ():
            await mirror.restart()
        raise UnreachableError

    async def fail_once(objects, name, *arguments, real=ModelObjects.put):
        if objects.payloads and name.endswith("1"):
            monkeypatch.undo()
            raise UnreachableError
        return await real(objects, name, *arguments)

    monkeypatch.setattr(ModelObjects, "adopt", lose_record)
    async with filled() as (node, *mirrors):
        with suppress(UnreachableError):
            await node.close_all()
        await node.close_all()
        assert (node.fleet.counts["adoption"], adopted(node)) == (1, 0)


async def interrupt_adoption(node_count, fault, step):
    """Have a fault at one of the disk operations from an adoption on; return whether it came."""
    operations = []

    def on_disk(machine, operation, path):
        is_first = operation == "write" and path in files
        if operations or is_first:
            operations.append(operation)
        if len(operations) == step:
            if fault == "error":
                raise DiskError(operation, Path(), "injected")
            for other in cluster:
                getattr(other.machine, fault)()

    async with filled(node_count) as cluster:
        node, files = cluster[0], [other.files()[0] for other in cluster]
        node.fleet.on_disk = on_disk
        with suppress(*ERRORS):
            await node.machine.call(lambda _: node.close_all())
        node.fleet.on_disk = lambda *_: None
        await trio.sleep(10)
        await node.detach()
        await node.write(A, BLOCKS, 2, BLOCKS)
        await node.close_all()
        assert await node.read() == [1] * BLOCKS + [2] * BLOCKS
    return len(operations) >= step


@pytest.mark.slow
@pytest.mark.parametrize("node_count", [1, 3])
@pytest.mark.parametrize("fault", ["error", "kill", "cut_power"])
@pytest.mark.sample(node_count=[1])
async def test_a_failure_between_any_two_steps_loses_nothing(autojump_clock, node_count, fault):
    for step in count(1):
        with trio.fail_after(120):
            if not await interrupt_adoption(node_count, fault, step):
                break
    assert step > 5 * node_count
