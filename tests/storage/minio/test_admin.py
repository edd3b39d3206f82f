"""MinIO's admin API over a store in memory. tests/container/ runs the real `mc` against it."""

import json
from random import Random
from types import SimpleNamespace

import pytest

from storage.minio import encryption
from storage.minio.admin import AdminApp
from storage.minio.cluster import has_quorum
from storage.minio.errors import AdminError
from storage.s3.iam.store import DirectoryStore, KeyLimits
from tests.distinct import distinct_bytes
from tests.storage.minio.admin_steps import (
    READ,
    SECRET,
    add_key,
    add_user,
    admin,
    encrypt,
    minio_api,
    rights,
)
from tests.storage.s3.iam.iam_harness import advance, iam_of, policy
from tests.storage.s3.s3_harness import Client


@pytest.fixture
async def s3(monkeypatch):
    async with minio_api(monkeypatch) as api:
        yield api


@pytest.fixture
def root(s3):
    return s3.clients["test:tester"]


@pytest.mark.parametrize("name", ["app", "tester"])  # the second is also in the file of users
async def test_life_of_a_user(root, name):
    await admin(root, "PUT add-canned-policy?name=read", READ)
    user = await add_user(root, name, "read")
    key = await add_key(root, "second", targetUser=name)
    assert await rights(user) == await rights(key) == (200, 403)
    assert list(
        json.loads(encryption.decrypt(await admin(root, "GET list-users"), root.secret))
    ) == [name]
    await admin(root, f"PUT set-user-status?accessKey={name}&status=disabled")
    assert await rights(user) == await rights(key) == (403, 403)
    await admin(root, f"PUT set-user-status?accessKey={name}&status=enabled")
    await admin(root, f"PUT set-user-or-group-policy?policyName=writeonly&userOrGroup={name}")
    assert await rights(user) == (403, 200)
    await admin(root, "PUT update-group-members", {"group": "staff", "members": [name]})
    await admin(root, f"DELETE remove-user?accessKey={name}")
    assert await rights(user) == await rights(key) == (403, 403)
    assert (await iam_of(root).call("GetGroup", GroupName="staff"))["Users"] == []


async def test_a_policy_can_be_replaced_any_number_of_times(root):
    for number in range(7):
        document = policy("Allow", "s3:*", f"arn:aws:s3:::bucket{number}")
        await admin(root, "PUT add-canned-policy?name=own", document.encode("utf-16"))
    assert b"bucket6" in await admin(root, "GET info-canned-policy?name=own")
    await admin(root, "DELETE remove-canned-policy?name=own")
    await admin(root, "GET info-canned-policy?name=own", status=404)


async def test_a_service_account_keeps_its_limits(s3, root):
    expiration = s3.now(False).replace(year=s3.now().year + 4).isoformat()
    key = await add_key(root, "limited", policy=READ, expiration=expiration)
    assert await rights(key) == (200, 403)
    await admin(key, "PUT add-service-account", {"accessKey": "unlimited"}, 403)
    advance(s3, 5 * 365 * 86_400)
    assert await rights(key) == (403, 403)


async def test_refused_requests_change_nothing(s3, root):
    user, other = await add_user(root, "app", "readwrite"), s3.clients["other:admin"]
    await add_user(other, "theirs")
    before = await DirectoryStore(s3.memory.store).get("AUTH_test")
    secret, attach = {"secretKey": SECRET}, "POST idp/builtin/policy/attach"
    for client, line, body, status in [
        (s3.anonymous, "GET list-users", None, 403),
        (user, "GET list-users", None, 403),
        (user, "GET info", None, 403),
        (other, "GET info", None, 403),
        (other, "DELETE remove-user?accessKey=app", None, 404),
        (user, "PUT add-user?accessKey=new", secret, 403),
        (user, attach, {"user": "app", "policies": ["consoleAdmin"]}, 403),
        (root, "PUT add-user?accessKey=new", {"secretKey": "short"}, 400),
        (root, "PUT add-user?accessKey=new", {"secretKey": 12345678}, 400),
        (root, "PUT add-user?accessKey=new", b"[", 400),
        (root, "PUT add-user?accessKey=new", None, 400),
        (root, "PUT add-user?accessKey=APP", secret, 409),
        (root, "PUT add-user?accessKey=theirs", secret, 409),
        (root, f"PUT add-user?accessKey={other.access_key}", secret, 409),
        (root, "PUT add-service-account", {"accessKey": "app", "targetUser": "app"}, 409),
        (root, "PUT add-service-account", {"expiration": "soon"}, 400),
        (root, attach, {"user": "app", "policies": ["readonly", "missing"]}, 404),
        (root, "PUT add-canned-policy?name=bad", {"Statement": [1]}, 400),
        (root, "PUT add-canned-policy?name=bad", policy("Allow", "GetObject").encode(), 400),
        (root, "DELETE remove-canned-policy?name=readwrite", None, 409),
    ]:
        await admin(client, line, body, status)
    assert (await DirectoryStore(s3.memory.store).get("AUTH_test")).write_id == before.write_id


