"""A device that takes for ever keeps neither writers nor readers waiting for long."""

import random
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import pytest
import trio
from trio.testing import MockClock

from storage.model.container import ContainerRecord
from storage.model.errors import UnavailableError
from storage.proxy.engine import Attributes
from storage.replica.local_files import LocalUpload
from storage.rpc.errors import NoRoomError
from storage.rpc.remote_upload import disk_error
from tests.storage.memory_store import BytesBody, MemoryStore, memory_store

PLAIN = Attributes("text/plain", {}, {})
DATA = random.Random(1).randbytes(1_100_000)
WAIT_S_MAX = 3.0


@pytest.fixture(params=["3", "ec:2+2"])
async def filled(request: Any) -> AsyncIterator[MemoryStore]:
    async with memory_store(devices=4, replicas=3, policies=[request.param]) as memory:
        await memory.store.create_container("a", "c", {})
        await memory.store.put_object(await found(memory), "old", PLAIN, BytesBody(DATA))
        yield memory


async def found(memory: MemoryStore) -> ContainerRecord:
    container = await memory.store.container("a", "c")
    assert container is not None
    return container


async def read(memory: MemoryStore, name: str) -> bytes:
    opened = await memory.store.get_object(await found(memory), name)
    assert opened is not None
    async with opened[1] as payload:
        return b"".join([bytes(chunk) async for chunk in payload.read(0, len(DATA))])


async def forever(*_: object) -> Any:
    await trio.sleep_forever()


def slow(memory: MemoryStore, number: int, *methods: str) -> None:
    """Have methods of a device, or of what it opens, take for ever."""
    replica = memory.devices[number].replica
    for method in methods:
        setattr(replica, method, forever)


def slow_inside(memory: MemoryStore, number: int, opening: str, method: str) -> None:
    """Have what a device opens take for ever as soon as it is used."""
    replica = memory.devices[number].replica
    usual: Callable[..., Awaitable[Any]] = getattr(replica, opening)

    class Slow:
        def __init__(self, opened: Any) -> None:
            self._opened = opened

        def __getattr__(self, name: str) -> Any:
            return forever if name == method else getattr(self._opened, name)

    async def open_it(*arguments: Any) -> Slow:
        return Slow(await usual(*arguments))

    setattr(replica, opening, open_it)


@pytest.mark.parametrize("step", ["create_payload", "write", "publish"])
async def test_a_slow_device_does_not_hold_up_a_write(
    filled: MemoryStore, step: str, autojump_clock: MockClock
) -> None:
    for number in range(4):
        began_s = trio.current_time()
        if step == "create_payload":
            slow(filled, number, step)
        else:
            slow_inside(filled, number, "create_payload", step)
        await filled.store.put_object(await found(filled), "new", PLAIN, BytesBody(DATA))
        assert trio.current_time() - began_s < WAIT_S_MAX
        for method in ("create_payload",):
            delattr(filled.devices[number].replica, method)
        assert await read(filled, "new") == DATA


async def test_an_upload_uses_the_straggler_if_another_device_hangs(
    autojump_clock: MockClock,
) -> None:
    async with memory_store(devices=3, replicas=3) as memory:
        await memory.store.create_container("a", "c", {})
        memory.voters.latencies.uploads.record(0, 0.0, 10.0, trio.current_time())
        slow_inside(memory, 1, "create_payload", "write")
        await memory.store.put_object(await found(memory), "new", PLAIN, BytesBody(DATA))
        with trio.fail_after(WAIT_S_MAX):  # the straggler now takes part from the start
            await memory.store.put_object(await found(memory), "new", PLAIN, BytesBody(DATA))


@pytest.mark.parametrize("step", ["open", "read_blocks"])
async def test_a_slow_device_does_not_hold_up_a_read(
    filled: MemoryStore, step: str, autojump_clock: MockClock
) -> None:
    for number in range(4):
        began_s = trio.current_time()
        for opening in ("open_payload", "open_fragment"):
            if step == "open":
                slow(filled, number, opening)
            else:
                slow_inside(filled, number, opening, step)
        assert await read(filled, "old") == DATA
        assert trio.current_time() - began_s < WAIT_S_MAX
        for opening in ("open_payload", "open_fragment"):
            delattr(filled.devices[number].replica, opening)


async def test_devices_that_are_all_slow_are_waited_for(
    filled: MemoryStore, autojump_clock: MockClock
) -> None:
    for device in filled.devices.values():
        for opening in ("open_payload", "open_fragment"):
            usual = getattr(device.replica, opening)

            async def open_slowly(*arguments: Any, usual: Any = usual) -> Any:
                await trio.sleep(10)
                return await usual(*arguments)

            setattr(device.replica, opening, open_slowly)
    assert await read(filled, "old") == DATA


async def test_a_straggler_takes_part_while_another_disk_is_full(autojump_clock, monkeypatch):
    async def write(upload, data):
        if upload._payloads is memory.devices[1].payloads:
            raise disk_error("write", "d1", NoRoomError("full"))
        await usual(upload, data)

    async def put():
        memory.voters.latencies.uploads.record(0, 0.0, 10.0, trio.current_time())
        await memory.store.put_object(await found(memory), "new", PLAIN, BytesBody(DATA))

    usual = LocalUpload.write
    monkeypatch.setattr(LocalUpload, "write", write)
    async with memory_store(devices=3, replicas=3) as memory:
        await memory.store.create_container("a", "c", {})
        for _ in range(2):  # the first catches up from device 2; the second knows of the failure
            await put()
            with monkeypatch.context() as patch:  # so that only the straggler has the payload
                patch.setattr(memory.devices[2].replica, "open_payload", forever)
                assert await read(memory, "new") == DATA


@pytest.mark.parametrize("step", ["write", "publish"])
async def test_one_copy_is_not_acknowledged_if_the_straggler_hangs(autojump_clock, step):
    async with memory_store(devices=3, replicas=3) as memory:
        await memory.store.create_container("a", "c", {})
        memory.voters.latencies.uploads.record(0, 0.0, 10.0, trio.current_time())
        slow(memory, 0, "create_payload")
        slow_inside(memory, 1, "create_payload", step)
        with trio.fail_after(70), pytest.raises(UnavailableError):
            await memory.store.put_object(await found(memory), "new", PLAIN, BytesBody(DATA))
        assert await memory.store.object(await found(memory), "new") is None


async def test_a_coded_upload_that_needs_its_straggler_succeeds_when_retried(autojump_clock):
    async with memory_store(devices=4, replicas=3, policies=["ec:2+2"]) as memory:
        await memory.store.create_container("a", "c", {})
        memory.voters.latencies.uploads.record(0, 0.0, 10.0, trio.current_time())
        slow_inside(memory, 1, "create_payload", "write")
        with pytest.raises(UnavailableError):
            await memory.store.put_object(await found(memory), "new", PLAIN, BytesBody(DATA))
        assert await memory.store.object(await found(memory), "new") is None
        await memory.store.put_object(await found(memory), "new", PLAIN, BytesBody(DATA))
        assert await read(memory, "new") == DATA
