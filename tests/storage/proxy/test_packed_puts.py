"""Which PUTs go into packs, and how their bytes reach the disk process."""

from contextlib import suppress

import pytest

from atoll.features import FixedFeatures
from storage.model.errors import StoreError
from storage.model.features import PACKS
from storage.model.fragments import Fragment
from storage.model.object import Where
from storage.replica import reads
from storage.replica.fragment_upload import pack_fragment
from storage.replica.local import LocalReplica
from storage.writer.frame import FrameDecoder, frame, frame_before, split_frame
from tests.storage.memory_store import memory_store
from tests.storage.proxy.erasure.erasure_env import coded, some_bytes
from tests.storage.stored_payloads import packed

KIB = 1024


@pytest.mark.parametrize(
    ("policy", "kib", "uses_packs", "where", "entries"),
    [
        ("3", 64, True, Where.INLINE, 3),
        ("3", 1024, True, Where.FILE, 3),
        ("3", 1100, True, Where.FILE, 0),
        ("3", 100, False, Where.FILE, 0),
        ("ec:2+2", 20, True, Where.INLINE, 3),
        ("ec:4+2", 4, True, Where.INLINE, 0),
        ("ec:4+2", 20, True, Where.FRAGMENTS, 6),
        ("ec:4+2", 1024, True, Where.FRAGMENTS, 6),
        ("ec:4+2", 20, False, Where.INLINE, 0),
        ("ec:4+2", 100, False, Where.FRAGMENTS, 0),
    ],
)
async def test_where_a_payload_is_stored(policy, kib, uses_packs, where, entries, autojump_clock):
    async with coded(policy) as env:
        store, devices, data = env.memory.store, env.memory.devices.values(), some_bytes(kib * KIB)
        store.features = FixedFeatures(() if uses_packs else (PACKS,))
        store.payloads.intakes.inline_size_bytes_max = 68 * KIB
        for device in devices:
            device.writer.appender.is_active = uses_packs
        await env.put("o", data)
        assert (await store.object(env.container, "o")).location.where == where
        assert await env.get("o") == data
        for device in devices:
            device.writer.flush()
        assert sum(len(packed(device.index)) for device in devices) == entries


def fill(device):
    device.writer._floor_bytes = device.replica._reserve_bytes = 2**62


@pytest.mark.parametrize("first", ["full", "down", "down unnoticed"])
async def test_a_put_that_meets_a_second_unusable_voter_leaves_the_name_readable(
    first, autojump_clock, monkeypatch
):
    async with coded("3", devices=3) as env:
        devices, expected = env.memory.devices, some_bytes(100 * KIB)
        if first == "full":
            fill(devices[0])
        else:
            devices[0].replica.failed = "injected"
        if first == "down unnoticed":
            monkeypatch.setattr(LocalReplica, "is_reachable", True)
        await env.put("o", expected)
        fill(devices[1])
        with suppress(StoreError):
            await env.put("o", expected[::-1])
            expected = expected[::-1]
        assert await env.get("o") == expected
        await env.memory.store.delete_object(env.container, "o")


async def test_readers_find_a_deferred_fragment():
    async with memory_store() as env:
        device = env.devices[0]
        first = Fragment(1, 0, bytes(16), env.clock.now(), 0, 2, 2, 64 * KIB, 8)
        await pack_fragment(device.replica, first, {}, b"abcd", 5, may_defer=True)
        assert not packed(device.index)
        assert await device.replica.read(reads.FRAGMENTS, first.prefix, first.write_id)
        second = first._replace(number=1)
        await pack_fragment(device.replica, second, {}, b"efgh", 5, may_defer=True)
        stored = await device.replica.open_fragment(first.prefix, first.write_id, 1)
        assert await stored.read_blocks(0, 1) == b"efgh"


@pytest.mark.parametrize("piece_bytes", [3, 5000, 20_013, 30_000, 100_000])
def test_attachments_arrive_whole_however_the_stream_is_cut(piece_bytes):
    image, decoder = some_bytes(20_000), FrameDecoder()
    stream = (frame_before(b"head", len(image)) + image + frame(b"plain")) * 2
    pieces = (stream[at : at + piece_bytes] for at in range(0, len(stream), piece_bytes))
    frames = [split_frame(one) for piece in pieces for one in decoder.feed(piece)]
    assert frames == [(b"head", image), (b"plain", b"")] * 2
    assert decoder.is_between_frames