async def test_administrators_manage_users_unless_a_policy_denies_it(root):
    await add_user(await add_user(root, "deputy", "consoleAdmin"), "app")
    denial = {"Statement": [{"Effect": "Deny", "Action": ["admin:DeleteUser"]}]}
    await admin(root, "PUT add-canned-policy?name=careful", denial)
    deputy = await add_user(root, "deputy", "careful")
    await admin(deputy, "DELETE remove-user?accessKey=app", status=403)


async def test_another_account_can_reuse_the_id_of_a_deleted_key(s3, root):
    await rights(await add_user(root, "app"))
    await DirectoryStore(s3.memory.store).clear("AUTH_test")  # as another worker would
    user = await add_user(s3.clients["other:admin"], "app", "readwrite")
    assert (await user.call("ListBuckets"))["Buckets"] == []


async def test_other_calls_name_a_command_and_a_bucket_keeps_its_keys(root):
    assert b"atoll fsck" in await admin(root, "POST heal/photos", status=501)
    await root.call("CreateBucket", Bucket="minio")
    await admin(root, "PUT info", b"an object")
    assert await admin(root, "GET info") == b"an object"
    mc = {"user-agent": "MinIO (linux; amd64) madmin-go/3.0.70 mc/2025"}
    await admin(root, "PUT set-user-status?accessKey=nobody&status=disabled", None, 404, mc)


@pytest.mark.parametrize("size", [0, 16384, 16385])
def test_a_truncated_message_is_refused(size):
    message = encrypt(distinct_bytes(size), SECRET, Random(0))
    assert encryption.decrypt(message, SECRET) == distinct_bytes(size)
    with pytest.raises(AdminError):
        encryption.decrypt(message[:-17], SECRET)


def test_every_partition_needs_a_majority():
    coded, rings = {}, [[(0, 1, 2), (1, 2, 3)]]
    placement = SimpleNamespace(voters_of_all=lambda: rings, policies=[0], erasure=coded.get)
    assert has_quorum(placement, {1, 2}, writes=True)
    assert not has_quorum(placement, {0, 1}, writes=False)
    coded[0] = SimpleNamespace(data_count=2, acknowledged_min=3)
    assert has_quorum(placement, {1, 2}, writes=False)
    assert not has_quorum(placement, {1, 2}, writes=True)


async def test_the_loser_of_a_race_keeps_the_winners_limits(root, monkeypatch):
    claim = AdminApp._claim

    async def lose(*arguments):
        monkeypatch.setattr(AdminApp, "_claim", claim)
        await add_key(root, "job", policy=READ)
        await claim(*arguments)

    monkeypatch.setattr(AdminApp, "_claim", lose)
    await admin(root, "PUT add-service-account", {"accessKey": "job"}, 409)
    assert await rights(Client(root._s3, "job", SECRET)) == (200, 403)


async def test_an_interrupted_request_does_not_block_its_key(s3, root):
    for name in ("same", "different"):
        await DirectoryStore(s3.memory.store).add_key(name, "AUTH_test", KeyLimits())
    assert await rights(await add_key(root, "same")) == (200, 200)
    advance(s3, 301)
    assert await rights(await add_key(root, "different", policy=READ)) == (200, 403)
