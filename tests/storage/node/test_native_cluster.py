"""In a cluster, C answers only what a majority agrees on, through authenticated channels."""

import socket
import struct
from contextlib import ExitStack, aclosing, suppress
from itertools import combinations
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
import trio

from atoll.world.real_network import stream_pair
from native.store import Reader, Status
from storage.model.checksum import unpack
from storage.model.features import NAMES, READ_CHANNELS
from storage.model.fragments import file_name, map_of
from storage.model.object import FRAGMENTS, TABLE, Location, Where, decode_object, encode_object
from storage.model.versions import SUMMARY, encode_summary, version_key
from storage.node import read_channels
from storage.node.peers import Peers
from storage.node.read_channels import GREETING
from storage.replica.absent import AbsentReplica
from storage.rpc.handshake import Identity
from storage.rpc.trust import Trust
from tests.storage.node.native_nodes import (
    KIB,
    MIB,
    WORLD,
    DeclinedError,
    check,
    data_of,
    evict,
    flip,
    put_multipart,
    running_nodes,
    until,
)

pytestmark = pytest.mark.slow

POLICIES = {"placement.policies": ("copies=3", "coded=ec:2+2"), "nodes.tls": True}


@pytest.fixture
async def members(tmp_path):
    async with running_nodes(tmp_path, 4, POLICIES) as members:
        yield members


class Stored:
    """An object that all its voters have; `outsider` has no copy of its record."""

    @classmethod
    async def put(cls, members, size_bytes, policy="copies"):
        self, first = cls(), members[0]
        self.bucket, self.data = await first.container(policy, policy), data_of(size_bytes)
        self.record = await first.put(self.bucket, "name", self.data)
        self.name = first.store.records.writes.name(self.bucket, "name")
        self.key = version_key(self.name.prefix, self.record.created)
        self.voters = [members[number] for number in self.name.voters]
        self.outsider = next(one for one in members if one not in self.voters)
        await until(lambda: all(self.value(one) for one in self.voters))
        return self

    def value(self, member, key=None):
        with index_of(member).snapshot() as snapshot:
            return snapshot.get(TABLE, key or self.key)

    async def reason(self, member):
        return await member.reason(self.bucket, "name")


def number_of(member):
    (number,) = member.node.devices
    return number


def index_of(member):
    return member.node.devices[number_of(member)].index


def replica_of(member):
    return member.node.replicas[number_of(member)]


def overwrite(member, key, value):
    with index_of(member).batch() as batch:
        batch.delete(TABLE, key) if value is None else batch.put(TABLE, key, value)


async def index_fragments(members, record, prefix):
    """Wait until the disks have indexed the fragments, which they defer."""
    for number, device in enumerate(map_of(record).devices):
        (await replica_of(members[device]).open_fragment(prefix, record.write_id, number)).close()


@pytest.mark.parametrize("settings", [{}, {"nodes.tls": False}], ids=["tls", "plain"])
async def test_every_node_reads_copies(tmp_path, settings):
    async with running_nodes(tmp_path, 4, POLICIES | settings) as members:
        assert (members[0].native.channels._tls is None) == bool(settings)
        for size_bytes in (0, 100, 30 * KIB, 600 * KIB, 3 * MIB + 1):
            stored = await Stored.put(members, size_bytes)
            for member in (stored.voters[0], stored.outsider):
                await check(member, stored.bucket, "name", stored.data)


@pytest.mark.parametrize(("count", "shape"), [(4, "2+2"), (5, "3+2")])
@pytest.mark.sample(shape=["2+2"])
async def test_any_k_fragments_give_the_payload(tmp_path, count, shape):
    async with running_nodes(
        tmp_path, count, {"placement.policies": (f"coded=ec:{shape}",)}
    ) as all_:
        for size_bytes in (100 * KIB + 1, MIB, 3 * MIB + 70001):
            stored = await Stored.put(all_, size_bytes, "coded")
            await index_fragments(all_, stored.record, stored.name.prefix)
            for avoided in combinations(range(count), 2):
                all_[0].avoided = set(avoided)
                await check(all_[0], stored.bucket, "name", stored.data)


@pytest.mark.long
async def test_fragments_are_sought_where_the_ring_has_them(members):
    """After a ring change, the map in a record names devices that no longer have the fragments."""
    stored = await Stored.put(members, MIB, "coded")
    await index_fragments(members, stored.record, stored.name.prefix)
    fragments = map_of(stored.record)
    system = {FRAGMENTS: fragments._replace(devices=fragments.devices[::-1]).text()}
    for member in stored.voters:
        own = decode_object(stored.key, unpack(TABLE, stored.key, stored.value(member)))
        overwrite(member, stored.key, encode_object(stored.key, own._replace(system=system)))
    assert (await stored.outsider.get(stored.bucket, "name"))[1] == stored.data


