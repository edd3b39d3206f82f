"""Native reads from other nodes' files, and the fallback to the store when they fail."""

import random
from collections import Counter
from contextlib import aclosing, asynccontextmanager
from types import SimpleNamespace

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from atoll.concurrency import gather
from atoll.world import real_world
from native.volume import BLOCK_BYTES, PAGE_WORDS, PageMap
from storage.model import fragments
from storage.proxy.erasure.codec import split
from storage.simulation.volumes import machine, objects
from storage.volume import channels
from storage.volume.cluster import Holders
from storage.volume.front.attached import Attached
from storage.volume.nbd.client import open_export
from storage.volume.nbd.server import serve
from storage.volume.segments import block_client, block_latency, reading
from storage.volume.segments.block_server import SERVICE
from storage.volume.segments.layout import Layout
from tests.native.test_blocks import with_checksum_of_zeroes
from tests.storage.volume.volume_rig import SIZE_BYTES, A, nodes

WORLD = real_world()
PIECE_BYTES = 4 * BLOCK_BYTES
DATA = random.Random(0).randbytes(SIZE_BYTES)


async def write_closed(node, data=DATA):
    async with node.process.exports.open(name := await node.attach()) as export:
        await export.write([(0, memoryview(data))])
    await node.close_all()
    return name


async def test_a_block_with_the_checksum_of_zeroes_is_read_like_any_other(autojump_clock):
    data = with_checksum_of_zeroes()
    async with (
        nodes() as (node,),
        node.process.exports.open(await write_closed(node, data)) as export,
    ):
        assert bytes(await export.read(0, BLOCK_BYTES)) == data
        assert export.read_now(0, BLOCK_BYTES) in (None, data)


@asynccontextmanager
async def striped(folder, monkeypatch):
    """Two nodes. Each closed segment has three data fragments, of which one is local."""
    calls, places = Counter(), {}

    def stripes(found):
        layout, holders = fragments.Layout(3, 1, PIECE_BYTES, found.size_bytes), []
        starts = range(0, found.size_bytes, layout.segment_bytes)
        chunks = [memoryview(found.data)[at : at + layout.segment_bytes] for at in starts]
        rows = [split([one], layout._replace(size_bytes=len(one))) for one in chunks]
        for number, device in enumerate((1, 0, 1)):
            if (name := f"payload/{found.etag}-{number}") not in places:
                pieces = b"".join(row[number] for row in rows)
                (folder / str(device) / name).write_bytes(b"packed" + pieces)
                places[name] = name, len(b"packed")
            holders.append(Holders(name, [both[device].machine.site]))
        return PIECE_BYTES, holders

    async def locate(_process, _device, name):
        return places[name]

    def count(owner, method, kind, condition=lambda *_: True):
        async def counted(*arguments, **options):
            calls[kind] += bool(condition(*arguments))
            return await original(*arguments, **options)

        original = getattr(owner, method)
        monkeypatch.setattr(owner, method, counted)

    async def accept(listener, process):
        async with aclosing(listener):
            while True:
                stream = await listener.accept()
                process.nursery.start_soon(process.volumes.copies.channels.serve, stream, None)

    monkeypatch.setattr(objects._Found, "stripes", stripes)
    monkeypatch.setattr(machine.Process, "locate", locate)
    monkeypatch.setattr(machine, "RESTART_S", 0)
    monkeypatch.setattr(block_client, "DEADLINE_S", 60)
    monkeypatch.setattr(block_latency, "PATIENCE_S_MIN", 60)
    monkeypatch.setattr(channels, "HANDSHAKE_S", 60)
    count(objects._Found, "read", "store", lambda _found, start, _stop: start)
    count(Attached, "read", "python")
    count(Attached, "_charge", "charged")
    async with nodes(2, layout=Layout(blocks=32, log_segments=8)) as both:
        for number, node in enumerate(both):
            (folder / str(number) / "payload").mkdir(parents=True)
            node.machine.real = WORLD, folder / str(number)
            await node.restart()
            listener = await WORLD.network.listen(f"{folder}/{number}/lines")
            node.process.nursery.start_soon(accept, listener, node.process)
        owner, services = both[0], both[1].volumes.copies.channels.services
        listener = await WORLD.network.listen(f"{folder}/nbd")
        owner.process.nursery.start_soon(serve, listener, owner.process.exports)
        yield SimpleNamespace(owner=owner, services=services, calls=calls, places=places)
        for node in both:
            node.volumes.copies.close()


