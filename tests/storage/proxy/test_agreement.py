"""Writes that meet each other from several nodes, over a network that loses and delays messages."""

from __future__ import annotations

import math
from collections import Counter
from contextlib import suppress

import pytest
import trio

from atoll.world.simulated import SimulatedClock
from storage.model.container import ContainerRecord
from storage.model.errors import (
    ObjectMissingError,
    OutcomeUnknownError,
    PreconditionFailedError,
    UnavailableError,
)
from storage.model.listing import Query
from storage.model.mutation import ACCEPTED, Mutation, WithdrawObject, WithdrawRow
from storage.model.object import ObjectRecord
from storage.model.version_rows import VersionQuery, version_row_name, versions_id
from storage.proxy.engine import Attributes, Versioning
from storage.proxy.store import Store
from tests.distinct import distinct_bytes
from tests.storage.memory_store import BytesBody
from tests.storage.proxy.distant_cluster import DistantCluster, race, run

pytestmark = pytest.mark.slow
PLAIN = Attributes("text/plain", {}, {})
SEEDS = range(3)


def must_be_new(current: ObjectRecord | None, /) -> None:
    if current is not None:
        raise PreconditionFailedError("one is there")


async def read(store: Store, container: ContainerRecord, name: str = "o") -> bytes | None:
    while True:
        record = await store.object(container, name)
        if record is None:
            return None
        try:
            async with store.open(container, record) as payload:
                return payload.whole
        except ObjectMissingError:
            continue  # it was replaced under the reader


@pytest.mark.parametrize("away", [None, 0, 2])
@pytest.mark.parametrize("versioned", [Versioning.OFF, Versioning.ENABLED])
@pytest.mark.parametrize("seed", SEEDS)
def test_one_of_many_creators_wins(seed: int, versioned: Versioning, away: int | None) -> None:
    """The others are told that they lost, while any one of three devices is cut off.

    One in a hundred finds others in his way too often, and is told to try again.
    """

    async def work(cluster: DistantCluster, container: ContainerRecord) -> None:
        if away is not None:
            cluster.network.cut = {(number, away) for number in range(len(cluster.stores))}

        async def create(number: int, store: Store) -> None:
            await store.put_object(
                container, "o", PLAIN, BytesBody(b"%d" % number), condition=must_be_new,
                versioned=versioned,
            )  # fmt: skip
            winners.append(b"%d" % number)

        winners: list[bytes] = []
        found = await race(cluster, create)
        assert found["done"] == 1
        assert found["PreconditionFailedError"] >= len(cluster.stores) - 2
        assert [await read(store, container) for store in cluster.stores] == winners * 6

    run(seed, 6, work)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_counter_counts(seed: int) -> None:
    """Compare and swap, again and again, while messages are lost: no step is lost or doubled."""

    async def work(cluster: DistantCluster, container: ContainerRecord) -> None:
        cluster.network.loss = 0.03
        done, unknown = Counter[int](), Counter[int]()

        async def step(number: int, store: Store) -> None:
            for _ in range(5):
                try:
                    held = await read(store, container)
                    await swap(store, held)
                except (PreconditionFailedError, UnavailableError):
                    continue
                except OutcomeUnknownError:
                    unknown[number] += 1
                    continue
                done[number] += 1

        async def swap(store: Store, held: bytes | None) -> None:
            def must_match(current: ObjectRecord | None, /) -> None:
                if (current and current.metadata["n"]) != (held and held.decode()):
                    raise PreconditionFailedError("another is there")

            value = str(int(held or b"0") + 1)
            attributes = Attributes("text/plain", {"n": value}, {})
            body = BytesBody(value.encode())
            await store.put_object(container, "o", attributes, body, condition=must_match)

        await race(cluster, step)
        cluster.network.loss = 0.0
        count = int(await read(cluster.stores[0], container) or b"0")
        assert done.total() <= count <= done.total() + unknown.total()
        assert count

    run(seed, 4, work)