async def test_parts_are_read_from_other_nodes(members):
    for policy in ("copies", "coded"):
        bucket = await members[0].container(policy, policy)
        _, data = await put_multipart(members[0], bucket, "name", (2 * MIB + 1, 10, 200 * KIB))
        for member in members:
            with trio.fail_after(60):  # the last voter, or a deferred fragment, may lag
                while await member.reason(bucket, "name") is not Status.READY:
                    await trio.sleep(0.05)
            await check(member, bucket, "name", data)


async def test_a_majority_must_be_identical(members):
    stored = await Stored.put(members, 100)
    record, key, (odd, *others) = stored.record, stored.key, stored.voters
    intact, summary = stored.value(odd), stored.name.prefix + SUMMARY
    inline = record._replace(location=Location(Where.INLINE))
    changes = [
        (key, encode_object(key, inline._replace(changed=b"\xff" * 12)), Status.DIFFERENT),
        (key, encode_object(key, inline._replace(metadata={})), Status.DIFFERENT),
        (
            key,
            encode_object(key, record._replace(location=Location(Where.DAMAGED))),
            Status.DIFFERENT,
        ),
        (summary, encode_summary(stored.name.prefix, 5, record.created), Status.DIFFERENT),
        (key, intact[:-1] + b"?", Status.DAMAGED),
        (key, None, Status.ABSENT),
    ]
    for changed, value, expected in changes:
        overwrite(odd, changed, value)
        assert await stored.reason(odd) is expected
        for member in (others[0], stored.outsider):
            member.avoided = {number_of(others[1])}
            assert await stored.reason(member) is expected
            member.avoided = {number_of(odd)}
            assert await stored.reason(member) is Status.READY
        overwrite(odd, summary, None)
        overwrite(odd, key, intact)


async def test_only_devices_with_a_vote_count(members, monkeypatch):
    stored = await Stored.put(members, 100)
    reader, asked, spare = stored.voters
    reader.avoided = {number_of(spare)}
    for target, name, value in (
        (replica_of(asked), "is_filled", False),
        (replica_of(asked), "failed", "gone"),
        (asked.node.epochs, "floor", 1000),
        (reader.node.replicas[number_of(asked)], "_device_id", "another disk"),
    ):
        with monkeypatch.context() as patch:
            patch.setattr(target, name, value)
            if name == "floor":
                patch.setattr(asked.node.epochs, "current", value)
            reader.native._devices.expire()
            assert await stored.reason(reader) is Status.UNAVAILABLE
        await until(lambda: replica_of(asked).is_reachable)
        asked.native._devices.expire()  # an update during the failure has dropped the device
    with monkeypatch.context() as patch:
        for number in map(number_of, (asked, spare)):
            patch.setitem(reader.node.replicas, number, AbsentReplica(number, "it lost commits"))
        assert await stored.reason(reader) is Status.UNAVAILABLE
    reader.avoided = set()
    assert await stored.reason(reader) is Status.READY
    replica_of(reader).is_filled = False
    asked.is_deaf, reader.patience_us = True, 10_000
    assert await stored.reason(reader) is Status.LATE  # it needs both of the others


@pytest.mark.parametrize("is_fence", [False, True])
async def test_a_lookup_does_not_outlast_its_rings(members, is_fence):
    stored = await Stored.put(members, 100)
    reader = stored.outsider
    convert = reader.native._convert_rings = Mock(wraps=reader.native._convert_rings)
    reader.node.follower.step_epoch += not is_fence
    with reader.open(stored.bucket, "name") as read:
        reader.node.epochs.enter(reader.node.epochs.current + 1, 0)
        with pytest.raises(DeclinedError) as declined:
            await read.record()
    assert declined.value.status is await stored.reason(reader) is Status.UNAVAILABLE
    changed, reader.node.follower.changed = reader.node.follower.changed, trio.Event()
    changed.set()
    await until(reader.is_ready)
    assert convert.called != is_fence
    assert await stored.reason(reader) is Status.READY


@pytest.mark.long
async def test_a_late_node_is_measured_and_its_answers_are_dropped(members):
    stored = await Stored.put(members, 600 * KIB)
    reader, late = stored.outsider, stored.voters[0]
    other = await reader.put(stored.bucket, "other", data_of(600 * KIB, 1))
    reader.avoided = {number_of(stored.voters[2])}
    late.is_deaf, reader.patience_us = True, 100_000
    assert await stored.reason(reader) is Status.LATE
    reader.native._devices.expire()
    reader.refresh()
    assert reader.node.latencies.index.hedges >= 1
    late.is_deaf, reader.patience_us = False, 20_000_000
    for _ in range(3):  # each of these leaves responses behind for the next user of its calls
        with reader.open(stored.bucket, "name") as read:
            await read.record()
            read.select()
    await check(reader, stored.bucket, other.name, data_of(600 * KIB, 1))