async def connect(rig, folder):
    uri = f"nbd+unix:///{await write_closed(rig.owner)}?socket={folder}/nbd"
    rig.calls.clear()
    return open_export(WORLD.network, uri)


async def read_all(client):
    assert await client.read(0, SIZE_BYTES) == DATA
    for at in range(0, SIZE_BYTES, BLOCK_BYTES):
        assert await client.read(at, BLOCK_BYTES) == DATA[at : at + BLOCK_BYTES]


@pytest.mark.slow
@pytest.mark.parametrize("buffer_bytes", [BLOCK_BYTES, 2 * SIZE_BYTES])
async def test_only_the_first_read_of_a_segment_needs_python(tmp_path, monkeypatch, buffer_bytes):
    monkeypatch.setattr("storage.volume.nbd.server.SEND_BUFFER_BYTES", buffer_bytes)
    async with striped(tmp_path, monkeypatch) as rig, await connect(rig, tmp_path) as client:
        for _ in range(2):
            await read_all(client)
        assert rig.calls["python"] <= 1
        assert rig.calls["store"] == 0


@pytest.mark.slow
async def test_a_read_loads_the_neighbouring_leaves(tmp_path, monkeypatch):
    async with striped(tmp_path, monkeypatch) as rig:
        await rig.owner.volumes.resize(A, 4 * PAGE_WORDS * BLOCK_BYTES)
        for leaf in range(4):
            await rig.owner.write(A, leaf * PAGE_WORDS, leaf + 1)
        await rig.owner.close_all()
        register = await rig.owner.register()
        reader, page_map = rig.owner.volumes.readers.of(register.family), PageMap(register.root)
        for leaf in range(4):
            assert (await reader.read(page_map, leaf * PAGE_WORDS, 1))[0] == leaf + 1
            assert not page_map.gap(0, 4 * PAGE_WORDS)


@pytest.mark.slow
async def test_a_file_that_has_moved_is_found_again(tmp_path, monkeypatch):
    monkeypatch.setattr(reading, "RETRY_S", 0)
    async with striped(tmp_path, monkeypatch) as rig, await connect(rig, tmp_path) as client:
        await read_all(client)
        for path in list(tmp_path.glob("*/payload/*")):
            path.with_suffix(".new").write_bytes(b"moved" + path.read_bytes())
            path.write_bytes(b"")
            rig.places[f"payload/{path.name}"] = f"payload/{path.name}.new", len(b"movedpacked")
        await read_all(client)
        assert rig.calls["store"] == 0


@pytest.mark.slow
async def test_concurrent_reads_wait_for_one_relocation(tmp_path, monkeypatch):
    async with striped(tmp_path, monkeypatch) as rig, await connect(rig, tmp_path) as client:
        await read_all(client)
        register = await rig.owner.register()
        reader, page_map = rig.owner.volumes.readers.of(register.family), PageMap(register.root)
        await reader.fill(page_map, 0, 8)
        for number, source in reader._sources.items():
            reader.files.set(number, None)
            source.located_at -= reading.RETRY_S
        blocks = await gather(lambda address: reader.read(page_map, address, 1), range(8))
        assert b"".join(blocks) == DATA[: 8 * BLOCK_BYTES]
        assert rig.calls["store"] == 0


