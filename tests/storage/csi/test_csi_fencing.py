"""The bridge with a real store: requests that arrive late, and attachments that have ended."""

from contextlib import aclosing, asynccontextmanager, suppress

import pytest
import trio

from atoll.world import real_world
from atoll.world.real_network import stream_pair
from storage.csi.bridge import Bridge
from storage.csi.upstream import Target, Upstream
from storage.volume.client import VolumeClient
from storage.volume.nbd.negotiation import Incoming
from storage.volume.nbd.wire import REQUEST, REQUEST_MAGIC, SIMPLE_REPLY, Command, Errno
from storage.volume.remote.client import RemoteClient
from tests.distinct import distinct_bytes
from tests.storage.csi.driver import MIB, running_store

pytestmark = pytest.mark.sandbox
COUNT, BLOCK = 32, 4096


@pytest.fixture(scope="module")
def store(tmp_path_factory):
    with running_store(tmp_path_factory.mktemp("csi")) as cloud:
        yield cloud


async def attach(store, name):
    client = VolumeClient(real_world().network, store.storage.root, "k8s")
    await client.create(name, MIB)
    attachment = await client.attach(name, "node", has_failover=True)
    return client, Target(name, attachment.export, attachment.authority, attachment.addresses)


@asynccontextmanager
async def serving(upstream):
    device, far = stream_pair()
    with trio.fail_after(60):
        async with trio.open_nursery() as nursery, aclosing(device):
            nursery.start_soon((bridge := Bridge(upstream)).serve, far)
            await bridge.reach(0)
            yield Incoming(device)


async def write(device, seed):
    """Write all blocks at once, and return the errors of the replies."""
    for n in range(COUNT):
        head = REQUEST.pack(REQUEST_MAGIC, 0, Command.WRITE, n, n * BLOCK, BLOCK)
        await device.stream.send(head + distinct_bytes(BLOCK, seed, n * BLOCK))
    replies = SIMPLE_REPLY.iter_unpack(await device.take(COUNT * SIMPLE_REPLY.size))
    return {error for _, error, _ in replies}


class Delayed:
    """A connection that can be made to look broken, while the node still has it open."""

    def __init__(self, stream):
        self.stream, self.receive, self.late = stream, stream.receive, None

    async def send(self, data):
        if self.late is None:
            return await self.stream.send(data)
        self.late = data
        raise ConnectionResetError

    async def aclose(self):
        trio.lowlevel.notify_closing(self.stream._stream.descriptor())


class DelayingUpstream(Upstream):
    first = None

    async def connect(self):
        stream = await super().connect()
        if self.first is None:
            stream = self.first = Delayed(stream)
        return stream


@pytest.mark.parametrize("has_written", [False, True])
async def test_late_writes_of_an_old_connection_are_refused(store, has_written):
    upstream = DelayingUpstream(real_world().network, *await attach(store, f"late-{has_written}"))
    async with serving(upstream) as device, aclosing(old := upstream.first.stream):
        if has_written:
            assert await write(device, "first") == {0}
        upstream.first.late = b""
        assert await write(device, "stale") == await write(device, "current") == {0}
        old._failure = ""  # only its receiver was interrupted
        await old.send(upstream.first.late)
        with suppress(ConnectionResetError):
            assert await old.receive() == b""
        await device.stream.send(REQUEST.pack(REQUEST_MAGIC, 0, Command.READ, 0, 0, COUNT * BLOCK))
        await device.take(SIMPLE_REPLY.size)
        assert await device.take(COUNT * BLOCK) == distinct_bytes(COUNT * BLOCK, "current")


async def test_without_a_valid_token_writes_fail_only_once_the_attachment_ends(store):
    world, (client, target) = real_world(), await attach(store, "revoked")
    remote = RemoteClient(world, f"http://127.0.0.1:{store.port}", lambda: "invalid")
    async with serving(Upstream(world.network, remote, target)) as device:
        await trio.to_thread.run_sync(store.kill, "nbd")
        assert await write(device, 1) == {0}
        await client.detach("revoked", "node")
        assert await write(device, 2) == {Errno.EIO}
