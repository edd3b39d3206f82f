"""Which requests wait for leases: all that confirm a revocation, and no others."""

import math
from unittest.mock import patch

import pytest
import trio

from storage.fleet.container_mover import ContainerMover
from storage.fleet.move_orders import Order, give_order
from storage.minio.app import MinioApp
from storage.placement.epochs import Epochs
from storage.proxy.agreement import lease_notice
from storage.proxy.agreement.leases import GRANT_S, LEASE_S
from storage.s3.grants.rules import GrantRules
from storage.s3.iam import store as directory_store
from tests.storage.proxy.moving_env import spend_nothing
from tests.storage.s3.grants.grant_harness import open_worker, stalled_renewals
from tests.storage.s3.iam.iam_harness import IamFault, iam_of, make_user, policy

READ = policy("Allow", "s3:GetObject", "arn:aws:s3:::bucket/*")


@pytest.fixture
async def worker():
    async with open_worker() as opened:
        yield opened


@pytest.fixture
def admin(worker):
    return iam_of(worker.s3.clients["test:tester"])


async def cut_off(change):
    """Cancel a change after it was stored, when it begins to wait for leases."""

    async def cancel(_term_s):
        scope.cancel()
        await trio.lowlevel.checkpoint()

    with trio.CancelScope() as scope, patch.object(lease_notice, "run_out", cancel):
        await change()
    assert scope.cancelled_caught


@pytest.mark.parametrize("api", ["iam", "minio", "account"])
async def test_a_repeated_deletion_waits_although_nothing_is_left_to_delete(
    autojump_clock, worker, admin, api, monkeypatch
):
    s3, user = worker.s3, await make_user(admin, "ann", READ)
    assert (await worker.read_often(user, count=8))[-1]
    if api == "iam":
        key = {"UserName": "ann", "AccessKeyId": user.access_key}
        await cut_off(lambda: admin.call("DeleteAccessKey", **key))
        with pytest.raises(IamFault, match="NoSuchEntity"):
            await admin.call("DeleteAccessKey", **key)
    elif api == "minio":
        owner, path = s3.clients["test:tester"], "/minio/admin/v3/remove-user"
        monkeypatch.setattr("tests.storage.s3.s3_harness._check", lambda *_, **__: None)
        with patch.object(s3, "app", MinioApp(s3.app, s3.iam, s3.keys, None, "AUTH_test")):
            await cut_off(lambda: owner.request("DELETE", path, "accessKey=ann"))
            assert (await owner.request("DELETE", path, "accessKey=ann")).status == 404
    else:
        directories = directory_store.DirectoryStore(s3.memory.store)
        await cut_off(lambda: directories.clear("AUTH_test"))
        await directories.clear("AUTH_test")
    assert worker.table.find(user.access_key, "bucket", "a/x") is None
    assert (await user.request("GET", "/bucket/a/x")).status == 403


async def test_on_one_node_a_change_of_a_bucket_does_not_wait_for_leases_on_keys(
    autojump_clock, worker, admin
):
    user = await make_user(admin, "ann", policy("Allow", "s3:*", "*"))
    tagging = {"TagSet": [{"Key": "a", "Value": "b"}]}
    started_s = trio.current_time()
    await user.call("CreateBucket", Bucket="another")
    await user.call("PutBucketTagging", Bucket="another", Tagging=tagging)
    await user.call("DeleteBucketPolicy", Bucket="another")
    await user.call("DeleteBucket", Bucket="another")
    assert trio.current_time() - started_s < LEASE_S / 2


async def test_only_a_change_of_a_bucket_waits_longer_than_a_lease(autojump_clock):
    async with open_worker(devices=3, replicas=3) as worker:
        store = worker.s3.memory.store
        await store.create_container("AUTH_test", "plain", {})
        for name, wait_s in (("plain", LEASE_S), ("bucket", GRANT_S)):
            started_s = trio.current_time()
            await store.update_container("AUTH_test", name, {"x-container-meta-a": "b"})
            assert trio.current_time() - started_s == pytest.approx(wait_s, abs=LEASE_S / 2)


@pytest.mark.parametrize("replicas", [1, 3])
async def test_a_bucket_is_created_again_only_after_the_grants_of_the_deleted_one(
    autojump_clock, replicas
):
    async with open_worker(devices=replicas, replicas=replicas) as worker:
        store, owner = worker.s3.memory.store, worker.s3.clients["test:tester"]
        assert (await worker.read_often(owner, count=8))[-1]
        with stalled_renewals():
            for name in ("a/x", "b/x"):
                await owner.call("DeleteObject", Bucket="bucket", Key=name)
            with trio.move_on_after(0.01) as scope:
                await store.delete_container("AUTH_test", "bucket")
            assert scope.cancelled_caught
            assert await store.create_container("AUTH_test", "bucket", {})
        assert worker.table.find(owner.access_key, "bucket", "a/x") is None


async def test_a_move_to_another_storage_policy_waits_for_grants(autojump_clock):
    async with open_worker(policies=("old=1,default", "new=1")) as worker:
        memory, owner, grants = worker.s3.memory, worker.s3.clients["test:tester"], []

        async def fence(_):
            grants.append(worker.table.find(owner.access_key, "bucket", "a/x"))

        assert (await worker.read_often(owner))[-1]
        replicas = {number: device.replica for number, device in memory.devices.items()}
        with stalled_renewals():
            await give_order(memory.store, Order("AUTH_test", "bucket", 1))
            await ContainerMover(
                memory.store, memory.placement, replicas, Epochs(), fence, spend_nothing
            ).run_once()
        assert set(grants) == {None}


async def test_leases_keep_no_more_directories_than_the_cache(autojump_clock, worker, monkeypatch):
    monkeypatch.setattr(directory_store, "DIRECTORIES_KNOWN_MAX", 2)
    directories = directory_store.DirectoryStore(worker.s3.memory.store)
    accounts = [f"AUTH_{number}" for number in range(5)]
    for account in accounts:
        await directories.leased(account)
    assert 0 < sum(bool(directories._leases.expired(one, math.inf)) for one in accounts) <= 2


async def test_a_grant_for_other_objects_does_not_make_each_request_repeat_the_proof(
    autojump_clock, worker, admin, monkeypatch
):
    resources = ["arn:aws:s3:::bucket/a/*", "arn:aws:s3:::bucket/*/x"]
    user = await make_user(admin, "ann", policy("Allow", "s3:GetObject", resources))
    assert (await worker.read_often(user, count=8))[-1]
    decide, proofs = GrantRules.decide, []
    monkeypatch.setattr(GrantRules, "decide", lambda *args: proofs.append(args) or decide(*args))
    assert not any(await worker.read_often(user, "bucket", "b/x", count=30))
    assert 0 < len(proofs) <= 3