async def test_a_read_does_not_wait_for_a_search_that_hangs(autojump_clock):
    async def hang(_devices):
        await trio.sleep_forever()

    async with nodes() as (node,), trio.open_nursery() as nursery:
        await write_closed(node)
        await node.read(await node.attach())
        reader = node.volumes.readers.of((await node.register()).family)
        number, source = next(iter(reader._sources.items()))
        source.locate, source.located_at = hang, source.located_at - reading.RETRY_S
        nursery.start_soon(reader.relocate, number)
        await wait_all_tasks_blocked()
        with trio.fail_after(2 * reading.SEARCH_WAIT_S_MAX):
            assert not await reader.relocate(number)
        nursery.cancel_scope.cancel()


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["damaged", "older", "hung", "dead", "garbage"])
async def test_the_store_answers_if_a_device_does_not(tmp_path, monkeypatch, fault):
    async def misbehave(stream, _device):
        await stream.receive()
        if fault == "garbage":
            await stream.send(b"no response")
        if fault != "dead":
            await trio.sleep_forever()

    async with striped(tmp_path, monkeypatch) as rig:
        if fault == "older":
            del rig.services[SERVICE]
        elif fault != "damaged":
            rig.services[SERVICE] = misbehave
        if fault == "hung":
            monkeypatch.setattr(block_client, "DEADLINE_S", 0.05)
        async with await connect(rig, tmp_path) as client:
            await read_all(client)
            for path in tmp_path.glob("*/payload/*") if fault == "damaged" else ():
                path.write_bytes(path.read_bytes()[::-1])
            rig.calls.clear()
            await read_all(client)
        assert rig.calls["store"] > 0
        assert rig.calls["charged"] == 0, "native code has applied the limits"


@pytest.mark.slow
async def test_a_slow_device_is_bypassed_until_it_recovers(tmp_path, monkeypatch):
    monkeypatch.setattr(reading, "RETRY_S", 0)
    monkeypatch.setattr(reading, "RETURN_INTERVAL_S", 0.01)
    async with striped(tmp_path, monkeypatch) as rig, await connect(rig, tmp_path) as client:
        latencies, now_s = rig.owner.process.latencies.blocks, trio.current_time()
        latencies.meter(1).record_late(now_s - 1, now_s)
        await read_all(client)
        assert rig.calls["store"] > 0
        detours = rig.owner.volumes.readers.detours
        assert detours

        latencies.meters.clear()
        with trio.fail_after(30):
            while detours:
                await trio.sleep(0.01)
        rig.calls.clear()
        await read_all(client)
        assert rig.calls["store"] == 0


async def test_reads_of_a_bypassed_fragment_do_not_look_for_files(tmp_path, monkeypatch):
    monkeypatch.setattr(reading, "RETURN_INTERVAL_S", 3600)
    async with striped(tmp_path, monkeypatch) as rig, await connect(rig, tmp_path) as client:
        readers = rig.owner.volumes.readers
        readers.devices.latency.is_slow = lambda number: number == 1
        readers.evict(0)
        await read_all(client)
        monkeypatch.setattr(reading.Reader, "relocate", None)
        await read_all(client)
        assert readers.postponed


@pytest.mark.slow
async def test_a_bypassed_fragment_is_read_again_without_being_located(tmp_path, monkeypatch):
    monkeypatch.setattr(reading, "RETRY_S", 0)
    monkeypatch.setattr(reading, "RETURN_INTERVAL_S", 3600)
    async with striped(tmp_path, monkeypatch) as rig, await connect(rig, tmp_path) as client:
        devices = rig.owner.volumes.readers.devices
        for slow in ((), (1,), ()):
            devices.latency.is_slow = slow.__contains__
            for site, device in devices._devices.items():
                devices.latency.update(site.device, device.channel, 0)
            rig.calls.clear()
            await read_all(client)
            assert bool(rig.calls["store"]) == bool(slow)


@pytest.mark.slow
@pytest.mark.parametrize("slow", [{0}, {1}, {0, 1}], ids=["local", "remote", "all"])
async def test_segments_return_to_a_device_within_a_second(tmp_path, monkeypatch, slow):
    async def rest(interval_s):
        await trio.sleep(0.01)
        if not stalled and readers.detours:
            rests_s.append(interval_s)

    stalled, rests_s = set(slow), []
    monkeypatch.setattr(reading, "rest", rest)
    async with striped(tmp_path, monkeypatch) as rig, await connect(rig, tmp_path) as client:
        readers = rig.owner.volumes.readers
        readers.devices.latency.is_slow = stalled.__contains__
        readers.evict(0)
        await read_all(client)
        assert readers.detours
        stalled.clear()
        with trio.fail_after(30):
            while readers.detours:
                await trio.sleep(0.01)
        assert sum(rests_s) <= 0.5
        rig.calls.clear()
        await read_all(client)
        assert rig.calls["store"] == 0
