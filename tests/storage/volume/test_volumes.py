"""What people do with volumes on one node, and the rules without which data would be lost."""

from __future__ import annotations

import random
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import trio
from trio.testing import MockClock

from atoll.world import DiskError
from native.volume import BLOCK_BYTES
from storage.simulation.volumes.machine import LAYOUT, Machine
from storage.simulation.volumes.objects import ModelObjects
from storage.volume.errors import (
    DamagedError,
    EndedError,
    InUseError,
    NoRoomError,
    UnreachableError,
    VolumeError,
)
from storage.volume.model import Limits, Mode, Rate, Usage
from storage.volume.nbd.exports import Trust
from storage.volume.nbd.grants import public_name
from storage.volume.segments import ordering
from storage.volume.segments.copies import capacity_bytes
from storage.volume.segments.reading import Reader
from storage.volume.volumes import SIZE_BYTES_MAX
from tests.storage.volume.volume_rig import BLOCKS, SIZE_BYTES, A, B, C, addressed, block, nodes


async def test_snapshots_clones_and_reverts_are_what_they_were(autojump_clock: MockClock) -> None:
    async with nodes() as (node,):
        await node.write(A, 0, 1, 10)
        await node.volumes.snapshot(A, "one")
        await node.write(A, 5, 2, 10)
        await node.volumes.clone(A, "one", B)
        await node.volumes.clone(A, None, C)
        await node.write(B, 0, 3)
        await node.volumes.delete_snapshot(A, "one")
        await node.close_all()
        await node.restart(cuts_power=True)
        assert await node.read(A) == await node.read(C) == [1] * 5 + [2] * 10
        assert await node.read(B) == [3] + [1] * 9
        await node.volumes.snapshot(C, "two")
        await node.volumes.resize(C, 2 * SIZE_BYTES)
        await node.write(C, 0, 4, 2 * BLOCKS)
        with pytest.raises(InUseError, match="attached"):
            await node.volumes.revert(C, "two", C)
        await node.detach(C)
        assert (await node.volumes.revert(C, "two", C)).size_bytes == SIZE_BYTES
        assert await node.read(C) == [1] * 5 + [2] * 10


async def test_a_clone_outlives_its_source_and_keeps_its_zeroes(autojump_clock: MockClock) -> None:
    async with nodes() as (node,):
        await node.write(A, 0, 1, BLOCKS)
        await node.volumes.clone(A, None, B)
        await node.detach()
        await node.volumes.delete(A)
        await node.volumes.create(A, SIZE_BYTES)
        await node.write(B, 0, 0, BLOCKS - 1)
        await node.restart(cuts_power=True)
        await trio.sleep(10)
        assert await node.read(B) == [0] * (BLOCKS - 1) + [1]
        assert await node.read(A) == []