@pytest.mark.parametrize("seed", SEEDS)
def test_plain_writes_never_fail_for_each_other(seed: int) -> None:
    """Clocks disagree, and one device is away: what was written last is there, once."""

    async def work(cluster: DistantCluster, container: ContainerRecord) -> None:
        for number, clock in enumerate(cluster.clocks):
            clock.offset_ns = number * 1_000_000_000
        cluster.network.cut = {(number, seed % 3) for number in range(len(cluster.stores))}

        async def write(number: int, store: Store) -> None:
            for step in range(3):
                body = BytesBody(b"%d.%d" % (number, step))
                await store.put_object(container, "o", PLAIN, body)
                found = await read(store, container)
                assert found is not None
                assert not found.startswith(b"%d." % number) or found == b"%d.%d" % (number, step)

        async def mix(number: int, store: Store) -> None:
            if number < 3:
                return await write(number, store)
            try:
                await store.delete_object(container, "o")
            except ObjectMissingError:
                pass

        assert await race(cluster, mix) == {"done": 4}
        assert len({await read(store, container) for store in cluster.stores}) == 1

    run(seed, 4, work)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_write_whose_answers_are_lost_is_settled(seed: int) -> None:
    """One device took it and cannot say so: a round tells, and it counts once."""

    async def work(cluster: DistantCluster, container: ContainerRecord) -> None:
        store, network = cluster.stores[0], cluster.network
        await store.put_object(container, "o", PLAIN, BytesBody(b"old"))
        network.loss = 0.2
        outcomes = Counter[str]()
        for step in range(10):
            try:
                await store.put_object(container, "o", PLAIN, BytesBody(b"%d" % step))
            except (UnavailableError, OutcomeUnknownError) as error:
                outcomes[type(error).__name__] += 1
                continue
            network.loss = 0.0
            assert await read(cluster.stores[1], container) == b"%d" % step
            network.loss = 0.2
        assert outcomes.total() < 10

    run(seed, 2, work)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_write_that_was_seen_does_not_come_again(seed: int) -> None:
    """A reader finished it, and another writer replaced it, before its own got through."""

    async def work(cluster: DistantCluster, container: ContainerRecord) -> None:
        writer, other = cluster.stores
        memory, network = cluster.memory, cluster.network
        _, *late = memory.placement.object(0, memory.hasher("a", "c", "o"))

        class Body(BytesBody):
            async def receive(self) -> bytes:
                network.slow_s = {(0, number): 0.4 for number in late}
                return await super().receive()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(writer.put_object, container, "o", PLAIN, Body(b"seen"))
            while await read(other, container) != b"seen":
                await trio.sleep(0.01)
            await other.put_object(container, "o", PLAIN, BytesBody(b"newer"))
        assert await read(other, container) == b"newer"

    run(seed, 2, work)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_node_whose_clock_is_ahead_writes_nothing(seed: int) -> None:
    """Its own device takes it; the others do not, and nobody meets it when its time has come."""

    async def work(cluster: DistantCluster, container: ContainerRecord) -> None:
        late, well = cluster.stores
        await well.put_object(container, "o", PLAIN, BytesBody(b"old"))
        cluster.clocks[0].offset_ns = 3600 * 10**9
        cluster.memory.devices[0].writer._clock = cluster.clocks[0]
        for name in ("o", "new"):
            with pytest.raises((OutcomeUnknownError, UnavailableError)):
                await late.put_object(container, name, PLAIN, BytesBody(b"from the future"))
        await well.put_object(container, "o", PLAIN, BytesBody(b"newer"))
        for clock in (cluster.clocks[1], cluster.memory.world.clock):
            assert isinstance(clock, SimulatedClock)
            clock.offset_ns = 3700 * 10**9
        assert await read(well, container, "o") == b"newer"
        assert await read(well, container, "new") is None

    run(seed, 2, work)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_version_that_comes_late_is_listed(seed: int) -> None:
    """Also where its name was listed without it, while nobody reached the only one that had it."""

    async def work(cluster: DistantCluster, container: ContainerRecord) -> None:
        lister, reader = cluster.stores
        late = await lister.put_object(
            container, "o", PLAIN, BytesBody(b"late"), versioned=Versioning.ENABLED
        )
        name_hash = cluster.memory.hasher("a", "c", "o")
        lost = WithdrawObject(container.policy, name_hash, late.write_id, late.changed)
        for number in (1, 2):
            assert await cluster.memory.devices[number].replica.commit([lost], 1.0) == [ACCEPTED]
        cluster.network.cut = {(0, 0)}
        await lister.relist(container, "o", [late.created], late.changed)
        assert await lister.list_versions(container, VersionQuery()) == []
        cluster.network.cut = {(1, 1)}
        assert await read(reader, container) == b"late"
        listed = await reader.list_versions(container, VersionQuery())
        assert [one.version for one in listed] == [late.version_id]
        assert [one.name for one in await reader.list_objects(container, Query())] == ["o"]

    run(seed, 2, work)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_deleted_version_is_not_listed_for_one_that_is_not_yet(seed: int) -> None:
    """The writer of a newer version died before it was listed."""

    async def work(cluster: DistantCluster, container: ContainerRecord) -> None:
        memory, (dying, other) = cluster.memory, cluster.stores
        lists = memory.placement.container(memory.hasher("a", "c"))
        name = next(
            name
            for name in map(str, range(99))
            if memory.placement.object(0, memory.hasher("a", "c", name)) != lists
        )

        async def add(store: Store, payload: bytes) -> ObjectRecord:
            body = BytesBody(payload)
            return await store.put_object(
                container, name, PLAIN, body, versioned=Versioning.ENABLED
            )

        old = await add(other, b"old")
        cluster.network.groups_left = 1
        with pytest.raises(OutcomeUnknownError):
            await add(dying, b"new")
        cluster.network.groups_left = math.inf
        await other.delete_version(container, name, old.version_id)
        listed = await other.list_versions(container, VersionQuery())
        assert old.version_id not in {one.version for one in listed}
        assert await read(other, container, name) == b"new"

    run(seed, 2, work, devices=4, replicas=1)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_listing_goes_on_behind_a_version_that_most_do_not_have(seed: int) -> None:
    """Nothing is passed over that was written while that version was still being uploaded."""

    async def work(cluster: DistantCluster, container: ContainerRecord) -> None:
        memory, (store, other) = cluster.memory, cluster.stores

        class Body(BytesBody):
            async def receive(self) -> bytes:
                if not old:
                    old.append(await add(other, BytesBody(b"old")))
                return await super().receive()

        async def add(by: Store, body: BytesBody) -> ObjectRecord:
            return await by.put_object(container, "o", PLAIN, body, versioned=Versioning.ENABLED)

        old: list[ObjectRecord] = []
        new = await add(store, Body(b"new"))
        page = await store.list_versions(container, VersionQuery(limit=1))
        assert [one.version for one in page] == [new.version_id]
        owner = memory.hasher("a"), memory.hasher("a", "c")
        record = WithdrawObject(0, memory.hasher("a", "c", "o"), new.write_id, new.changed)
        listed = versions_id(container.id), version_row_name("o", new.created)
        row = WithdrawRow(*owner, *listed, new.changed)
        *others, last = memory.placement.container(owner[1])
        for number in (*others, last):
            lost = [record] if number == last else [record, row]
            outcomes = await memory.devices[number].replica.commit(lost, 1.0)
            assert outcomes == [ACCEPTED] * len(lost)
        page = await store.list_versions(container, VersionQuery(1, "o", new.version_id))
        assert [one.version for one in page] == [old[0].version_id]

    run(seed, 2, work)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_large_payload_is_brought_with_its_record(seed: int) -> None:
    """Who finishes a write for its reader leaves nothing to one device alone."""

    async def work(cluster: DistantCluster, container: ContainerRecord) -> None:
        writer, reader = cluster.stores
        payload = distinct_bytes(256_000)
        await writer.put_object(container, "o", PLAIN, BytesBody(b"old" * 1000))
        late = await writer.put_object(container, "o", PLAIN, BytesBody(payload))
        name_hash = cluster.memory.hasher("a", "c", "o")
        lost = WithdrawObject(container.policy, name_hash, late.write_id, late.changed)
        for number in (0, 2):
            assert await cluster.memory.devices[number].replica.commit([lost], 1.0) == [ACCEPTED]
        cluster.network.cut = {(1, 2)}
        found = await reader.object(container, "o")
        assert found is not None
        assert found.write_id == late.write_id
        cluster.network.cut = {(1, 1)}
        found = await reader.object(container, "o")
        assert found is not None
        async with reader.open(container, found) as opened:
            read = b"".join([bytes(piece) async for piece in opened.read(0, len(payload))])
        assert read == payload

    run(seed, 2, work)


@pytest.mark.parametrize("groups", range(6))
def test_no_row_outlives_the_only_record(groups: int) -> None:
    """A reader dies while it finishes a write, and the one device that had it is lost."""

    async def work(cluster: DistantCluster, container: ContainerRecord) -> None:
        first, second = cluster.stores
        memory, network = cluster.memory, cluster.network
        late = await first.put_object(container, "o", PLAIN, BytesBody(b"late"))
        hashes = memory.hasher("a"), memory.hasher("a", "c")
        lost: list[Mutation] = [
            WithdrawObject(0, memory.hasher("a", "c", "o"), late.write_id, late.changed),
            WithdrawRow(*hashes, container.id, "o", late.changed),
        ]
        for number in (0, 2):
            assert await memory.devices[number].replica.commit(lost, 1.0) == [ACCEPTED] * 2
        network.groups_left = groups
        with suppress(UnavailableError):
            await first.object(container, "o")
        network.groups_left = math.inf
        network.cut = {(1, 1)}
        found = await second.object(container, "o")
        listed = [one.name for one in await second.list_objects(container, Query())]
        assert listed == ["o"] * (found is not None)

    run(0, 2, work)
