"""Objects in fragments: what is put is read back, whole and in ranges, with fragments lost."""

from __future__ import annotations

import hashlib
from functools import partial
from pathlib import Path

import pytest
import trio
from blake3 import blake3
from hypothesis import given, settings
from hypothesis import strategies as st

from atoll.world import DiskFullError
from storage.model.errors import (
    ObjectMissingError,
    PayloadLostError,
    StoreFullError,
    UnavailableError,
)
from storage.model.fragments import SEGMENT_SIZE_BYTES, FragmentMap, Layout, map_of
from storage.model.mutation import PackFragment
from storage.model.object import FRAGMENTS, Where
from storage.proxy.engine import Versioning
from storage.replica import reads
from storage.replica.interface import ReplicaFailedError
from storage.replica.local import LocalReplica
from tests.storage.memory_store import BytesBody
from tests.storage.proxy.erasure.erasure_env import INLINE, PLAIN, Coded, coded, some_bytes

MIB = SEGMENT_SIZE_BYTES


@pytest.mark.parametrize("size", [INLINE + 1, 4000, 65536, 300_001, MIB - 1, MIB, MIB + 1])
async def test_what_is_put_is_read_back(size: int) -> None:
    async with coded() as store:
        data = some_bytes(size)
        record = await store.put("o", data)
        assert record.etag == hashlib.md5(data, usedforsecurity=False).hexdigest()
        assert await store.get("o") == data
        fragments = map_of(record)
        assert fragments is not None
        assert fragments.devices == store.devices("o")
        layout = fragments.layout(size)
        assert len(store.archives(record.write_id)) == 6
        held = store.held("o", record.write_id)
        assert {one.layout for kept in held.values() for one in kept} == {layout}


async def test_small_objects_are_replicated() -> None:
    async with coded() as store:
        record = await store.put("o", b"x" * INLINE)
        assert map_of(record) is None
        assert await store.get("o") == b"x" * INLINE
        assert not store.files()


async def test_no_device_has_two_fragments_and_voters_have_the_record() -> None:
    async with coded(devices=9) as store:
        record = await store.put("o", some_bytes(5000))
        held = store.held("o", record.write_id)
        assert [len(kept) for kept in held.values()] == [1] * 6
        voters = store.devices("o")[:3]
        for number, device in store.memory.devices.items():
            found = await device.replica.read(reads.NEWEST, store.prefix("o"))
            assert (found is not None) == (number in voters)
            assert found is None or found.location.where == Where.FRAGMENTS


@pytest.mark.parametrize("policy", ["ec:1+1", "ec:2+1", "ec:3+2", "ec:8+3"])
async def test_other_shapes(policy: str) -> None:
    async with coded(policy, devices=12) as store:
        data = some_bytes(2 * MIB + 12345)
        await store.put("o", data)
        assert await store.get("o") == data
        assert await store.get("o", MIB - 5, MIB + 70_000) == data[MIB - 5 : MIB + 70_000]


async def test_a_body_of_unknown_size_in_uneven_pieces() -> None:
    async with coded("ec:3+2") as store:
        data = some_bytes(3 * MIB + 1)
        body = BytesBody(data, 100_003)
        await store.memory.store.put_object(store.container, "o", PLAIN, body)
        assert await store.get("o") == data


