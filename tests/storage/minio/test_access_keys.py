"""Service accounts: editing and listing them, and what limited users can do with their own."""

import json

import pytest

from atoll.features import FixedFeatures
from storage.minio.app import MinioApp
from storage.model.features import LARGE_POLICIES
from storage.s3.iam.store import DirectoryStore
from storage.s3.settings import S3Settings
from tests.storage.minio.admin_steps import (
    READ,
    SECRET,
    add_key,
    add_user,
    admin,
    minio_api,
    read,
    rights,
)
from tests.storage.s3.grants.grant_harness import open_worker
from tests.storage.s3.iam.iam_harness import IamFault, advance, iam_of, policy, s3_of
from tests.storage.s3.s3_harness import Client

EDIT = "POST update-service-account?accessKey="
LIST = "GET list-access-keys-bulk?listType="
INHERIT = {"Version": "2012-10-17", "Statement": []}
ALL, READS, NOTHING = (200, 200), (200, 403), (403, 403)


@pytest.fixture
def is_on():
    return True


@pytest.fixture
async def root(monkeypatch, autojump_clock, is_on):
    async with minio_api(monkeypatch, S3Settings(minio_compatibility=is_on)) as api:
        yield api.clients["test:tester"]


@pytest.fixture
async def user(root):
    return await add_user(root, "app", "readwrite")


def next_year(client):
    return f"{client._s3.now().year + 2}-01-01T00:00:00Z"


async def own_session(client):
    result = await iam_of(client).call("AssumeRole", RoleArn="x" * 20, RoleSessionName="ci")
    return s3_of(client._s3, result["Credentials"])


async def listed(client, query):
    users = await read(client, LIST + query)
    return {
        name: [key["accessKey"] for key in keys.get("serviceAccounts", ())]
        for name, keys in users.items()
    }


async def test_a_user_manages_their_own_keys(user):
    key = await add_key(user, "job", name="nightly")
    assert await rights(key) == ALL
    assert await listed(user, "all") == {"app": ["job"]}
    for change, expected in [
        ({"newPolicy": READ}, READS),
        ({"newDescription": "keeps the policy"}, READS),
        ({"newStatus": "off"}, NOTHING),
        ({"newSecretKey": SECRET}, NOTHING),
        ({"newStatus": "on"}, READS),
        ({"newPolicy": INHERIT}, ALL),
        ({"newSecretKey": "another secret"}, NOTHING),
    ]:
        await admin(user, EDIT + "job", change, 204)
        assert await rights(key) == expected, change
    view = await read(user, "GET info-access-key?accessKey=job")
    assert (view["name"], view["description"]) == ("nightly", "keeps the policy")
    assert await rights(Client(user._s3, "job", "another secret")) == ALL
    await admin(user, "DELETE delete-service-account?accessKey=job", status=204)
    await admin(user, "PUT add-user?accessKey=app", {"secretKey": "a new password"})
    assert await rights(Client(user._s3, "app", "a new password")) == ALL


@pytest.mark.parametrize("is_on", [False])
async def test_without_compatibility_it_needs_a_policy(user):
    await admin(user, "PUT add-service-account", {"accessKey": "job"}, 403)
    with pytest.raises(IamFault, match="AccessDenied"):
        await iam_of(user).call("CreateAccessKey")


async def test_iams_own_actions_follow_the_same_rule(root):
    user = await add_user(root, "sixteen-letters-or-more", "readwrite")  # as SDKs demand of a key
    iam = iam_of(user)
    keys = [(await iam.call("CreateAccessKey"))["AccessKey"] for _ in range(3)]
    second = iam_of(Client(user._s3, keys[0]["AccessKeyId"], keys[0]["SecretAccessKey"]))
    await second.call("DeleteAccessKey", AccessKeyId=keys[1]["AccessKeyId"])
    assert len((await iam.call("ListAccessKeys"))["AccessKeyMetadata"]) == 3
    for action, parameters in [
        ("DeleteAccessKey", {"AccessKeyId": user.access_key}),
        ("CreateAccessKey", {"UserName": "tester"}),
        ("UpdateUser", {"UserName": user.access_key, "NewUserName": "boss"}),
    ]:
        with pytest.raises(IamFault, match="AccessDenied"):
            await second.call(action, **parameters)


