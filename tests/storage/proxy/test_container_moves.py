"""A container gets another storage policy: whatever was in it is there, and nothing is left."""

from __future__ import annotations

import pytest

from storage.fleet.move_orders import Order, find_order, give_order
from storage.model.container import Move, Stage
from storage.model.errors import (
    ContainerMovingError,
    LockedError,
    ObjectMissingError,
    PreconditionFailedError,
)
from storage.model.lock import MODE, UNTIL
from storage.model.object import NULL_VERSION, ObjectRecord
from storage.model.reserved import parts_of
from storage.model.version_rows import VersionQuery
from storage.proxy.engine import Attributes, Versioning
from storage.proxy.multipart.completion import CompletedPart
from storage.proxy.multipart.multipart import Multipart, MultipartSettings
from storage.salvage.repairs import match_listings
from tests.storage.memory_store import BytesBody, memory_store
from tests.storage.proxy.moving_env import ACCOUNT, BIG, CONTAINER, PLAIN, Moving, moving

KEPT = (
    "write_id",
    "created",
    "changed",
    "etag",
    "metadata",
    "content_type",
    "payload_digest",
    "is_null",
)


def kept(record: ObjectRecord | None) -> list[object]:
    return [getattr(record, field) for field in KEPT]


@pytest.mark.parametrize(
    ("before", "after"),
    [("three", "coded"), ("coded", "three"), ("three", "two"), ("two", "one"), ("one", "coded")],
)
async def test_objects_are_the_same_afterwards(before: str, after: str) -> None:
    async with moving(policy=before) as env:
        records = {
            name: await env.put(name, data) for name, data in (("small", b"s"), ("big", BIG))
        }
        await env.put("gone", b"x")
        await env.store.delete_object(await env.container(), "gone")
        counters = await env.store.counters(await env.container())
        await env.move(after)
        container = await env.container()
        for name, record in records.items():
            assert kept(await env.store.object(container, name)) == kept(record)
        assert [await env.get(name) for name in ("small", "big", "gone")] == [b"s", BIG, None]
        assert await env.names() == ["big", "small"]
        assert await env.store.counters(container) == counters
        assert env.left_in(before) == []
        assert env.unnamed() == set()


@pytest.mark.parametrize(("before", "after"), [("three", "coded"), ("coded", "three")])
async def test_a_record_can_be_opened_at_every_stage(before: str, after: str) -> None:
    async with moving(policy=before) as env:
        await env.put("old", BIG)

        async def open_both(_: Stage) -> None:
            await env.put("new", BIG)
            container = await env.container()
            for name in ("old", "new"):
                record = await env.store.object(container, name)
                async with env.store.open(container, record) as payload:
                    chunks = [bytes(chunk) async for chunk in payload.read(0, len(BIG))]
                assert b"".join(chunks) == BIG

        env.at = open_both
        await env.move(after)


async def test_there_and_back_again() -> None:
    async with moving() as env:
        await env.put("o", BIG)
        for policy in ("coded", "three", "coded"):
            await env.move(policy)
            assert await env.get("o") == BIG
        await env.put("o", b"new")
        assert env.left_in("three") == []
        assert await env.get("o") == b"new"


async def test_versions_and_markers_come_along() -> None:
    async with moving() as env:
        ids = [(await env.put("o", b"null")).version_id]
        ids += [(await env.put("o", one, Versioning.ENABLED)).version_id for one in (b"1", BIG)]
        await env.store.delete_object(await env.container(), "o", versioned=Versioning.ENABLED)
        await env.store.delete_version(await env.container(), "o", ids[1])
        before = await env.store.list_versions(await env.container(), VersionQuery())
        await env.move("coded")
        container = await env.container()
        assert await env.store.list_versions(container, VersionQuery()) == before
        assert ids[0] == NULL_VERSION
        assert [await env.get("o", one) for one in ids] == [b"null", None, BIG]
        assert await env.get("o") is None
        marker = await env.store.current_version(container, "o")
        assert marker is not None
        await env.store.delete_version(container, "o", marker.version_id)
        assert await env.get("o") == BIG