@pytest.mark.parametrize("chunk_bytes", [MIB, 7 * MIB])
async def test_segments_that_are_encoded_together_have_the_stored_layout(chunk_bytes: int) -> None:
    async with coded("ec:2+1") as store:
        data = some_bytes(6 * MIB + 3)
        body = BytesBody(data, chunk_bytes)
        record = await store.memory.store.put_object(store.container, "o", PLAIN, body)
        assert record.payload_digest == blake3(data).digest()
        halves = [data[at : at + MIB // 2] for at in range(0, 6 * MIB, MIB // 2)]
        first = b"".join(halves[::2]) + data[-3:-1]
        second = b"".join(halves[1::2]) + data[-1:] + b"\0"
        parity = (int.from_bytes(first) ^ int.from_bytes(second)).to_bytes(len(first))
        archives = store.archives(record.write_id)
        assert [archives[number][: len(first)] for number in range(3)] == [first, second, parity]


async def damage(store: Coded, write_id: bytes, how: str, numbers: tuple[int, ...]) -> None:
    for number in numbers:
        device = store.devices("o")[number]
        if how == "lost":
            store.lose(device, write_id, number)
        elif how == "rotten":
            store.rot(device, write_id, number, 70_000 * (number + 1))
        else:
            store.memory.devices[device].replica.failed = "pulled"


LOSSES = [(0,), (3,), (5,), (0, 1), (2, 4), (4, 5)]


@pytest.mark.parametrize("numbers", LOSSES)
@pytest.mark.parametrize("how", ["lost", "rotten"])
async def test_reads_go_on_with_as_many_losses_as_there_is_parity(
    how: str, numbers: tuple[int, ...]
) -> None:
    async with coded() as store:
        data = some_bytes(2 * MIB + 777)
        record = await store.put("o", data)
        await damage(store, record.write_id, how, numbers)
        assert await store.get("o") == data
        for start, stop in ((0, 1), (MIB - 1, MIB + 1), (300_000, 600_001), (2 * MIB, 2 * MIB + 7)):
            assert await store.get("o", start, stop) == data[start:stop]


async def test_a_device_that_is_gone_is_read_around() -> None:
    async with coded() as store:
        data = some_bytes(MIB + 777)
        record = await store.put("o", data)
        await damage(store, record.write_id, "gone", (1, 4))
        assert await store.get("o") == data


async def test_one_loss_too_many_is_told() -> None:
    async with coded() as store:
        record = await store.put("o", some_bytes(MIB))
        await damage(store, record.write_id, "lost", (0, 1, 5))
        with pytest.raises(PayloadLostError):
            await store.get("o")


async def test_what_cannot_be_asked_is_not_called_lost() -> None:
    async with coded() as store:
        record = await store.put("o", some_bytes(MIB))
        await damage(store, record.write_id, "lost", (0, 1))
        await damage(store, record.write_id, "gone", (5,))
        with pytest.raises(UnavailableError):
            await store.get("o")


async def test_a_fragment_that_turns_out_rotten_in_mid_stream_is_passed_over_and_quarantined() -> (
    None
):
    async with coded() as store:
        data = some_bytes(3 * MIB)
        record = await store.put("o", data)
        device = store.devices("o")[2]
        found = await store.memory.store.get_object(store.container, "o")
        assert found is not None
        read = bytearray()
        async with found[1] as payload:
            async for chunk in payload.read(0, 3 * MIB):
                if not read:
                    store.rot(device, record.write_id, 2, 2 * 262144 + 9)
                read += chunk
        assert bytes(read) == data
        assert device not in store.held("o", record.write_id)
        quarantined = [path for path in store.memory.disk.files if "quarantine" in path.parts]
        assert len(quarantined) == 1
        debts = await store.memory.devices[device].replica.read(reads.FRAGMENT_DEBTS, b"", 10)
        assert [debt.write_id for debt in debts] == [record.write_id]


async def test_a_range_touches_only_what_it_needs() -> None:
    async with coded() as store:
        data = some_bytes(4 * MIB)
        record = await store.put("o", data)
        for number in range(4):  # all but the blocks of one range are rotten
            device = store.devices("o")[number]
            for segment in range(4):
                if (segment, number) != (2, 1):
                    store.rot(device, record.write_id, number, segment * 262144 + 5)
        start = 2 * MIB + 262144 + 65536
        assert await store.get("o", start, start + 100) == data[start : start + 100]
        assert len(store.held("o", record.write_id)) == 6


@pytest.mark.parametrize("size", [MIB - 1, 2 * MIB + 70_000])
async def test_whole_segments_are_read_from_the_nearest_fragments(
    size: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with coded("ec:2+2", devices=4) as store:
        data = some_bytes(size)
        record = await store.put("o", data)
        _, far, _, near = store.devices("o")
        monkeypatch.setattr(LocalReplica, "is_local", property(lambda one: one.number == near))
        store.rot(far, record.write_id, 1, 5)
        for start in (0, 5, 60_000):
            assert await store.get("o", start, size - start) == data[start : size - start]
        assert far in store.held("o", record.write_id), "the far data fragment was not read"
        store.rot(near, record.write_id, 3, 5)
        assert await store.get("o") == data
        assert len(store.held("o", record.write_id)) == 2


async def test_overwriting_deleting_and_versions() -> None:
    async with coded() as store:
        one, two = some_bytes(MIB, 1), some_bytes(MIB + 5, 2)
        first = await store.put("o", one, Versioning.ENABLED)
        await store.put("o", two, Versioning.ENABLED)
        assert await store.get("o") == two
        engine = store.memory.store
        found = await engine.get_object(store.container, "o", first.version_id)
        assert found is not None
        async with found[1] as payload:
            assert b"".join([bytes(c) async for c in payload.read(0, MIB)]) == one
        await engine.delete_object(store.container, "o", versioned=Versioning.ENABLED)
        assert await engine.object(store.container, "o") is None


async def test_amending_leaves_the_fragments_and_a_copy_has_its_own() -> None:
    async with coded() as store:
        data = some_bytes(50_000)
        record = await store.put("o", data)
        engine = store.memory.store
        changed = PLAIN._replace(metadata={"color": "red"})
        amended = await engine.amend_object(store.container, "o", lambda _: changed)
        assert amended.system[FRAGMENTS] == record.system[FRAGMENTS]
        assert await store.get("o") == data
        taken = PLAIN._replace(system=dict(amended.system))
        copy = await engine.put_object(store.container, "p", taken, BytesBody(b"few"))
        assert FRAGMENTS not in copy.system


async def test_a_record_that_was_replaced_under_the_reader() -> None:
    async with coded() as store:
        old = await store.put("o", some_bytes(50_000))
        await store.put("o", some_bytes(60_000, 1))
        for number, device in enumerate(store.devices("o")):
            store.lose(device, old.write_id, number)
        with pytest.raises(ObjectMissingError):
            async with store.memory.store.open(store.container, old):
                pass


SHAPES = st.tuples(st.integers(1, 7), st.integers(1, 4))


@pytest.mark.slow
@settings(max_examples=200, deadline=None, derandomize=True)
@given(shape=SHAPES, size=st.integers(1, 3 * MIB), data=st.data())
def test_any_range_after_any_losses_at_any_segment(
    shape: tuple[int, int], size: int, data: st.DataObject
) -> None:
    """The oracle is the payload; losses differ from segment to segment."""
    size = max(size, INLINE + 1)
    start = data.draw(st.integers(0, size - 1))
    stop = data.draw(st.integers(start + 1, size))
    content = some_bytes(size, size)

    async def run() -> None:
        async with coded(f"ec:{shape[0]}+{shape[1]}", devices=max(3, sum(shape))) as store:
            record = await store.put("o", content)
            layout = Layout(shape[0], shape[1], _piece(record.system[FRAGMENTS]), size)
            lost = data.draw(
                st.lists(st.integers(0, sum(shape) - 1), max_size=shape[1], unique=True)
            )
            for number in lost:
                segment = data.draw(st.integers(0, layout.segments - 1))
                at = segment * layout.piece_bytes + data.draw(
                    st.integers(0, layout.piece_bytes_of(segment) - 1)
                )
                store.rot(store.devices("o")[number], record.write_id, number, at)
            assert await store.get("o", start, stop) == content[start:stop]
            assert await store.get("o") == content

    trio.run(run)


def _piece(text: str) -> int:
    return FragmentMap.parse(text).piece_bytes


@given(
    st.integers(1, 60),
    st.integers(1, 4),
    st.integers(1, 10**9),
    st.lists(st.booleans(), min_size=64),
)
def test_maps_are_read_as_they_were_written(k: int, m: int, piece: int, kept: list[bool]) -> None:
    devices = tuple(n if kept[n] else None for n in range(k + m))
    told = FragmentMap(k, m, piece, devices)
    assert FragmentMap.parse(told.text()) == told


@pytest.mark.parametrize("text", ["", "4+2", "4+2 65536 1,2", "a+b 1 1", "1+1 0 1,2"])
def test_what_is_no_map(text: str) -> None:
    with pytest.raises(ValueError):
        FragmentMap.parse(text)


@pytest.mark.parametrize("size", [MIB, MIB + 1])
async def test_handoffs_stand_in_for_devices_that_are_away(size: int) -> None:
    async with coded(devices=8) as store:
        away = store.devices("o")[3:5]
        for number in away:
            store.memory.devices[number].replica.failed = "as a test wants it"
        record = await store.put("o", some_bytes(size))
        fragments = map_of(record)
        assert fragments is not None
        assert len(set(fragments.devices) - {None}) == 6
        assert not set(away) & set(fragments.devices)
        assert await store.get("o") == some_bytes(size)


def intercept_fragments(replica, handle):
    commit = replica.commit

    def route(group, deadline_s):
        has_fragment = any(isinstance(one, PackFragment) for one in group)
        return (handle if has_fragment else commit)(group, deadline_s)

    replica.commit = route


async def test_a_device_that_hangs_in_its_only_request_is_left_out(autojump_clock) -> None:
    async with coded() as store:
        *working, hanging = store.devices("o")
        intercept_fragments(store.memory.devices[hanging].replica, lambda *_: trio.sleep_forever())
        record = await store.put("o", some_bytes(5000))
        assert map_of(record).devices == (*working, None)
        assert await store.get("o") == some_bytes(5000)


@pytest.mark.parametrize("does_handoff_hang", [False, True])
async def test_a_handoff_replaces_a_device_that_hangs(does_handoff_hang, autojump_clock) -> None:
    async with coded(devices=7) as store:
        *working, hanging = store.devices("o")
        [handoff] = store.memory.devices.keys() - {*working, hanging}
        for number in (hanging, handoff) if does_handoff_hang else (hanging,):
            intercept_fragments(
                store.memory.devices[number].replica, lambda *_: trio.sleep_forever()
            )
        with trio.fail_after(4.5 if does_handoff_hang else 2.5):
            record = await store.put("o", some_bytes(5000))
        assert map_of(record).devices == (*working, None if does_handoff_hang else handoff)
        assert len(store.held("o", record.write_id)) == (5 if does_handoff_hang else 6)
        assert await store.get("o") == some_bytes(5000)


async def test_a_full_cluster_is_not_searched_for_handoffs() -> None:
    attempts = []

    async def refuse(group, _):
        attempts.append(group)
        raise DiskFullError("write in", Path("device"), "the device is full")

    async with coded("ec:2+1", devices=16) as store:
        for device in store.memory.devices.values():
            intercept_fragments(device.replica, refuse)
        with pytest.raises(StoreFullError):
            await store.put("o", some_bytes(5000))
        assert len(attempts) == 3 * 3


async def test_a_failed_write_removes_fragments_whose_reply_was_lost() -> None:
    async def store_and_fail(replica, *arguments):
        await LocalReplica.commit(replica, *arguments)
        raise ReplicaFailedError(replica.number, "the connection broke")

    async with coded(devices=8) as store:
        for device in store.memory.devices.values():
            intercept_fragments(device.replica, partial(store_and_fail, device.replica))
        with pytest.raises(UnavailableError):
            await store.put("o", some_bytes(5000))
        assert not store.files()


async def test_devices_without_a_vote_take_fragments() -> None:
    async with coded(devices=20) as store:
        placement, hasher = store.memory.placement, store.memory.hasher
        voters = placement.container(hasher("AUTH_a", "c")) + placement.account(hasher("AUTH_a"))
        others = set(store.devices("o")[3:]) - set(voters)
        assert len(others) > 1
        for number in others:
            store.memory.devices[number].replica.is_filled = False
        record = await store.put("o", some_bytes(MIB))
        fragments = map_of(record)
        assert fragments is not None
        assert fragments.devices == store.devices("o")
