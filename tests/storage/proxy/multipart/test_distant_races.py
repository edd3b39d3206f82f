"""The steps of one upload race on several nodes, whose messages are late or lost."""

from contextlib import suppress

import pytest
import trio

from storage.model.errors import StoreError, UnavailableError
from storage.model.listing import Query
from storage.model.reserved import parts_of
from storage.proxy.engine import BytesBody
from storage.proxy.hidden_containers import purge_bucket
from storage.proxy.multipart.errors import MultipartError
from storage.proxy.multipart.multipart import Multipart, MultipartSettings
from storage.proxy.multipart.uploads import Uploads, UploadState
from tests.storage.proxy.distant_cluster import run
from tests.storage.proxy.multipart.multipart_env import PART, Env

SETTINGS = MultipartSettings(part_size_bytes_min=1, completion_s_max=20)
PARTS = (b"one", b"two")


def nodes_of(cluster, bucket):
    """Return the uploads as a node beside the devices sees them, and as each distant node does."""
    return [
        Env(cluster.memory, Multipart(one.world, one.clock, one, SETTINGS), bucket, None)
        for one in (cluster.memory.store, *cluster.stores)
    ]


async def fill(env):
    upload = await env.begin("k")
    return upload, [await env.part(upload, number, data) for number, data in enumerate(PARTS, 1)]


async def unprepared(*_):
    """0.3.0 promises and reads in two steps."""


@pytest.mark.sample(seed=list(range(8)))
@pytest.mark.parametrize("seed", range(120))
def test_an_upload_is_completed_whole_or_not_at_all(seed):
    async def work(cluster, bucket):
        near, first, second, third = nodes_of(cluster, bucket)
        cluster.stores[1].prepare_amendment = unprepared
        upload, parts = await fill(near)
        known, network, results = (
            await near.multipart.find(bucket, "k", upload.id),
            cluster.network,
            {},
        )

        async def delete_bucket():
            await cluster.stores[2].delete_container("a", "c")
            await purge_bucket(cluster.stores[2], bucket)

        async def attempt(name, act):
            await trio.sleep(network.random.random() * 0.08)
            with suppress(StoreError, MultipartError):
                results[name] = await act()

        acts = {
            "older": lambda: second.complete(upload, parts),
            "abort": lambda: third.multipart.abort(bucket, "k", upload.id),
            "part": lambda: third.part(upload, 1, PARTS[0]),
            "same part": lambda: second.part(upload, 1, PARTS[0]),
            "reaper": lambda: third.multipart.reclaim_parts("a", "c", "k", upload.id),
            "bucket": delete_bucket,
        }
        network.loss = 0.02 * (seed % 2)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(attempt, "newer", lambda: first.complete(upload, parts, known=known))
            for name, act in acts.items():
                if network.random.random() < (0.3 if name in ("abort", "bucket") else 0.7):
                    nursery.start_soon(attempt, name, act)
        completions = {results[name] for name in ("older", "newer") if name in results}
        assert len(completions) + bool({"abort", "bucket"} & results.keys()) <= 1
        if await near.store.container("a", "c") is not None:
            await near.multipart.reclaim_parts("a", "c", "k", upload.id)
            data = await near.get("k")
            assert data == b"onetwo" or (data is None and not completions)
            assert data is None or "abort" not in results

    run(seed, 3, work)


@pytest.mark.sample(groups=[1, 4, 8, 10, 13])
@pytest.mark.parametrize("groups", range(16))
def test_a_completion_that_dies_after_any_message_can_be_repeated(groups):
    async def work(cluster, bucket):
        near, far = nodes_of(cluster, bucket)
        upload, parts = await fill(near)
        cluster.network.groups_left = groups
        with suppress(StoreError):
            await far.complete(upload, parts)
        earlier = await near.store.object(bucket, "k")
        await near.multipart.reclaim_parts("a", "c", "k", upload.id)
        completion = await near.complete(upload, parts)
        assert earlier is None or earlier.write_id == completion.write_id
        assert await near.get("k") == b"onetwo"

    run(groups, 1, work)


def test_a_part_that_is_replaced_just_before_the_claim_is_not_used():
    async def work(cluster, bucket):
        near, far = nodes_of(cluster, bucket)
        upload, parts = await fill(near)
        store = cluster.stores[0]

        async def amend_late(*arguments, **options):
            del store.amend_object
            await trio.sleep(1)
            await near.part(upload, 1, PARTS[0])
            return await store.amend_object(*arguments, **options)

        store.amend_object = amend_late
        await far.complete(upload, parts)
        assert await near.get("k") == b"onetwo"

    run(0, 1, work)


@pytest.mark.parametrize("is_prepared_first", [False, True])
def test_a_replica_that_missed_an_abort_does_not_revive_the_upload(is_prepared_first):
    async def work(cluster, bucket):
        near, aborting, _ = nodes_of(cluster, bucket)
        upload, uploads = await near.begin("k"), Uploads(cluster.stores[1])
        held = await uploads.find(bucket, "k", upload.id)
        prepared = await uploads.prepare(bucket, held) if is_prepared_first else None
        cluster.network.cut = {(0, 2)}
        await aborting.multipart.abort(bucket, "k", upload.id)
        prepared = prepared or await uploads.prepare(bucket, held)
        assert (prepared is not None) == is_prepared_first
        claimed = held._replace(state=UploadState.CLAIMED)
        assert await uploads.change(bucket, held, claimed, prepared) is None
        assert await near.multipart.look(bucket, "k", upload.id) is None

    run(0, 2, work)


@pytest.mark.parametrize("is_amended_late", [False, True])
def test_an_amended_attempt_is_not_deleted_under_a_completion(is_amended_late):
    async def work(cluster, bucket):
        near, far = nodes_of(cluster, bucket)
        upload, parts = await fill(near)
        store, hidden = cluster.stores[0], await near.store.container("a", parts_of(bucket))
        first = (await near.store.list_objects(hidden, Query()))[0].name

        async def put_and_amend(*arguments, **options):
            del store.put_object
            record = await store.put_object(*arguments, **options)
            if not is_amended_late:
                await store.amend_object(hidden, first, lambda _: PART)  # as a key rotation does
            return record

        async def delete_late(*arguments, **options):
            del store.delete_object
            await store.amend_object(hidden, first, lambda _: PART)
            await near.complete(upload, parts)
            return await store.delete_object(*arguments, **options)

        store.put_object, store.delete_object = put_and_amend, delete_late
        await far.part(upload, 1, PARTS[0])
        if not is_amended_late:  # both attempts remain
            listed = await near.multipart.list_parts(bucket, "k", upload.id)
            assert listed.parts[0][1].name != first
        await near.complete(upload, parts)
        assert await near.get("k") == b"onetwo"

    run(0, 1, work)


@pytest.mark.parametrize("fails", [False, True])
def test_a_streamed_part_is_stored_only_after_the_earlier_attempts_are_listed(fails):
    async def work(cluster, bucket):
        near, far = nodes_of(cluster, bucket)
        upload, store, seen = await near.begin("k"), cluster.stores[0], []

        async def count():
            seen.append(len((await near.multipart.list_parts(bucket, "k", upload.id)).parts))

        async def list_late(*_):
            await trio.sleep(5)
            await count()
            if fails:
                raise UnavailableError("no majority")
            return []

        store.list_objects, size = list_late, 2 * 2**20
        with suppress(UnavailableError):
            body = BytesBody(bytes(size))
            await far.multipart.upload_part(bucket, upload, 1, PART, body, size_bytes=size)
        await count()
        assert seen == [0, 0 if fails else 1]

    run(0, 1, work)