async def test_uploads_and_multipart_objects_come_along() -> None:
    async with moving() as env:
        memory = env.memory
        settings = MultipartSettings(part_size_bytes_min=1)
        multipart = Multipart(memory.world, memory.clock, memory.store, settings)
        uploads = []
        for key in ("before", "after"):
            bucket = await env.container()
            upload = await multipart.create(bucket, key, PLAIN, plan=None, initiator="me")
            parts = []
            for number in (1, 2):
                body = BytesBody(BIG)
                record = await multipart.upload_part(bucket, upload, number, PLAIN, body)
                parts.append(CompletedPart(number, record.etag))
            uploads.append((upload, parts))
        (first, parts), (second, others) = uploads
        await multipart.complete(await env.container(), first.key, first.id, parts)
        await env.move("coded")
        assert await env.get("before") == BIG + BIG
        await multipart.complete(await env.container(), second.key, second.id, others)
        assert await env.get("after") == BIG + BIG
        hidden = await env.store.container(ACCOUNT, parts_of(bucket))
        assert hidden is not None
        assert hidden.policy == (await env.container()).policy


async def test_a_lock_holds_before_during_and_after() -> None:
    async with moving() as env:
        locked = Attributes("", {}, {MODE: "COMPLIANCE", UNTIL: "4000000000"})
        container = await env.container()
        record = await env.store.put_object(
            container, "o", locked, BytesBody(BIG), versioned=Versioning.ENABLED
        )

        async def try_to_delete(_: object = None) -> None:
            with pytest.raises(LockedError):
                await env.store.delete_version(await env.container(), "o", record.version_id)

        env.at = try_to_delete
        await env.move("coded")
        await try_to_delete()
        assert await env.get("o", record.version_id) == BIG


@pytest.mark.slow
@pytest.mark.parametrize("is_exact", [True, False])
async def test_clients_go_on_at_every_stage(is_exact: bool) -> None:
    """What they write, replace, change and delete meanwhile is so, then and afterwards."""
    async with moving() as env:
        model: dict[str, bytes] = {}

        async def put(name: str, data: bytes) -> None:
            await env.put(name, data)
            model[name] = data

        async def check() -> None:
            assert await env.names() == sorted(model)
            for name, data in model.items():
                assert await env.get(name) == data
            counters = await env.store.counters(await env.container())
            assert counters.size_bytes == sum(map(len, model.values()))
            assert env.faults(model) == []

        def must_be_new(current: ObjectRecord | None, /) -> None:
            if current is not None:
                raise PreconditionFailedError("it is there")

        async def go_on(stage: Stage) -> None:
            await check()
            await put(f"new-{stage}", BIG)
            await put(f"replaced-{stage}", stage.encode())
            await put("always", stage.encode() * 1000)
            await env.put(f"claimed-{stage}", b"mine", condition=must_be_new)
            model[f"claimed-{stage}"] = b"mine"
            for name in (f"claimed-{stage}", "always"):
                with pytest.raises(PreconditionFailedError):
                    await env.put(name, b"theirs", condition=must_be_new)
            container = await env.container()
            await env.store.delete_object(container, f"deleted-{stage}", is_exact=is_exact)
            del model[f"deleted-{stage}"]
            with pytest.raises(ObjectMissingError):
                await env.store.delete_object(container, f"deleted-{stage}", is_exact=is_exact)
            blue = Attributes("text/blue", {"color": "blue"}, {})
            await env.store.amend_object(container, f"kept-{stage}", lambda _: blue)
            await check()

        for stage in Stage:
            for name in ("replaced", "deleted", "kept"):
                await put(f"{name}-{stage}", BIG)
        await put("always", b"x")
        stages: list[Stage] = []

        async def at(stage: Stage) -> None:
            stages.append(stage)
            await go_on(stage)

        env.at = at
        await env.move("coded")
        assert stages == list(Stage)
        await check()
        for stage in Stage:
            found = await env.store.object(await env.container(), f"kept-{stage}")
            assert found is not None
            assert found.metadata == {"color": "blue"}
        assert env.left_in("three") == []


async def test_whoever_read_a_record_before_its_name_went_on_has_the_payload() -> None:
    async with moving() as env:
        await env.put("o", BIG)
        found = None

        async def at(stage: Stage) -> None:
            nonlocal found
            container = await env.container()
            if stage is Stage.NOW:
                found = await env.store.object(container, "o")
                await env.store.migration.carry(container, "o")
                assert found is not None
                async with env.store.open(container, found) as payload:
                    assert b"".join([bytes(x) async for x in payload.read(0, len(BIG))]) == BIG
                assert await env.get("o") == BIG

        env.at = at
        await env.move("coded")
        assert found is not None


async def test_a_container_on_its_way_cannot_be_deleted() -> None:
    async with moving() as env:

        async def at(_: Stage) -> None:
            with pytest.raises(ContainerMovingError):
                await env.store.delete_container(ACCOUNT, CONTAINER)

        env.at = at
        await env.move("two")
        await env.store.delete_container(ACCOUNT, CONTAINER)