@pytest.mark.long
async def test_many_downloads_share_the_channels(members):
    stored = await Stored.put(members, 3 * MIB)
    for member in stored.voters:
        evict((await replica_of(member).locate(stored.record.payload_id))[0])

    async def download():
        assert (await stored.outsider.get(stored.bucket, "name"))[1] == stored.data

    async with trio.open_nursery() as nursery:
        for _ in range(20):
            nursery.start_soon(download)


@pytest.mark.long
async def test_a_remote_download_outlasts_its_object(members):
    stored = await Stored.put(members, 4 * MIB)
    paths = [(await replica_of(one).locate(stored.record.payload_id))[0] for one in stored.voters]
    with stored.outsider.open(stored.bucket, "name") as read:
        await read.record()
        read.select()
        first = await read.piece()
        await stored.outsider.store.delete_object(stored.bucket, "name")
        await until(lambda: not any(path.exists() for path in paths))
        assert first + await read.rest() == stored.data


@pytest.mark.parametrize("policy", ["copies", "coded"])
async def test_python_takes_over_from_a_damaged_device(members, policy):
    stored = await Stored.put(members, 4 * MIB, policy)
    reader, name, fragments = stored.outsider, stored.record.payload_id, map_of(stored.record)
    damaged = stored.voters[0]
    if fragments:
        await index_fragments(members, stored.record, stored.name.prefix)
        name = file_name(name, fragments.devices.index(number_of(damaged)))
    reader.avoided = set(map(number_of, stored.voters[1:]))
    flip((await replica_of(damaged).locate(name))[0], MIB + 5)
    with reader.open(stored.bucket, "name") as read:
        await read.record()
        read.select()
        with pytest.raises(DeclinedError) as declined:
            await read.rest()
        sent = declined.value.data
        assert (declined.value.status, len(sent)) == (Status.DAMAGED, 2 * MIB if fragments else MIB)
        pieces = read.resume(stored.bucket, len(sent))
        assert sent + b"".join([bytes(one) async for one in pieces]) == stored.data


