"""What only a device of another node can do wrong: be another one, go away, be slow, lie."""

from __future__ import annotations

from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
import trio
import trio.testing
from blake3 import blake3

from atoll import waits
from atoll.world import DiskError
from atoll.world.simulated import MemoryDisk
from storage.device.payload import PayloadReader
from storage.model.blocks import BLOCK_SIZE_BYTES
from storage.model.mutation import PutObject
from storage.model.object import ObjectRecord, Where, object_prefix
from storage.proxy.payloads.copying import copy_payload
from storage.replica import reads, scans
from storage.replica.interface import ReplicaFailedError
from storage.replica.local_files import LocalPayload
from storage.rpc import remote_payload
from storage.rpc.errors import CallRefusedError, WrongDeviceError
from storage.rpc.message import CALL
from storage.rpc.peer import Peer
from storage.rpc.remote import DOUBT_S, RemoteReplica
from storage.rpc.remote_payload import AHEAD_SIZE_BYTES_MAX, PIECE_SIZE_BYTES, ReadAhead
from storage.rpc.remote_upload import WINDOW_PIECES
from storage.rpc.served_payloads import UNFINISHED_S_MAX, UNUSED_S_MAX
from storage.rpc.service import Export, ReplicaService
from storage.rpc.wire import Wire
from storage.writer.client import CommitUnknownError, DeviceUnavailableError
from tests.distinct import distinct_bytes
from tests.storage.rpc.replica_pair import DEADLINE_S, DEVICE_ID, Seen, replica_pair, sockets
from tests.storage.rpc.rpc_pair import identity, short
from tests.storage.storage_samples import Samples, at

Clock = trio.testing.MockClock
PREFIX = object_prefix(0, Samples.name_hash("o"))


def four_blocks(payload: bytes, first: int) -> bytes:
    return payload[first * BLOCK_SIZE_BYTES : (first + 4) * BLOCK_SIZE_BYTES]


async def store(seen: Seen, blocks: int) -> tuple[ObjectRecord, bytes]:
    payload = distinct_bytes(blocks * BLOCK_SIZE_BYTES)
    record = seen.made.record("o", payload, Where.FILE)
    upload = await seen.local.create_payload(record.write_id)
    await upload.write(payload)
    location, _ = await upload.publish({})
    record = record._replace(location=location)
    await seen.put(PutObject(0, seen.made.name_hash("o"), record), seen.made.row(record))
    return record, payload


async def test_another_device_under_the_number_is_refused(autojump_clock: Clock) -> None:
    async with replica_pair() as seen:
        assert await seen.remote.read(reads.NEWEST, PREFIX) is None
        seen.exports[0] = Export("ee" * 16, seen.local)
        group = seen.made.put("o", b"x")
        with pytest.raises(ReplicaFailedError, match=f"is {'ee' * 16}, it should be {DEVICE_ID}"):
            await seen.remote.read(reads.NEWEST, PREFIX)
        with pytest.raises(DeviceUnavailableError, match="it should be"):
            await seen.remote.commit(group, DEADLINE_S)
        with pytest.raises(ReplicaFailedError, match="it should be"):
            await seen.remote.create_payload(at(9))
        record = seen.made.record("o", b"x", Where.FILE)
        with pytest.raises(ReplicaFailedError, match="it should be"):
            await seen.remote.open_payload(record)
        seen.exports.clear()
        with pytest.raises(ReplicaFailedError, match="device 0 is not on this node"):
            await seen.remote.read(reads.NEWEST, PREFIX)
        assert not seen.remote.is_reachable
        await trio.sleep(DOUBT_S)
        assert seen.remote.is_reachable
        assert await seen.local.read(reads.NEWEST, PREFIX) is None, "nothing was written"


async def test_a_node_that_is_not_there(autojump_clock: Clock) -> None:
    async with replica_pair() as seen:
        peer = Peer(seen.pair.world, identity(), "/run/nobody.sock", short())
        gone = RemoteReplica(3, DEVICE_ID, peer, ReadAhead())
        assert not gone.is_reachable
        async with trio.open_nursery() as nursery:
            nursery.start_soon(peer.run)
            with pytest.raises(ReplicaFailedError, match="cannot be reached"):
                await gone.read(reads.NEWEST, PREFIX)
            with pytest.raises(DeviceUnavailableError, match="cannot be reached"):
                await gone.commit([], 5.0)
            with pytest.raises(ReplicaFailedError, match="cannot be reached"):
                await gone.create_payload(at(1))
            nursery.cancel_scope.cancel()