@pytest.mark.parametrize("seed", range(3))
async def test_sizes_are_exact_and_room_returns_in_any_order(
    seed: int, autojump_clock: MockClock
) -> None:
    rng, states = random.Random(seed), {"": dict[int, int]()}
    async with nodes() as (node,):
        for number in range(1, 7):
            states[f"s{number}"] = dict(states[""])
            await node.volumes.snapshot(A, f"s{number}")
            start = rng.randrange(BLOCKS - 30)
            await node.write(A, start, number, 30)
            states[""] |= dict.fromkeys(range(start, start + 30), number)
        for name in rng.sample(sorted(states)[1:], 6):
            blocks = [one for state in states.values() for one in state.items()]
            assert await node.volumes.usage(A) == {
                key: Usage(
                    len(state) * BLOCK_BYTES,
                    sum(BLOCK_BYTES for one in state.items() if blocks.count(one) == 1),
                )
                for key, state in states.items()
            }
            await node.volumes.delete_snapshot(A, name)
            del states[name]
            await node.close_all()
        stored = sum(len(one) // BLOCK_BYTES - 1 for one in node.fleet.segments.values())
        assert stored <= 2 * (len(states[""]) + 4)


async def test_a_snapshot_whose_root_is_stored_after_a_crash_takes_nothing_back(
    autojump_clock: MockClock,
) -> None:
    async with nodes() as (node,):
        await node.write(A, 0, 1)
        (volume,) = node.volumes.owner.open.values()
        async with volume._storing:
            await node.volumes.snapshot(A, "s")
            await node.write(A, 0, 2)
            await node.restart()
        assert await node.read("a@s") == [1]
        await node.restart()
        assert await node.read() == [2]


async def test_a_flat_clone_shares_nothing(autojump_clock: MockClock) -> None:
    async with nodes() as (node,):
        await node.write(A, 3, 1, 20)
        await node.volumes.clone(A, None, B)
        assert (await node.volumes.usage(B))[""] == Usage(20 * BLOCK_BYTES, 0)
        await node.volumes.flatten(B)
        assert (await node.volumes.usage(B))[""] == Usage(20 * BLOCK_BYTES, 20 * BLOCK_BYTES)
        assert await node.read(B) == [0] * 3 + [1] * 20


async def test_a_full_disk_takes_trims_and_then_writes_again(autojump_clock: MockClock) -> None:
    async with nodes(segments=14) as (node,):
        await node.volumes.resize(A, 400 * BLOCK_BYTES)
        written = 0
        with suppress(NoRoomError):
            for written in range(0, 400, 4):
                await node.write(A, written, 7, 4)
        assert 80 < written < 396
        await node.write(A, 0, 0, 70)
        await node.write(A, 0, 8, 20)
        assert (await node.read())[:71] == [8] * 20 + [0] * 50 + [7]


@pytest.mark.slow
async def test_overwriting_needs_no_more_room_or_numbers_for_ever(
    autojump_clock: MockClock,
) -> None:
    async with nodes(segments=24, layout=replace(LAYOUT, numbers=40)) as (node,):
        await node.write(A, 60, 99, 4)
        for number in range(1, 50):
            await node.write(A, number % 7, number, 50)
        await node.restart()
        numbers = await node.read()
        assert numbers[:50] + numbers[60:] == [49] * 50 + [99] * 4


@pytest.mark.parametrize("byte", range(0, 16, 5))
async def test_damage_within_a_log_is_no_end_of_it(byte: int, autojump_clock: MockClock) -> None:
    """One flipped bit must not cut off everything that was flushed after it."""
    async with nodes() as (node,):
        await node.volumes.snapshot(A, "empty")
        for number in range(1, 9):
            await node.write(A, number, number)
        node.flip(LAYOUT.entry_offset(3) + byte)
        await node.restart(cuts_power=True)
        with pytest.raises(DamagedError, match="were synced"):
            await node.attach()
        await node.detach()
        await node.volumes.revert(A, "empty", A)
        assert await node.read() == []


async def test_a_damaged_block_is_never_served(autojump_clock: MockClock) -> None:
    async with nodes() as (node,):
        await node.write(A, 0, 1, 3)
        node.flip(LAYOUT.block_offset(1))
        for _ in ("open", "closed"):
            with pytest.raises(DamagedError):
                await node.read()
            await node.close_all()
        await node.write(A, 1, 2)
        assert await node.read() == [1, 2, 1]


async def test_a_damaged_register_stops_cleaning(autojump_clock: MockClock) -> None:
    """Nobody can tell which blocks that volume needs."""
    async with nodes() as (node,):
        await node.write(A, 0, 1)
        await node.close_all()
        family, before = (await node.register()).family, dict(node.fleet.segments)
        node.fleet.registers[f"volumes/{A}"] += b"}"
        with pytest.raises(DamagedError):
            await node.volumes.cleaner.clean(family, 1)
        assert node.fleet.segments == before != {}


async def test_an_attachment_that_ended_is_refused_for_ever(autojump_clock: MockClock) -> None:
    async with nodes() as (node,):
        old = await node.attach()
        assert await node.attach() == old
        async with node.process.exports.open(old) as export:
            await node.detach()
            with pytest.raises(EndedError):
                await export.write([(0, block(1))])
        assert await node.attach() != old
        for name in (old, "a", "a:", "b", "a@", "a@none", "a:é", "x/y/z:1"):
            with pytest.raises(VolumeError):
                async with node.process.exports.open(name):
                    pass


async def test_strangers_get_only_what_was_attached_for_them(autojump_clock: MockClock) -> None:
    async with nodes() as (node,):
        await node.volumes.snapshot(A, "s")
        local = await node.attach()
        remote = f"a:{(await node.volumes.attach(A, 'far', Mode.BESIDE, is_remote=True)).token}"
        for name in (local, public_name(local)):
            async with node.process.exports.open(name, Trust.LOCAL, is_granted=lambda _: True):
                pass
        refused = [(name, Trust.LOCAL) for name in ("a@s", local, public_name(local), remote)]
        refused += [(name, Trust.REMOTE) for name in ("a@s", local, public_name(remote))]
        for name, trust in refused:
            with pytest.raises(EndedError):
                async with node.process.exports.open(name, trust):
                    pass


async def test_a_power_cut_ends_the_attachments_whose_guests_outlive_it(
    autojump_clock: MockClock,
) -> None:
    async with nodes() as (node,):
        await node.volumes.create(B, SIZE_BYTES)
        near, far = await node.attach(A), await node.attach(B, is_remote=True)
        for cuts_power in (False, True):
            for export in (near, far):
                await node.write(export, 0, 1)
            await node.restart(cuts_power=cuts_power)
        assert await node.read(near) == [1]
        with pytest.raises(EndedError):
            await node.read(far)


async def test_what_a_sync_failed_on_is_written_again(autojump_clock: MockClock) -> None:
    """A second sync would succeed falsely."""
    async with nodes() as (node,):

        def fail_once(machine: Machine, operation: str, path: Path) -> None:
            if operation == "sync":
                node.fleet.on_disk = lambda *_: None
                raise DiskError(operation, path, "injected")

        await node.write(A, 0, 1, 3)
        await trio.sleep(0.1)
        node.fleet.on_disk = fail_once
        await node.write(A, 0, 2)
        assert (await node.register()).generation == 2
        await node.restart(cuts_power=True)
        assert await node.read() == [2, 1, 1]


async def test_limits_hold_after_their_burst(autojump_clock: MockClock) -> None:
    async with nodes() as (node,):
        await node.write(A, 0, 1)
        for limits, wanted_s in (
            (Limits(write_iops=Rate(10, 20)), 3),
            (Limits(total_bytes=Rate(5 * BLOCK_BYTES)), 9),
            (Limits(read_iops=Rate(1)), 0),
        ):
            await node.volumes.limit(A, limits)
            begin_s = trio.current_time()
            async with node.process.exports.open(await node.attach()) as export:
                for _ in range(50):
                    await export.write([(0, block(1))])
            assert trio.current_time() - begin_s == pytest.approx(wanted_s, abs=0.01)


async def test_bad_names_and_sizes_change_nothing(autojump_clock: MockClock) -> None:
    async with nodes() as (node,):
        before = dict(node.fleet.registers)
        for name in ("", "a b", "-a", "a/b", "a:b", "a@b", "é", "x" * 64, "a"):
            with pytest.raises(VolumeError):
                await node.volumes.create(f"default/{name}", SIZE_BYTES)
        for size_bytes in (-4096, 0, 4095, 4097, SIZE_BYTES_MAX + 4096):
            with pytest.raises(VolumeError):
                await node.volumes.create(B, size_bytes)
        with pytest.raises(VolumeError, match="never shrink"):
            await node.volumes.resize(A, SIZE_BYTES - 4096)
        with pytest.raises(VolumeError, match="negative"):
            await node.volumes.limit(A, Limits(read_iops=Rate(-1)))
        assert node.fleet.registers == before


async def test_lifting_a_limit_frees_who_waits(autojump_clock: MockClock) -> None:
    async with nodes() as (node,):
        await node.volumes.limit(A, Limits(total_bytes=Rate(1)))
        node.fleet.nursery.start_soon(node.write, A, 0, 1)
        await trio.sleep(5)
        await node.volumes.limit(A, Limits())
        await trio.sleep(2)
        assert await node.read() == [1]


async def test_a_recycled_file_tells_nothing_of_its_former_volume(
    autojump_clock: MockClock,
) -> None:
    async with nodes() as (node,):
        await node.write(A, 0, 1, 10)
        await trio.sleep(0.1)
        files, rest = node.machine.disk.files, LAYOUT.entry_offset(2)
        former = bytes(files[node.files()[0]].written[rest:])
        await node.close_all()
        await node.volumes.create(B, SIZE_BYTES)
        async with node.process.exports.open(await node.attach(B)) as export:
            await export.write([(0, addressed(1, 0, 1))])  # the same as in `former`
            await export.flush()
        files[node.files()[0]].written[rest:] = former  # as if clearing it had been lost
        await node.restart()
        assert await node.read(B) == [1]


async def test_copies_stay_until_the_store_has_their_object(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def put(objects: ModelObjects, *arguments: Any) -> bool:
        if objects.content is node.fleet.segments:
            raise UnreachableError("injected")
        return await real(objects, *arguments)

    async with nodes() as (node,):
        real = ModelObjects.put
        monkeypatch.setattr(ModelObjects, "put", put)
        await node.write(A, 0, 1, 20)
        with pytest.raises(UnreachableError):
            await node.close_all()
        await node.restart(cuts_power=True)
        await trio.sleep(10)
        assert (await node.read(), node.fleet.segments) == ([1] * 20, {})


@pytest.mark.slow
async def test_small_segments_are_merged_unless_shared(autojump_clock: MockClock) -> None:
    async with nodes(layout=replace(LAYOUT, blocks=64)) as (node,):
        await node.volumes.resize(A, 1000 * BLOCK_BYTES)
        for number in range(20):
            await node.write(A, 500 + number, 1 + number)
            await node.close_all()
            if number == 2:
                await node.volumes.snapshot(A, "s")
        assert len(node.fleet.segments) >= 20
        await node.process.upkeep.merge()
        await node.close_all()
        assert len(node.fleet.segments) == 4
        assert (await node.volumes.usage(A))["s"] == Usage(3 * BLOCK_BYTES, 0)
        assert (await node.read())[500:] == list(range(1, 21))


@pytest.mark.slow
@pytest.mark.parametrize("shared", [0, 20])
async def test_what_is_read_scattered_is_put_in_order_unless_shared(
    autojump_clock: MockClock, shared: int
) -> None:
    async with nodes(layout=replace(LAYOUT, blocks=256)) as (node,):
        for address in reversed(range(60)):
            await node.write(A, address, 1 + address, flushes=False)
            if address == 60 - shared:
                await node.volumes.snapshot(A, "s")
        await node.write(A, 5, 0)
        (volume,) = node.volumes.owner.open.values()
        before, expected = volume.log.map.read(0, 60), await node.read()
        await trio.sleep(ordering.QUIET_S)
        await node.process.upkeep.order()
        assert volume.log.map.read(0, 60) == before  # one read is no reason
        for _ in range(ordering.READS_MIN):
            await node.read()
        await trio.sleep(ordering.QUIET_S)
        await node.process.upkeep.order()
        after = volume.log.map.read(0, 60)
        own = [one for one in after[: 60 - shared] if one]
        assert (own, after[5], after[60 - shared :]) == (sorted(own), 0, before[60 - shared :])
        await node.restart()
        assert await node.read() == expected


def test_free_space_counts_each_copy_and_each_file_system_once() -> None:
    assert capacity_bytes([("a", 90)] * 3, 1) == 90
    assert capacity_bytes([("a", 90)] * 3, 3) == 30
    assert capacity_bytes([("a", 900), ("b", 1), ("c", 2), ("d", 3)], 3) == 3
    assert capacity_bytes([("a", 9), ("b", 8)], 3) == 8


async def test_a_source_at_rest_may_change_while_it_is_cloned(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def join_late(*arguments: Any) -> None:
        monkeypatch.undo()
        await node.write(A, 0, 2)
        await node.close_all()
        await node.volumes.catalog.join(*arguments)

    async with nodes() as (node,):
        await node.write(A, 0, 1)
        await node.close_all()
        monkeypatch.setattr(node.volumes.catalog, "join", join_late)
        await node.volumes.clone(A, None, B)
        assert await node.read(B) == [2]


@pytest.mark.parametrize("walker", ["clean", "usage"])
async def test_a_long_walk_holds_up_no_writer_and_finds_its_pages(
    walker: str, autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def read_late(reader: Reader, words: list[int]) -> bytearray:
        monkeypatch.undo()
        with trio.fail_after(60):
            for number in (3, 4, 5):
                await node.write(A, 0, number, BLOCKS)
        return await reader.pages(words)

    async with nodes() as (node,):
        await node.write(A, 0, 1)
        await node.close_all()
        await node.write(A, 1, 2)
        register = await node.register()
        await node.volumes.route(register.ref).call("checkpoint", False)
        await trio.sleep(0.5)
        monkeypatch.setattr(Reader, "pages", read_late)
        if walker == "clean":
            await node.volumes.cleaner.clean(register.family, 1, walks=True)
        else:
            assert (await node.volumes.usage(A))[""].used_bytes == 2 * BLOCK_BYTES
        assert await node.read() == [5] * BLOCKS
