"""A read by version ID restores its version from the trash."""

import pytest
import trio

from atoll.features import FixedFeatures
from storage.model.container import VERSIONING
from storage.model.errors import VersionMissingError
from storage.model.features import TRASH
from storage.model.mutation import TrashObject
from storage.model.object import NULL_VERSION
from storage.model.trash import inferred
from storage.proxy.engine import Versioning
from storage.replica import reads
from storage.replica.local import LocalReplica
from tests.storage.proxy import test_restores
from tests.storage.proxy.moving_env import ACCOUNT, CONTAINER
from tests.storage.proxy.test_restores import DATA, SMALL, each_policy

bucket, policy = test_restores.bucket, test_restores.policy


async def put_versions(bucket):
    await bucket.store.update_container(ACCOUNT, CONTAINER, {VERSIONING: "Enabled"})
    versions = [await bucket.put("o", data, Versioning.ENABLED) for data in (DATA, SMALL)]
    await trio.sleep(1)
    return versions


@each_policy
@pytest.mark.parametrize("trashed", ["old", "new", "both", "reaped"])
async def test_a_read_restores_its_version(autojump_clock, bucket, trashed):
    old, new = await put_versions(bucket)
    where, container = await bucket.where(), await bucket.container()
    if trashed == "reaped":
        await bucket.store.delete_version(container, "o", old.version_id, marked=inferred(None))
    for record in {"old": [old], "new": [new], "both": [old, new], "reaped": []}[trashed]:
        for replica in bucket.replicas:
            trash = TrashObject(where.policy, where.hash, record.write_id, record.changed)
            await replica.take([trash], 5)
    await trio.sleep(1)
    assert [await bucket.get("o", record.version_id) for record in (old, new)] == [DATA, SMALL]
    assert bucket.total()


async def test_a_deleted_version_stays_away(autojump_clock, bucket):
    old, new = await put_versions(bucket)
    await bucket.store.delete_version(await bucket.container(), "o", old.version_id)
    await bucket.trash()
    assert [await bucket.get("o", record.version_id) for record in (old, new)] == [None, SMALL]


@pytest.mark.parametrize("is_upgraded", [False, True])
async def test_a_missing_version_costs_no_further_request(
    autojump_clock, bucket, monkeypatch, is_upgraded
):
    async def logged(replica, what, *arguments):
        requests.append(what)
        return await read(replica, what, *arguments)

    old, new = await put_versions(bucket)
    await bucket.store.delete_version(await bucket.container(), "o", old.version_id)
    bucket.store.features = FixedFeatures(without=[] if is_upgraded else [TRASH])
    where, read, requests = await bucket.where(), LocalReplica.read, []
    monkeypatch.setattr(LocalReplica, "read", logged)
    costs = []
    for version in (new.version_id, old.version_id, bytes(len(new.version_id))):
        requests.clear()
        await bucket.store.records.registers.version(where, version)
        costs.append(list(requests))
    assert costs[0] == costs[1] == costs[2] != []
    assert is_upgraded or set(requests) == {reads.VERSION}, "0.4.0 knows no other"


async def test_a_repeated_deletion_of_the_null_version_unlists_no_other(autojump_clock, bucket):
    await bucket.put("o", b"null")
    await bucket.store.update_container(ACCOUNT, CONTAINER, {VERSIONING: "Enabled"})
    head = await bucket.put("o", DATA, Versioning.ENABLED)
    where, container = await bucket.where(), await bucket.container()
    await bucket.store.delete_version(container, "o", NULL_VERSION)
    await trio.sleep(1)
    for replica in bucket.replicas:
        await replica.take([TrashObject(where.policy, where.hash, head.write_id, head.changed)], 5)
    with pytest.raises(VersionMissingError):
        await bucket.store.delete_version(container, "o", NULL_VERSION)
    assert await bucket.names() == ["o"]


async def test_a_missing_version_does_not_review_the_others(autojump_clock, bucket, monkeypatch):
    """A policy move leaves every version in the trash."""

    async def logged(replica, what, *arguments):
        requests.append(what)
        return await read(replica, what, *arguments)

    await put_versions(bucket)
    await bucket.move("coded")
    container, read, requests = await bucket.container(), LocalReplica.read, []
    monkeypatch.setattr(LocalReplica, "read", logged)
    assert await bucket.store.object(container, "o", NULL_VERSION) is None
    assert reads.TRASH_OF_NAME in requests
    assert requests.count(reads.RECORDS) <= 3, "the read compares its three voters once"