@pytest.mark.parametrize("kind", ["narrow", "expiring", "session", "stranger", "denied"])
async def test_nobody_gains_rights(root, user, kind):
    await add_key(user, "full")
    caller = await add_key(user, "narrow", policy=READ)
    if kind == "expiring":
        caller = await add_key(user, "expiring", expiration=next_year(user))
    elif kind == "session":
        caller = await own_session(user)
    elif kind == "stranger":
        caller = await add_user(root, "stranger", "readwrite")
    elif kind == "denied":
        denial = policy("Deny", "admin:CreateServiceAccount").encode()
        await admin(root, "PUT add-canned-policy?name=no-keys", denial)
        caller = await add_user(root, "app", "no-keys")
    directories = DirectoryStore(root._s3.memory.store)
    before = (await directories.get("AUTH_test")).write_id, await directories.limits("narrow")
    for line, body in [
        ("PUT add-service-account", {"accessKey": "new", "targetUser": "app"}),
        ("PUT add-service-account", {"accessKey": "new", "targetUser": "tester"}),
        ("PUT add-user?accessKey=app", {"secretKey": "taken over"}),
        (EDIT + "narrow", {"newPolicy": INHERIT}),
        (EDIT + "full", {"newSecretKey": "taken over"}),
        ("DELETE delete-service-account?accessKey=full", None),
        ("GET info-service-account?accessKey=full", None),
        (LIST + "all&users=app", None),
    ]:
        await admin(caller, line, body, 403)
    after = (await directories.get("AUTH_test")).write_id, await directories.limits("narrow")
    assert after == before


@pytest.mark.parametrize(
    ("fields", "status"),
    [
        ({"NotAction": "s3:GetObject", "Resource": "arn:aws:s3:::*"}, 403),
        ({"Action": "*", "Resource": "arn:aws:s3:::*"}, 403),
        ({"Action": "*", "Resource": "arn:aws:s3:::photos/*"}, 200),
        ({"NotAction": "admin:*", "Resource": "*"}, 200),
    ],
)
async def test_a_denial_covers_keys_without_naming_them(root, fields, status):
    document = {"Version": "2012-10-17", "Statement": [{"Effect": "Deny", **fields}]}
    await admin(root, "PUT add-canned-policy?name=denial", document)
    user = await add_user(root, "app", "readwrite", "denial")
    await admin(user, "PUT add-service-account", {"accessKey": "job"}, status)


async def test_an_unfinished_upgrade_is_explained(root):
    root._s3.memory.store.features = FixedFeatures([LARGE_POLICIES])
    large = policy("Allow", "s3:*", [f"arn:aws:s3:::{number:063}" for number in range(300)])
    refusal = await admin(root, "PUT add-canned-policy?name=many", large.encode(), 503)
    assert b"atoll upgrade finish" in refusal


async def test_a_service_account_cannot_change_its_users_password(user):
    key = await add_key(user, "job")
    await admin(key, "PUT add-user?accessKey=app", {"secretKey": "taken over"}, 403)
    await admin(key, EDIT + "app", {"newSecretKey": "taken over"}, 404)


async def test_the_right_to_disable_keys_does_not_lift_their_limits(root, user):
    await add_key(user, "job", policy=READ)
    guard = await add_user(root, "guard")
    allowed = policy("Allow", ["iam:ListAccessKeys", "iam:UpdateAccessKey"])
    await iam_of(root).call(
        "PutUserPolicy", UserName="guard", PolicyName="p", PolicyDocument=allowed
    )
    await admin(guard, EDIT + "job", {"newStatus": "off"}, 204)
    for change in ({"newPolicy": INHERIT}, {"newSecretKey": "taken over"}):
        await admin(guard, EDIT + "job", change, 403)


async def test_a_session_does_not_outlast_the_rights_of_its_key(root, user):
    narrowed, deleted = [await own_session(await add_key(user, name)) for name in ("one", "two")]
    assert await rights(narrowed) == await rights(deleted) == ALL
    await admin(user, EDIT + "one", {"newPolicy": READ}, 204)
    await admin(user, "DELETE delete-service-account?accessKey=two", status=204)
    await add_key(await add_user(root, "stranger"), "two")  # with the same secret
    for session in (narrowed, deleted):
        assert (await session.request("PUT", "/photos/key")).code == "InvalidToken"