async def test_a_commit_that_is_not_answered_is_unknown(autojump_clock: Clock) -> None:
    async with replica_pair() as seen:
        await seen.remote.read(reads.NEWEST, PREFIX)
        group, stopped = seen.made.put("o", b"x"), trio.Event()

        class Stuck:
            number = 0

            def start_commit(self, *_: object) -> None:
                return None

            async def commit(self, group: Any, deadline_s: float) -> Any:
                try:
                    await trio.sleep_forever()
                finally:
                    stopped.set()

        seen.exports[0] = Export(DEVICE_ID, Stuck())  # type: ignore[arg-type]
        with pytest.raises(CommitUnknownError):
            await seen.remote.commit(group, 1.0)
        with trio.fail_after(1.0):
            await stopped.wait()


async def test_an_upload_ends_with_its_connection(autojump_clock: Clock) -> None:
    async with replica_pair() as seen:
        disk = seen.device.payloads.disk
        assert isinstance(disk, MemoryDisk)
        upload = await seen.remote.create_payload(at(50))
        await upload.write(bytes(10))
        before = dict(disk.files)
        connection = await seen.pair.peer.bulk(1.0)
        other = await seen.pair.peer.bulk(1.0)
        for one in {connection, other, upload._connection}:
            await one._wire.aclose()
        await trio.testing.wait_all_tasks_blocked()
        with pytest.raises(DiskError):
            await upload.publish({})
        upload.abandon()
        assert disk.files == before


async def test_pieces_of_an_upload_in_any_order_and_those_that_do_not_fit(
    autojump_clock: Clock,
) -> None:
    async with replica_pair() as seen:
        _, wire = await seen.pair.stranger()
        wire.post(CALL, 1, ("create_payload", 5000, (0, DEVICE_ID, at(60))))
        await wire.flush()
        number = (await wire.next()).head
        for call, (offset, data) in enumerate([(3, b"def"), (6, b"g"), (0, b"abc")], 2):
            wire.post(CALL, call, ("write_payload", 5000, (number, offset)), data)
        wire.post(CALL, 5, ("publish_payload", 5000, (number, 7, {})))
        await wire.flush()
        answers = sorted([await wire.next() for _ in range(4)])
        assert [one.call for one in answers] == [2, 3, 4, 5]
        path = seen.device.payloads.path(at(60))
        assert bytes(seen.device.payloads.disk.files[path].written[:7]) == b"abcdefg"  # type: ignore[attr-defined]
        wire.post(CALL, 6, ("create_payload", 5000, (0, DEVICE_ID, at(61))))
        await wire.flush()
        number = (await wire.next()).head
        for call, (offset, data) in enumerate([(0, b"abc"), (1, b"def")], 7):
            wire.post(CALL, call, ("write_payload", 5000, (number, offset)), data)
        wire.post(CALL, 9, ("write_payload", 5000, (number + 1, 0)), b"x")
        await wire.flush()
        answers = sorted([await wire.next() for _ in range(3)])
        assert answers[0].head is None
        assert "do not fit together" in answers[1].head[1]
        assert "no such upload" in answers[2].head[1]


async def test_the_slow_side_sets_the_pace_of_an_upload(autojump_clock: Clock) -> None:
    async with replica_pair() as seen:
        go_on = trio.Event()
        taken = 0

        class SlowUpload:
            async def write(self, data: Any) -> None:
                nonlocal taken
                await go_on.wait()
                taken += 1

            def abandon(self) -> None:
                return

        class Slow:
            number = 0

            async def create_payload(self, write_id: bytes, mode: int) -> Any:
                return SlowUpload()

        seen.exports[0] = Export(DEVICE_ID, Slow())  # type: ignore[arg-type]
        upload = await seen.remote.create_payload(at(1))
        sent = 0

        async def send() -> None:
            nonlocal sent
            for _ in range(10):
                await upload.write(bytes(1 << 20))
                sent += 1

        async with trio.open_nursery() as nursery:
            nursery.start_soon(send)
            await trio.testing.wait_all_tasks_blocked()
            assert sent == WINDOW_PIECES
            assert taken == 0
            go_on.set()
        upload.abandon()