async def test_an_order_that_is_not_carried_out_stands() -> None:
    async with moving() as env:
        await env.order("two")
        coded = env.store.policies.find("coded")
        assert coded is not None
        earlier = await give_order(env.store, Order(ACCOUNT, CONTAINER, coded.number))
        assert env.store.policies.name_of(earlier.policy) == "two"


async def test_a_device_that_is_away_holds_up_the_end_and_nothing_else() -> None:
    async with moving() as env:
        for number in range(8):
            await env.put(f"o{number}", BIG)
        replica = env.memory.devices[0].replica
        replica.failed = "it is pulled"
        await env.order("coded")
        await env.mover().run_once()
        order = await find_order(env.store, ACCOUNT, CONTAINER)
        assert order is not None
        assert order.state == (
            "waits: device 0: is silent, and may hold old copies; drain it if it will not return"
        )
        assert env.store.policies.name_of((await env.container()).policy) == "coded"
        assert await env.get("o7") == BIG
        replica.failed = None
        await env.mover().run_once()
        assert await find_order(env.store, ACCOUNT, CONTAINER) is None
        assert env.left_in("three") == []


async def test_salvage_keeps_the_names_of_a_moved_container(autojump_clock) -> None:
    """Their rows still name the old policy."""
    async with memory_store(policies=("old=1,default", "new=1")) as memory:
        await memory.store.create_container(ACCOUNT, CONTAINER, {})
        env = Moving(memory)
        await env.put("plain", b"1")
        await env.put("versioned", b"2", Versioning.ENABLED)

        async def check(_=None) -> None:
            lost = []
            with memory.devices[0].index.snapshot() as snapshot:
                assert list(match_listings(snapshot, memory.hasher, lost.append)) == lost == []

        env.at = check
        await env.move("new")
        await check()


async def test_an_overwrite_during_a_move_is_readable_with_a_device_down(autojump_clock):
    async with memory_store(devices=3, replicas=3, policies=("old=3,default", "new=3")) as memory:
        await memory.store.create_container(ACCOUNT, CONTAINER, {})
        env = Moving(memory)
        await env.put("o", b"1")

        async def read(stage):
            if stage is Stage.NOW:
                container = await env.container()
                await env.store.migration.carry(container, "o", None)
                await env.put("o", b"22")
                memory.devices[0].replica.failed = "it is pulled"
                record = await env.store.object(container, "o")
                async with env.store.open(container, record) as payload:
                    assert [bytes(piece) async for piece in payload.read(0, 2)] == [b"22"]
                memory.devices[0].replica.failed = None

        env.at = read
        await env.move("new")


async def test_a_pass_is_repeated_if_a_device_is_added_meanwhile(monkeypatch):
    async with moving(policy="three") as env:
        await env.put("big", BIG)
        await env.order("coded")
        mover = env.mover()
        visit = mover._visit

        async def visit_then_add(*arguments):
            await visit(*arguments)
            mover._replicas[99] = mover._replicas[0]

        monkeypatch.setattr(mover, "_visit", visit_then_add)
        await mover.run_once()
        assert await find_order(env.store, ACCOUNT, CONTAINER) is not None
        await mover.run_once()
        assert await find_order(env.store, ACCOUNT, CONTAINER) is None
        assert await env.get("big") == BIG


async def moving_container(env: Moving):
    """Return the container at the stage in which the keeper moves its names to two copies."""
    for stage in (Stage.SOON, Stage.NOW):
        await env.store.containers.move(await env.container(), Move(stage, 2))
    return await env.container()


@pytest.mark.parametrize("versioned", [Versioning.ENABLED, Versioning.SUSPENDED])
@pytest.mark.parametrize("past", ["nothing", "a deleted object"])
async def test_a_delete_marker_of_a_new_name_survives_the_move(autojump_clock, versioned, past):
    async with moving() as env:
        if past != "nothing":
            await env.put("o", b"old")
            await env.store.delete_object(await env.container(), "o")
        container = await moving_container(env)
        # The keeper has passed this name, which had no records, or a tombstone about to expire.
        deletion = await env.store.delete_object(container, "o", versioned=versioned)
        await env.store.containers.move(container, Move(Stage.DONE, container.policy))
        current = await env.store.current_version(await env.container(), "o")
        assert current is not None
        assert current.write_id == deletion.marker.write_id


async def test_a_delete_marker_does_not_wait_for_older_versions_to_move(autojump_clock):
    async with moving() as env:
        await env.put("o", BIG, Versioning.ENABLED)
        container = await moving_container(env)
        await env.store.delete_object(container, "o", versioned=Versioning.ENABLED)
        assert env.left_in("two") == []
