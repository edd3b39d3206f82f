"""A busy writer skips policies and lookups, and yet each acknowledged change applies at once."""

import json
from unittest.mock import AsyncMock, patch

import pytest
import trio

from storage.model.quotas import ACCOUNT_BYTES
from storage.proxy.agreement.busy_leases import READS_MIN
from storage.proxy.agreement.leases import LEASE_S
from storage.s3.access import gate
from storage.s3.configuration import Configurations
from tests.storage.s3.grants.grant_harness import open_worker
from tests.storage.s3.iam.iam_harness import iam_of, make_user, policy

WRITE = policy("Allow", "s3:PutObject", "arn:aws:s3:::bucket/a/*")


@pytest.fixture
async def s3(autojump_clock):
    async with open_worker(devices=1, replicas=1) as worker:
        yield worker.s3


@pytest.fixture
def owner(s3):
    return s3.clients["test:tester"]


async def put(client, name, **options):
    return (await client.request("PUT", f"/bucket/{name}", body=name.encode(), **options)).status


async def write_often(client):
    assert {await put(client, f"a/{n}") for n in range(READS_MIN + 2)} == {200}


async def deny(owner, names, **more):
    statement = {"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", **more}
    statement["Resource"] = f"arn:aws:s3:::bucket/{names}"
    await owner.call(
        "PutBucketPolicy", Bucket="bucket", Policy=json.dumps({"Statement": [statement]})
    )


async def test_a_grant_covers_one_action_below_one_prefix(owner):
    user = await make_user(iam_of(owner), "ann", WRITE)
    with patch.object(gate, "is_allowed", wraps=gate.is_allowed) as decide:
        await write_often(user)
    assert decide.call_count <= 2
    assert [await put(user, name) for name in ("a", "ab", "b/a/")] == [403] * 3
    assert (await user.request("DELETE", "/bucket/a/1")).status == 403


async def test_no_grant_covers_what_a_policy_may_deny(owner):
    user = await make_user(iam_of(owner), "ann", WRITE)
    for names in ("a/secret*", "*.key"):
        await deny(owner, names)
        await write_often(user)
        assert await put(user, "a/secret.key") == 403
    await deny(owner, "*", Condition={"StringEquals": {"s3:x-amz-storage-class": "GLACIER"}})
    await write_often(user)
    assert await put(user, "a/1", headers={"x-amz-storage-class": "GLACIER"}) == 403


@pytest.mark.parametrize("change", ["bucket policy", "user policy", "quota", "account"])
async def test_a_change_applies_to_the_next_write(s3, owner, change):
    store, admin = s3.memory.store, iam_of(owner)
    user = await make_user(admin, "ann", WRITE)
    await write_often(user)
    if change == "bucket policy":
        await deny(owner, "*")
    elif change == "user policy":
        denial = policy("Deny", "s3:*", "*")
        await admin.call("PutUserPolicy", UserName="ann", PolicyName="no", PolicyDocument=denial)
    elif change == "quota":
        await store.update_account("AUTH_test", {ACCOUNT_BYTES: "1"})
    else:
        await store.delete_account("AUTH_test")
    assert await put(user, "a/next") == (404 if change == "account" else 403)


async def test_only_a_busy_bucket_makes_its_changes_wait(s3, owner):
    async def waits():
        began_s = trio.current_time()
        await s3.memory.store.update_container("AUTH_test", "bucket", {"x-container-meta-a": "b"})
        return trio.current_time() - began_s > LEASE_S

    assert not await waits()
    await write_often(owner)
    assert await waits()
    await trio.sleep(1)
    assert await put(owner, "a/1") == 200
    assert not await waits()


async def test_nothing_is_granted_while_the_buckets_policy_is_missing(s3, owner):
    user = await make_user(iam_of(owner), "ann", WRITE)
    await deny(owner, "*")
    with patch.object(Configurations, "get", AsyncMock(return_value=None)):
        await write_often(user)
    assert await put(user, "a/next") == 403