async def test_damage_is_quarantined_even_if_python_reads_other_devices(members):
    for policy in ("copies", "coded"):
        stored = await Stored.put(members, 4 * MIB, policy)
        name, fragments = stored.record.payload_id, map_of(stored.record)
        if fragments:
            await index_fragments(members, stored.record, stored.name.prefix)
        for damaged, reader in zip(
            stored.voters, (stored.voters[0], stored.outsider), strict=False
        ):
            suffix = bytes([fragments.devices.index(number_of(damaged))] if fragments else [])
            path, _ = await replica_of(damaged).locate(name + suffix)
            flip(path, 3 * MIB // 2)
            reader.avoided = set(map(number_of, stored.voters)) - {number_of(damaged)}
            assert await stored.reason(reader) is Status.DAMAGED
            with trio.fail_after(10):
                await until(lambda path=path: not path.exists())
            assert (path.parents[2] / "quarantine" / path.name).exists()


@pytest.mark.long
async def test_a_cold_index_of_another_node_becomes_warm(members):
    stored = await Stored.put(members, 100)
    reader, cold, spare = stored.voters
    reader.avoided = {number_of(spare)}
    replica_of(cold).index_reads._hits_needed = 3
    assert await stored.reason(reader) is Status.COLD
    with trio.fail_after(60):
        while await stored.reason(reader) is Status.COLD:
            await trio.sleep(0.01)
    assert await stored.reason(reader) is Status.READY


@pytest.mark.long
async def test_channels_end_with_their_key_and_come_back(members, monkeypatch):
    stored = await Stored.put(members, 4 * MIB)
    reader = stored.outsider
    with ExitStack() as stack:
        read = stack.enter_context(reader.open(stored.bucket, "name"))
        await read.record()
        read.select()
        await read.piece()
        with monkeypatch.context() as patch:
            patch.setattr(Trust, "is_valid", False)
            for member in stored.voters:
                member.native.channels.close_ended()
        with pytest.raises(DeclinedError) as declined:
            await read.rest()
        assert declined.value.status is Status.UNAVAILABLE
    with trio.fail_after(60):
        while await stored.reason(reader) is not Status.READY:
            await trio.sleep(0.05)


async def test_a_channel_needs_the_version_a_place_and_the_key(tmp_path, monkeypatch):
    async with running_nodes(tmp_path, 2, {"nodes.tls": False}) as (client, server):
        address, channels = server.node.identity.address, client.native.channels
        before = len(server.native.channels._served)
        for greeting in (GREETING[:8] + struct.pack("<I", 2), GREETING + bytes(1000)):
            async with aclosing(await WORLD.network.connect(address)) as stream:
                await stream.send(greeting)
                assert await ends(stream)
        with monkeypatch.context() as patch:
            patch.setattr(read_channels, "SERVED_MAX", before)
            with pytest.raises(ConnectionError):
                await channels._connect((address, 0))
        peers = client.node.peers
        peers.identity = Identity(peers.identity.hello, bytes(32))
        with pytest.raises(read_channels.PeerRefusedError, match="another cluster key"):
            await channels._connect((address, 0))
        assert len(server.native.channels._served) == before


async def ends(stream):
    try:
        return await stream.receive() == b""
    except ConnectionError:
        return True


@pytest.mark.long
async def test_a_channel_whose_packets_are_dropped_ends(tmp_path, monkeypatch):
    """The nodes' other connections work, as behind a firewall that forgets idle ones."""

    def open_and_cut(self, stream, *, is_server):
        with socket.fromfd(stream.descriptor(), socket.AF_INET, socket.SOCK_STREAM) as same:
            same.setsockopt(socket.IPPROTO_IP, ip_minttl, 255)  # no packet has as much
        cut.append(open_channel(self, stream, is_server=is_server))
        return cut[-1]

    ip_minttl, open_channel, cut = 21, Reader.open_channel, []
    monkeypatch.setattr(read_channels, "SILENCE_S", 2, raising=False)
    monkeypatch.setattr(Reader, "open_channel", open_and_cut)
    async with running_nodes(tmp_path, 2, {"nodes.tls": False}):
        first = cut.copy()
        assert len(first) >= 8
        with trio.fail_after(15):
            await until(lambda: all(channel.messages < 0 for channel in first))


class NoisyNetwork:
    """Relays a member's channels, and flips a bit in the next transfer of a payload.

    Attributes:
        offsets: of the bit in the request, and in the response; empty for none.
    """

    OPEN, KIND_AT = 2, 38

    def __init__(self, nursery, member):
        self._nursery, self.offsets = nursery, ()
        channels = member.native.channels
        channels._world = SimpleNamespace(network=self, random=WORLD.random)
        for opened in channels._clients.values():
            member.native._reader.close_channel(opened.channel)

    async def connect(self, address):
        (near, client), server = stream_pair(), await WORLD.network.connect(address)
        self._nursery.start_soon(self._relay, client, server)
        return near

    async def _relay(self, client, server):
        due = {}

        async def forward(source, target):
            with suppress(ConnectionError):
                while data := bytearray(await source.receive()):
                    if self.offsets and source is client and data[self.KIND_AT] == self.OPEN:
                        (due[client], due[server]), self.offsets = self.offsets, ()
                    if (at := due.pop(source, None)) is not None:
                        data[at] ^= 1
                    await target.send(data)
            nursery.cancel_scope.cancel()

        async with aclosing(client), aclosing(server), trio.open_nursery() as nursery:
            nursery.start_soon(forward, client, server)
            nursery.start_soon(forward, server, client)


async def test_a_bit_that_the_network_flips_is_noticed(tmp_path):
    in_offset, in_serial = 26, 4
    async with (
        running_nodes(tmp_path, 4, POLICIES | {"nodes.tls": False}) as members,
        trio.open_nursery() as nursery,
    ):
        stored = await Stored.put(members, 600 * KIB)
        reader = stored.outsider
        network = NoisyNetwork(nursery, reader)
        for offsets in (in_offset, None), (None, in_serial):
            await until(reader.is_ready)
            network.offsets = offsets
            with pytest.raises(DeclinedError) as declined:
                await reader.get(stored.bucket, "name", stop=100)
            assert declined.value.status is Status.UNAVAILABLE
        nursery.cancel_scope.cancel()


async def test_an_older_node_gets_no_channel(tmp_path, monkeypatch):
    def older(self):
        return hello(self)._replace(features=NAMES - {READ_CHANNELS.name})

    async def connect(self, key):
        attempts.append(key)

    hello, attempts = Peers._hello, []
    monkeypatch.setattr(Peers, "_hello", older)
    monkeypatch.setattr(read_channels.ReadChannels, "_connect", connect)
    async with running_nodes(tmp_path, 4, POLICIES, offers_channels=False) as members:
        stored = await Stored.put(members, 100)
        await trio.sleep(2 * read_channels.CHECK_INTERVAL_S)
        assert await stored.reason(stored.voters[0]) is Status.UNAVAILABLE
        assert (await stored.outsider.store.object(stored.bucket, "name")).size_bytes == 100
    assert not attempts
