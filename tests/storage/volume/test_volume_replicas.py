"""Volumes on several nodes: copies, fences, and the way from one node to another."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import count

import pytest
import trio
from trio.testing import MockClock

from native.volume import BLOCK_BYTES
from storage.simulation.volumes.machine import LAYOUT
from storage.volume.errors import (
    DamagedError,
    EndedError,
    ExistsError,
    FailedError,
    InUseError,
    NoRoomError,
    UnreachableError,
)
from storage.volume.front.recovery import Recovery
from storage.volume.groups import clone_together
from storage.volume.maintenance import ABANDONED_S, AUDIT_S, Upkeep
from storage.volume.model import Mode, Usage
from storage.volume.segments.audit import Audit
from storage.volume.segments.copies import Copies
from tests.storage.volume.volume_rig import SIZE_BYTES, A, B, Node, block, nodes


async def test_a_paused_host_that_wakes_up_writes_nothing(autojump_clock: MockClock) -> None:
    async with nodes(3) as (old, new, _):
        export = await old.attach()
        await old.write(export, 0, 1, 3)
        await trio.sleep(0.1)
        (volume,) = old.volumes.owner.open.values()
        old.machine.is_paused = True
        with pytest.raises(InUseError):
            await new.attach()
        await new.write(await new.attach(A, Mode.TAKE_OVER), 1, 2)
        await volume.write([(0, block(9, 3))], lambda: None)  # it had tested its lease before
        volume.lease.on_end = lambda _: None  # so only the devices stand in its way
        old.machine.resume()
        with pytest.raises(FailedError):
            await volume.log.flush()
        with pytest.raises(EndedError):
            await old.read(export)
        await new.restart()
        assert await new.read() == [1, 2, 1]


async def test_nothing_but_a_take_over_ends_the_attachment_of_a_silent_node(
    autojump_clock: MockClock,
) -> None:
    async with nodes(3) as (owner, other, _):
        export = await owner.attach()
        await owner.write(export, 0, 1, flushes=False)
        owner.machine.is_paused = True
        with pytest.raises(UnreachableError, match="in use on node 0"):
            await other.volumes.snapshot(A, "s")
        owner.machine.resume()
        assert await owner.read(export) == [1]


async def test_a_migration_keeps_its_connection_and_waits_for_no_lease(
    autojump_clock: MockClock,
) -> None:
    async with nodes(3) as (source, target, _):
        await source.write(A, 0, 1, flushes=False)
        begin_s = trio.current_time()
        async with target.process.exports.open(await target.attach(A, Mode.BESIDE)) as export:
            await export.write([(BLOCK_BYTES, block(2))])
            assert (await target.register()).owner == "0"
            await source.detach()
            await export.write([(2 * BLOCK_BYTES, block(3))])  # which goes to the source at first
        source.machine.is_paused = True
        assert await target.read() == [1, 2, 3]
        assert trio.current_time() - begin_s < 1


async def test_readers_on_all_nodes_see_what_one_writes(autojump_clock: MockClock) -> None:
    async with nodes(3) as (writer, *readers):
        exports = [await one.attach(is_read_only=True) for one in readers]
        assert await readers[0].read(exports[0]) == []
        for number in (1, 2):
            await writer.write(A, 0, number, flushes=False)
            for one, export in zip(readers, exports, strict=True):
                assert await one.read(export) == [number]
        assert (await writer.register()).owner == "0"


async def test_nodes_can_start_again_one_after_the_other_within_a_segment(
    autojump_clock: MockClock,
) -> None:
    async with nodes(3) as (owner, *others):
        for number, one in enumerate(others * 2):
            await owner.write(A, number, 1)
            await one.restart(cuts_power=True)
        await owner.write(A, 4, 2)
        owner.machine.is_paused = True
        assert await one.read(await one.attach(A, Mode.TAKE_OVER)) == [1, 1, 1, 1, 2]


async def test_copies_are_joined_entry_by_entry_and_not_written_again(
    autojump_clock: MockClock,
) -> None:
    async with nodes(3) as all_nodes:
        await all_nodes[0].write(A, 0, 1, 9)
        await all_nodes[0].write(A, 9, 2)
        await trio.sleep(0.1)
        files = [one.files() for one in all_nodes]
        for number, one in enumerate(all_nodes):
            one.flip(LAYOUT.entry_offset(number))
            one.flip(LAYOUT.block_offset(number))
            one.machine.cut_power()
        await trio.sleep(1)
        assert await all_nodes[0].read() == [1] * 9 + [2]
        assert [one.files() for one in all_nodes] == files


async def test_an_empty_device_is_no_witness(autojump_clock: MockClock) -> None:
    """The one copy that is left may be the one that was behind."""
    async with nodes(3) as all_nodes:
        await all_nodes[0].write(A, 0, 1)
        for one in all_nodes[:2]:
            one.machine.disk.files.clear()
            await one.restart()
        with pytest.raises(DamagedError, match="1 of 3 copies"):
            await all_nodes[0].read()


async def test_open_segments_leave_a_device_that_is_drained(autojump_clock: MockClock) -> None:
    async with nodes(4) as (owner, *_):
        await owner.write(A, 0, 1)
        owner.machine.is_leaving = True
        for number in range(1, 20):
            await owner.write(A, number, 1)
            await trio.sleep(1)
        assert (owner.files(), owner.process.upkeep.held[0]) == ([], 0)
        assert await owner.read() == [1] * 20


@pytest.mark.slow
@pytest.mark.parametrize("delay_s", [20, 600])
async def test_the_segments_of_a_node_that_stays_away_become_objects(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch, delay_s: float
) -> None:
    upkeep = partial(Upkeep, repair_delay_s=delay_s)
    monkeypatch.setattr("storage.simulation.volumes.machine.Upkeep", upkeep)
    async with nodes(3) as (owner, other, _):
        await owner.write(A, 0, 1)
        owner.machine.is_paused = True
        await trio.sleep(10)
        assert other.process.upkeep.short == {A}
        await trio.sleep(min(ABANDONED_S, delay_s) + 30)
        assert (other.files(), other.process.upkeep.short) == ([], set())
        assert await other.read() == [1]


@pytest.mark.slow
async def test_the_segments_of_an_owner_that_returns_empty_become_objects(autojump_clock):
    async with nodes(3) as (owner, other, _):
        await owner.write(A, 0, 1)
        await trio.sleep(1)
        owner.machine.cut_power()
        for file in owner.files():
            owner.machine.disk.unlink(file)
        await owner.machine.started()
        await trio.sleep(90)
        assert other.files() == []
        assert await other.read(await other.attach(mode=Mode.TAKE_OVER)) == [1]


async def test_a_quota_holds_against_all_nodes_at_once(autojump_clock: MockClock) -> None:
    async def grow(node: Node) -> None:
        with suppress(NoRoomError):
            await node.volumes.clone(A, None, f"default/{node.process.node}")
            await node.volumes.resize(f"default/{node.process.node}", 2 * SIZE_BYTES)

    async with nodes(4) as all_nodes:
        volumes = all_nodes[0].volumes
        await volumes.set_quota("default", 3 * SIZE_BYTES)
        async with trio.open_nursery() as nursery:
            for one in all_nodes:
                nursery.start_soon(grow, one)
        left_bytes = 3 * SIZE_BYTES - (await volumes.room("default")).provisioned_bytes
        await volumes.resize(A, SIZE_BYTES + left_bytes)
        with pytest.raises(NoRoomError, match="quota"):
            await volumes.create("default/more", BLOCK_BYTES)
        await volumes.create("other/more", SIZE_BYTES)


async def test_concurrent_attempts_of_a_resize_do_not_exceed_the_quota(monkeypatch, autojump_clock):
    async def list_between_other_attempts(pool):
        with pytest.raises(NoRoomError):  # which withdraws the claim that all attempts share
            await other.volumes.resize(A, 9 * SIZE_BYTES)
        (register,) = await other.volumes.catalog.of_pool(pool)
        await other.volumes.catalog.change(
            register.ref, lambda now: replace(now, claimed_bytes=9 * SIZE_BYTES)
        )
        return [register]

    async with nodes(2) as (node, other):
        await node.volumes.set_quota("default", 2 * SIZE_BYTES)
        monkeypatch.setattr(node.volumes.catalog, "of_pool", list_between_other_attempts)
        with pytest.raises(NoRoomError):
            await node.volumes.resize(A, 9 * SIZE_BYTES)


async def test_a_group_is_cloned_at_one_moment(autojump_clock: MockClock) -> None:
    async def write_in_turns() -> None:
        async with (
            one.process.exports.open(await one.attach(A)) as first,
            other.process.exports.open(await other.attach(B)) as second,
        ):
            for number in count(2):
                for export in (first, second):
                    await export.write([(0, block(number))])
                    await trio.sleep(0.005)

    layout = replace(LAYOUT, blocks=512)
    async with nodes(2, layout=layout) as (one, other):
        await one.volumes.create(B, SIZE_BYTES)
        one.fleet.nursery.start_soon(write_in_turns)
        await trio.sleep(0.1)
        one.fleet.delay_s = lambda: 0.03
        await clone_together(one.volumes, {A + "2": A, B + "2": B})
        one.fleet.delay_s = lambda: 0
        (first,), (second,) = await one.read(A + "2"), await one.read(B + "2")
        assert first - second in (0, 1)
        assert await one.read(A) > [first]


async def test_of_all_who_make_one_volume_the_others_hear_that_it_exists(
    autojump_clock: MockClock,
) -> None:
    async def create(node: Node) -> None:
        with suppress(ExistsError):
            made.append(await node.volumes.create(B, SIZE_BYTES))

    made: list[object] = []
    async with nodes(3) as all_nodes, trio.open_nursery() as nursery:
        for one in all_nodes:
            nursery.start_soon(create, one)
    assert len(made) == 1


async def test_of_two_recoveries_only_the_later_one_counts(autojump_clock: MockClock) -> None:
    async with nodes(3) as (first, second, _):
        await first.write(A, 0, 1)
        await first.write(A, 1, 2, flushes=False)
        await first.restart()
        volumes, register = first.volumes, await first.register()
        lease = await volumes.owner._claim(register.ref)
        found = await Recovery(
            lease.register, volumes.copies, volumes.readers.of(register.family)
        ).run()
        first.machine.is_paused = True
        taken = await second.read(await second.attach(A, Mode.TAKE_OVER))
        first.machine.resume()
        with pytest.raises(FailedError):
            await lease.change(partial(volumes.owner._begin, found, ""))
        await second.restart()
        assert await second.read() == taken == [1]


async def test_damage_to_open_segments_is_counted_and_repaired(autojump_clock: MockClock) -> None:
    async with nodes(3) as (owner, one, other):
        await owner.write(A, 0, 1, 5)
        await trio.sleep(6)
        audit = Audit(LAYOUT, owner.volumes.copies.read, 3, reads_blocks=True)
        assert await audit.run(owner.register) == [3, 3]
        one.flip(LAYOUT.block_offset(1))
        assert await audit.run(owner.register) == [2, 3]
        other.flip(LAYOUT.entry_offset(2))
        assert await audit.run(owner.register) == [1, 3]
        await trio.sleep(AUDIT_S)
        assert (other.files(), await owner.read()) == ([], [1] * 5)


async def test_what_only_a_hanging_disk_has_is_saved_from_its_cache(
    autojump_clock: MockClock,
) -> None:
    async with nodes(3) as (owner, other, _):
        await owner.write(export := await owner.attach(), 0, 1, flushes=False)
        owner.machine.is_hanging = True
        await owner.restart()
        assert await owner.read(export) == [1]
        owner.machine.is_paused = True
        assert await other.read(await other.attach(A, Mode.TAKE_OVER)) == [1]


async def test_usage_is_told_while_the_node_of_a_clone_is_silent(autojump_clock: MockClock) -> None:
    async with nodes(3) as (node, other, _):
        await node.write(A, 0, 1, 3)
        await node.volumes.clone(A, None, B)
        await node.write(A, 0, 2)
        await other.write(B, 9, 3)
        other.machine.is_paused = True
        assert await node.volumes.usage(A) == {"": Usage(3 * BLOCK_BYTES, BLOCK_BYTES)}


@pytest.mark.parametrize("outcome", ["late", "full"])
async def test_segments_that_are_opened_together_keep_their_order(
    autojump_clock, monkeypatch, outcome
):
    async def create(copies, site, name, *more, real=Copies.create):
        is_slow = name.serial % 4 == 3
        await trio.sleep(0.5 if is_slow else 0.1)
        created.append(name.serial)
        if is_slow and outcome == "full":
            raise NoRoomError("no space left")
        return await real(copies, site, name, *more)

    created, numbers = [], list(range(1, 129))
    monkeypatch.setattr(Copies, "create", create)
    async with nodes(3, layout=replace(LAYOUT, log_segments=32)) as (node, *_):
        await node.volumes.resize(A, len(numbers) * BLOCK_BYTES)
        export = await node.attach()
        for number in numbers:
            await node.write(export, number - 1, number, flushes=number == numbers[-1])
        assert created != sorted(created)
        await node.restart()
        assert await node.read(export) == numbers


async def test_closing_a_segment_whose_mirror_lags_leaves_the_volume_open(
    autojump_clock: MockClock,
) -> None:
    async with nodes(3) as (owner, _, slow):
        export = await owner.attach()
        await owner.write(export, 0, 1)
        (volume,) = owner.volumes.owner.open.values()
        slow.machine.lag_s = 3.0
        await owner.write(export, 1, 2)
        await owner.write(export, 2, 3)
        await owner.close_all()
        await trio.sleep(10)
        assert not volume.log.failure
        assert await owner.read(export) == [1, 2, 3]


async def test_a_slow_mirror_delays_no_flush_and_is_given_up(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("storage.volume.segments.replication.PIECE_BLOCKS", 2)
    async with nodes(3) as (owner, _, slow):
        export = await owner.attach()
        await owner.write(export, 0, 1)
        (volume,) = owner.volumes.owner.open.values()
        slow.machine.lag_s = 2.5
        await owner.write(export, 0, 2)
        await trio.sleep(3)
        began_s = trio.current_time()
        await owner.write(export, 0, 3, 2 * LAYOUT.blocks)
        assert trio.current_time() - began_s < 0.02
        with trio.fail_after(3):
            while not volume.log.is_short:
                await trio.sleep(0.01)