async def test_an_edit_spares_another_users_new_key_of_the_same_id(root, user, monkeypatch):
    await add_key(user, "job")
    await add_user(root, "other", "readwrite")
    change_limits = DirectoryStore.change_limits

    async def overtaken(*arguments):
        await admin(root, "DELETE delete-service-account?accessKey=job", status=204)
        await add_key(root, "job", targetUser="other", policy=READ)
        await change_limits(*arguments)

    monkeypatch.setattr(DirectoryStore, "change_limits", overtaken)
    await admin(user, EDIT + "job", {"newPolicy": INHERIT}, 403)
    assert (await DirectoryStore(root._s3.memory.store).limits("job")).policy


async def test_an_expiry_comes_and_goes_without_changing_the_policy(root):
    keys = [await add_key(root, "full"), await add_key(root, "narrow", policy=READ)]
    for key in keys:
        await admin(root, EDIT + key.access_key, {"newExpiration": next_year(root)}, 204)
    assert (await read(root, "GET info-service-account?accessKey=full"))["impliedPolicy"]
    advance(root._s3, 3 * 365 * 86_400)
    assert [await rights(key) for key in keys] == [NOTHING, NOTHING]
    for key in keys:
        await admin(root, EDIT + key.access_key, {"newExpiration": "1970-01-01T00:00:00Z"}, 204)
    assert [await rights(key) for key in keys] == [ALL, READS]


async def test_an_invalid_edit_changes_nothing(root):
    key = await add_key(root, "job", policy=READ)
    for change in [
        {"newPolicy": {"Statment": READ["Statement"]}},
        {"newPolicy": INHERIT, "newStatus": "maybe"},
        {"newPolicy": INHERIT, "newSecretKey": "short"},
        {"newName": "n" * 33},
        {"newExpiration": "1980-01-01T00:00:00Z"},
        {"newExpiration": "9999-12-31T23:59:59-05:00"},  # mc cannot list a key of the year 10000
    ]:
        await admin(root, EDIT + "job", change, 400)
    assert await rights(key) == READS


@pytest.mark.parametrize(("owner", "name"), [("app", "APP"), ("tester", "tester")])
async def test_a_key_that_resembles_its_users_name_is_listed_and_revoked(root, user, owner, name):
    key = await add_key({"app": user, "tester": root}[owner], name)
    assert await listed(root, "svcacc-only&all=true") == {owner: [name]}
    await admin(root, EDIT + name, {"newStatus": "off"}, 204)
    assert await rights(key) == NOTHING
    await admin(root, f"DELETE delete-service-account?accessKey={name}", status=204)


async def test_keys_are_listed_by_user(root, user):
    await add_key(user, "job")
    await add_key(root, "backup")
    with_keys = {"app": ["job"], "tester": ["backup"]}
    assert await listed(root, "svcacc-only&all=true") == with_keys
    assert await listed(root, "users-only&users=app&users=nobody") == {"app": []}
    assert await listed(root, "sts-only&all=true") == {}
    refusal = json.loads(await admin(user, LIST + "all&all=true", status=403))
    assert refusal["Message"] == "Access Denied."


@pytest.mark.parametrize(
    "change",
    [
        {"newStatus": "off"},
        {"newSecretKey": "another secret"},
        {"newPolicy": json.loads(policy("Allow", "s3:PutObject"))},
    ],
)
async def test_an_edit_ends_the_grants_of_native_reads(autojump_clock, monkeypatch, change):
    monkeypatch.setattr("tests.storage.s3.s3_harness._check", lambda *_, **__: None)
    monkeypatch.setattr("storage.minio.admin.encrypt", lambda *_: b"")
    async with open_worker() as worker:
        s3, root = worker.s3, worker.s3.clients["test:tester"]
        s3.minio, s3.plain = MinioApp(s3.app, s3.iam, s3.keys, None, "AUTH_test"), s3.app
        key = await add_key(root, "job")
        assert (await worker.read_often(key, count=8))[-1]
        await admin(root, EDIT + "job", change, 204)
        assert worker.table.find("job", "bucket", "a/x") is None
        assert (await key.request("GET", "/bucket/a/x")).status == 403