async def test_reading_ahead_is_bounded_and_small_ranges_read_nothing_more(
    autojump_clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with replica_pair() as seen:
        record, payload = await store(seen, 200)
        asked: list[tuple[int, int]] = []
        start = remote_payload.RemotePayload._start

        async def counted(self: Any, first: int, blocks: int, taken: int) -> Any:
            asked.append((first, blocks))
            return await start(self, first, blocks, taken)

        monkeypatch.setattr(remote_payload.RemotePayload, "_start", counted)
        stored = await seen.remote.open_payload(record)
        await stored.read_blocks(100, 4)
        stored.close()
        assert asked == [(0, 0), (100, 4)]
        asked.clear()
        stored = await seen.remote.open_payload(record)
        for block in range(0, 200, 4):
            assert bytes(await stored.read_blocks(block, 4)) == four_blocks(payload, block)
            assert len(stored._pieces) <= 3
        assert asked[:6] == [(0, 0), (0, 4), (4, 16), (20, 16), (36, 16), (52, 16)]
        assert len(asked) == 2 + -(-196 // 16)
        stored.close()
        assert seen.read_ahead._left_bytes == AHEAD_SIZE_BYTES_MAX


@pytest.mark.parametrize(("first", "idle_s"), [(4, UNUSED_S_MAX), (0, UNFINISHED_S_MAX)])
async def test_an_idle_connection_closes_its_files(autojump_clock, monkeypatch, first, idle_s):
    """A reader that has not reached the end may be slow, and cannot reopen a deleted file."""
    closed, close = [], LocalPayload.close
    monkeypatch.setattr(LocalPayload, "close", lambda self: closed.append(close(self)))
    async with replica_pair() as seen:
        record, payload = await store(seen, 8)
        stored = await seen.remote.open_payload(record)
        await stored.read_blocks(first, 4)
        await trio.sleep(idle_s - UNUSED_S_MAX / 2)
        assert not closed
        await trio.sleep(UNUSED_S_MAX)
        assert len(closed) == 1
        assert bytes(await stored.read_blocks(2, 4)) == four_blocks(payload, 2)
        stored.close()


async def test_a_reader_without_memory_to_read_ahead(autojump_clock: Clock) -> None:
    async with replica_pair() as seen:
        record, payload = await store(seen, 60)
        assert seen.read_ahead.take(AHEAD_SIZE_BYTES_MAX - PIECE_SIZE_BYTES)
        open_now = [await seen.remote.open_payload(record) for _ in range(3)]
        for block in range(0, 60, 4):
            for stored in open_now:
                assert bytes(await stored.read_blocks(block, 4)) == four_blocks(payload, block)
        for stored in open_now:
            stored.close()
        assert seen.read_ahead._left_bytes == PIECE_SIZE_BYTES


async def test_a_payload_is_read_on_over_another_connection(autojump_clock: Clock) -> None:
    async with replica_pair() as seen:
        record, payload = await store(seen, 100)
        stored = await seen.remote.open_payload(record)
        for block in range(0, 100, 4):
            assert bytes(await stored.read_blocks(block, 4)) == four_blocks(payload, block)
            if block in (20, 60):
                assert stored._connection is not None
                await stored._connection._wire.aclose()
        stored.close()


@pytest.mark.parametrize("flips", [1, 2])
async def test_blocks_that_arrive_otherwise_than_they_left(
    flips: int, autojump_clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The payload may be whole: it must not be taken for a damaged one, which is set aside."""
    async with replica_pair() as seen:
        record, payload = await store(seen, 8)
        stored = await seen.remote.open_payload(record)
        post, left = Wire.post, [flips]

        def flip(wire: Wire, kind: int, *fields: Any, **options: Any) -> int:
            if len(fields) == 3 and len(fields[2]) and left[0]:
                left[0] -= 1
                fields[2][-1] ^= 1
            return post(wire, kind, *fields, **options)

        monkeypatch.setattr(Wire, "post", flip)
        if flips == 1:
            assert bytes(await stored.read_blocks(0, 4)) == four_blocks(payload, 0)
        else:
            with pytest.raises(ReplicaFailedError, match="arrived damaged"):
                await stored.read_blocks(0, 4)
        assert left == [0]
        stored.close()


@pytest.mark.parametrize("is_old", [False, True])
async def test_blocks_are_hashed_once_unless_a_node_is_old(
    is_old: bool, autojump_clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with replica_pair() as seen:
        record, payload = await store(seen, 8)
        stored = await seen.remote.open_payload(record)
        connection = stored._connection
        assert connection is not None
        if is_old:
            connection.hello = connection.hello._replace(features=frozenset())
        start, verify = Mock(wraps=connection.start), Mock()
        monkeypatch.setattr(connection, "start", start)
        monkeypatch.setattr(PayloadReader, "verify", verify)
        assert bytes(await stored.read_blocks(4, 4)) == four_blocks(payload, 4)
        assert start.call_args.args[1][3:] == ((4, 4) if is_old else (4, 4, False))
        assert verify.called == is_old
        stored.close()


async def test_handles_are_closed_with_the_connection_and_with_the_reader(
    autojump_clock: Clock,
) -> None:
    async with replica_pair() as seen:
        record, _ = await store(seen, 8)
        closed = 0

        class Watched:
            number = 0

            async def open_payload(self, record: ObjectRecord) -> Any:
                stored = await seen.local.open_payload(record)

                class Stored:
                    read_blocks = stored.read_blocks

                    def close(self) -> None:
                        nonlocal closed
                        closed += 1

                return Stored()

        seen.exports[0] = Export(DEVICE_ID, Watched())  # type: ignore[arg-type]
        stored = await seen.remote.open_payload(record)
        await stored.read_blocks(3, 1)
        assert closed == 0
        assert stored._connection is not None
        connection = stored._connection
        stored.close()
        assert connection.users == 0
        await connection._wire.aclose()
        await trio.testing.wait_all_tasks_blocked()
        assert closed == 1


@pytest.mark.parametrize(
    ("method", "arguments"),
    [
        ("newest", ()),
        ("newest", (b"a", b"b")),
        ("entries", (b"a", 5)),
        ("inline_payload", ((1, 2),)),
        ("read_payload", ((1, 2), 0, 1)),
        ("bundle", (0, 5)),
    ],
)
async def test_arguments_that_are_none(
    autojump_clock: Clock, method: str, arguments: tuple[Any, ...]
) -> None:
    async with replica_pair() as seen:
        place = (0, DEVICE_ID) if method == "read_payload" else (0, DEVICE_ID, 0)
        with pytest.raises(CallRefusedError):
            await seen.pair.peer.call(method, (*place, *arguments), 5.0)


@pytest.mark.parametrize("blocks", [(0, 17), (0, -1), (9, 1), (-1, 1)])
async def test_blocks_that_are_none(autojump_clock: Clock, blocks: tuple[int, int]) -> None:
    """Above all they must not look like damage of the payload."""
    async with replica_pair() as seen:
        record, _ = await store(seen, 8)
        with pytest.raises(CallRefusedError):
            await seen.pair.peer.call("read_payload", (0, DEVICE_ID, record, *blocks), 5.0)


def test_a_device_is_meant_by_number_and_id() -> None:
    service = ReplicaService({})
    with pytest.raises(WrongDeviceError):
        service.replica(0, DEVICE_ID)


@pytest.mark.timing
async def test_a_reader_that_takes_nothing_costs_a_bounded_memory(tmp_path: Path) -> None:
    world, address = sockets(tmp_path)
    settings = short(bytes_in_flight_max=4 << 20, silence_s_max=0.2, heartbeat_s=0.05, tick_s=0.05)
    with trio.fail_after(20):
        async with replica_pair(world, address, settings) as seen:
            record, _ = await store(seen, 16)
            peak = 0
            stream, wire = await seen.pair.stranger(settings)
            for call in range(200):  # 200 MiB are asked for, none is taken
                wire.post(CALL, call, ("read_payload", 60_000, (0, DEVICE_ID, record, 0, 16)))
            await wire.flush()
            await trio.sleep(0.01)
            (served,) = [one for one in seen.pair.server._served if one._jobs]
            while seen.pair.server._served & {served}:
                peak = max(peak, served._wire.queued_bytes + served.session._reserved_bytes)
                await trio.sleep(0.01)
            assert 2 << 20 < peak <= (4 << 20) + (2 << 20)
            await stream.aclose()


async def test_a_device_with_a_cold_index_answers_other_nodes(autojump_clock: Clock) -> None:
    async with replica_pair() as seen:
        await seen.put(*seen.made.put("o", b"x"))
        seen.local.index_reads._hits_needed = 2
        record = await seen.remote.read(reads.NEWEST, PREFIX)
        assert await seen.remote.inline_payload(record) == b"x"
        assert not seen.local.is_cold


async def test_scans_leave_the_event_loop_while_they_are_long(autojump_clock, monkeypatch):
    async def scan():
        return await seen.remote.read(reads.RANGE_STATES, bytes(2), b"")

    async with replica_pair() as seen:
        await seen.put(*seen.made.put("o", b"x"))
        in_thread = seen.local.index_reads.apart = Mock(wraps=seen.local.index_reads.apart)
        monkeypatch.setattr(scans, "LONG_S", -1)
        assert await scan() == await scan()
        await seen.remote.read(reads.NEWEST, PREFIX)
        assert in_thread.call_count == 1
        monkeypatch.setattr(scans, "LONG_S", 1)
        await trio.sleep(scans.LONG_FOR_S + 1)
        assert await scan() == await scan()
        assert in_thread.call_count == 2


async def test_the_wait_for_a_payload_names_its_node(autojump_clock, monkeypatch):
    monkeypatch.setattr(waits, "WAIT_S_MIN", 0)
    async with replica_pair() as seen:
        record, _ = await store(seen, 32)
        payload = await seen.remote.open_payload(record)
        waits.current_waits.set({})
        await payload.read_blocks(28, 4)
        payload.close()
        assert [place.split()[0] for place in waits.longest_waits_ms()] == ["node"]


async def test_a_copy_to_another_node_releases_its_connection(autojump_clock):
    async with replica_pair() as source, replica_pair() as target:
        record, payload = await store(source, 2)
        record = record._replace(payload_digest=blake3(payload).digest())
        connection = await target.remote._peer.bulk(DEADLINE_S)
        assert await copy_payload(PREFIX, record, source.local, target.remote)
        assert connection.is_idle
