"""A published bucket is shown, and can be made private, through both APIs."""

import json
from itertools import product

import pytest

from atoll.features import FixedFeatures
from storage.auth.static_users import StaticUsers
from storage.importer import s3_settings
from storage.model import features
from storage.s3.access.veto import Veto
from storage.s3.configuration import Configurations
from storage.swift.app import SwiftApp
from storage.swift.settings import SwiftSettings
from tests.storage.s3.bucket_steps import BUCKET, make_bucket, policy, set_policy
from tests.storage.s3.s3_harness import USERS
from tests.storage.swift.swift_harness import SECRET, Client

ARN = f"arn:aws:s3:::{BUCKET}"
READ = {"Action": "s3:GetObject", "Resource": f"{ARN}/*"}
LIST = {"Action": ["s3:GetBucketLocation", "s3:ListBucket"], "Resource": ARN}
FOLDER = {"Action": "s3:GetObject", "Resource": f"{ARN}/pub/*"}
KEEP = {"Sid": "Keep", "Effect": "Deny", "Action": "s3:DeleteObject", "Resource": f"{ARN}/*"}
OBJECTS, LISTINGS = {"s3 object", "swift object"}, {"s3 listing", "swift listing"}


class Bucket:
    """A bucket with the object "a", as its owner and as strangers see it in both APIs."""

    def __init__(self, s3, swift, stranger):
        self.s3, self.swift, self.stranger = s3, swift, stranger
        self.owner, self.store = s3.clients["test:tester"], s3.memory.store

    def call(self, operation, **parameters):
        return self.owner.call(operation, Bucket=BUCKET, **parameters)

    async def set_readers(self, acl):
        return (await self.swift("POST", BUCKET, x_container_read=acl)).status

    async def readers(self):
        return (await self.swift("HEAD", BUCKET)).get("x-container-read")

    async def statements(self):
        answer = await self.owner.request("GET", f"/{BUCKET}", "policy")
        return [] if answer.status == 404 else json.loads(answer.body)["Statement"]

    async def is_public(self):
        return (await self.call("GetBucketPolicyStatus"))["PolicyStatus"]["IsPublic"]

    async def served(self, key="a"):
        nobody = Client(self.swift.app)
        answers = {
            "s3 object": await self.s3.anonymous.request("GET", f"/{BUCKET}/{key}"),
            "s3 listing": await self.s3.anonymous.request("GET", f"/{BUCKET}"),
            "swift object": await nobody("GET", BUCKET, key),
            "swift listing": await nobody("GET", BUCKET),
        }
        return {name for name, answer in answers.items() if answer.status == 200}

    async def store_old_acl(self, acl):
        await self.store.update_container("AUTH_test", BUCKET, {"x-container-read": acl})

    async def store_old_policy(self, *statements):
        record = await self.store.container("AUTH_test", BUCKET)
        await Configurations(self.store).put(record, "policy", policy(*statements).encode())


@pytest.fixture
async def bucket(s3, tester):
    await make_bucket(tester, "a")
    memory, users = s3.memory, {user.name: user for user in USERS}
    known = StaticUsers(users, SECRET, memory.world.clock)
    veto = Veto(Configurations(memory.store))
    app = SwiftApp(memory.store, known, SwiftSettings(), memory.world, veto)
    names = ("test:tester", "other:admin")
    grants = [await known.authenticate(name, users[name].key) for name in names]
    return Bucket(s3, *(Client(app, grant.token) for grant in grants))


PUBLICATIONS = {
    "swift": (lambda b: b.set_readers(".r:*"), ".r:*", OBJECTS),
    "swift with listing": (
        lambda b: b.set_readers(".r:*,.rlistings"),
        ".r:*,.rlistings",
        OBJECTS | LISTINGS,
    ),
    "policy": (lambda b: set_policy(b.owner, READ), ".r:*", OBJECTS),
    "mc": (lambda b: set_policy(b.owner, LIST, READ), ".r:*,.rlistings", OBJECTS | LISTINGS),
    "old swift": (lambda b: b.store_old_acl(".r:*"), ".r:*", {"swift object"}),
    "old policy": (lambda b: b.store_old_policy(READ), ".r:*", {"s3 object"}),
    "most referrers": (lambda b: b.set_readers(".r:*,.r:-x"), ".r:*,.r:-x", {"swift object"}),
    "one referrer": (lambda b: b.set_readers(".r:.example.org"), ".r:.example.org", set()),
}
REVOCATIONS = {"s3": lambda b: b.call("DeleteBucketPolicy"), "swift": lambda b: b.set_readers("")}


@pytest.mark.parametrize(("way", "revocation"), list(product(PUBLICATIONS, REVOCATIONS)))
async def test_both_apis_show_and_revoke(bucket, way, revocation):
    publish, readers, served = PUBLICATIONS[way]
    await publish(bucket)
    assert await bucket.readers() == readers
    assert await bucket.statements()
    assert await bucket.is_public()
    assert await bucket.served() == served
    await REVOCATIONS[revocation](bucket)
    assert await bucket.served() == set()
    assert (await bucket.readers(), await bucket.statements()) == (None, [])
    assert not await bucket.is_public()


@pytest.mark.parametrize("way", PUBLICATIONS)
async def test_writing_back_what_is_shown_grants_no_other_action(bucket, way):
    publish, readers, served = PUBLICATIONS[way]
    await publish(bucket)
    assert await bucket.set_readers(f"{readers},bob") == 204
    document = {"Version": "2012-10-17", "Statement": await bucket.statements()}
    await bucket.call("PutBucketPolicy", Policy=json.dumps(document))
    assert set((await bucket.readers()).split(",")) >= {*readers.split(","), "bob"}
    now = await bucket.served()
    assert now >= served
    assert {name.split()[1] for name in now} == {name.split()[1] for name in served}


@pytest.mark.parametrize("others", [(), (KEEP,)])
async def test_a_referrer_statement_that_mc_writes_back_opens_no_s3_address(bucket, others):
    await bucket.set_readers(".r:*,.r:-y,.r:-x")
    shown = await bucket.statements()
    await set_policy(bucket.owner, *others, {**shown[0], "Sid": ""})
    assert (await bucket.readers(), await bucket.served()) == (".r:*,.r:-y,.r:-x", {"swift object"})
    assert (await bucket.statements())[len(others) :] == shown


async def test_other_statements_and_readers_stay(bucket):
    upload = {"Action": ["s3:GetObject", "s3:PutObject"], "Resource": f"{ARN}/*"}
    friend = {**READ, "Principal": {"AWS": "other"}}
    await set_policy(bucket.owner, KEEP, friend, upload)
    assert await bucket.set_readers("bob") == 204
    rest = json.loads(policy(KEEP, friend, {**upload, "Action": ["s3:PutObject"]}))["Statement"]
    assert (await bucket.statements(), await bucket.served()) == (rest, set())
    assert (await bucket.swift("HEAD", BUCKET))["x-container-write"] == ".s3-public"
    assert (await bucket.swift("POST", BUCKET, x_container_write="")).status == 409
    await bucket.set_readers(".r:*,bob")
    assert (await bucket.statements())[:-1] == rest
    await set_policy(bucket.owner, KEEP)
    assert (await bucket.readers(), await bucket.served()) == ("bob", set())


@pytest.mark.parametrize(
    ("statement", "readers"),
    [
        (FOLDER, ".s3-public"),
        ({**READ, "Condition": {"Bool": {"aws:SecureTransport": "true"}}}, ".s3-public"),
        ({**READ, "Action": "s3:Get*"}, ".r:*"),
    ],
)
async def test_swift_does_not_pretend_to_revoke_a_custom_statement(bucket, statement, readers):
    await set_policy(bucket.owner, KEEP, statement)
    before = await bucket.statements()
    assert await bucket.readers() == readers
    for header in ({"x_container_read": ""}, {"x_remove_container_read": "x"}):
        answer = await bucket.swift("POST", BUCKET, x_container_meta_a="b", **header)
        assert (answer.status, b"policy" in answer.body) == (409, True)
    assert (await bucket.swift("HEAD", BUCKET)).get("x-container-meta-a") is None
    assert await bucket.set_readers(f"{readers},bob") == 204
    assert await bucket.statements() == before
    await bucket.call("DeleteBucketPolicy")
    assert await bucket.readers() == "bob"


async def test_only_the_owner_sees_and_revokes(bucket):
    await set_policy(bucket.owner, LIST, READ)
    rights = json.dumps({"read-write": ["other:admin"]})
    await bucket.swift("POST", x_account_access_control=rights)
    assert (await bucket.stranger("POST", BUCKET, x_container_read="")).status == 204
    assert (await bucket.stranger("HEAD", BUCKET)).get("x-container-read") is None
    assert await bucket.served() == OBJECTS | LISTINGS


async def test_a_policy_grants_no_more_in_swift_than_in_s3(bucket):
    denial = {**READ, "Effect": "Deny", "Resource": f"{ARN}/a"}
    await set_policy(bucket.owner, LIST, READ, denial, {"Action": "s3:PutObject"})
    await bucket.s3.clients["other:admin"].call("PutObject", Bucket=BUCKET, Key="theirs")
    assert await bucket.set_readers(await bucket.readers()) == 204
    assert await bucket.served("a") == await bucket.served("theirs") == LISTINGS
    assert (await bucket.stranger("GET", BUCKET, query="versions")).status == 403
    assert (await bucket.stranger("PUT", BUCKET, "b")).status == 403


@pytest.mark.parametrize("setting", ["BlockPublicAcls", "BlockPublicPolicy"])
async def test_block_public_access_refuses_a_public_swift_acl(bucket, setting):
    await bucket.store_old_acl(".r:*")
    await bucket.call("PutPublicAccessBlock", PublicAccessBlockConfiguration={setting: True})
    assert await bucket.set_readers(".r:*,bob") == 204
    assert await bucket.set_readers(".r:*,.rlistings") == 403
    assert await bucket.served() == {"swift object"}
    assert await bucket.set_readers("bob") == 204
    assert await bucket.set_readers(".r:*") == 403
    assert await bucket.served() == set()


@pytest.mark.parametrize("setting", ["IgnorePublicAcls", "RestrictPublicBuckets"])
async def test_block_public_access_overrides_a_public_swift_acl(bucket, setting):
    await bucket.set_readers(".r:*,.rlistings")
    await bucket.call("PutPublicAccessBlock", PublicAccessBlockConfiguration={setting: True})
    assert await bucket.served() == set()
    assert (await bucket.stranger("GET", BUCKET, "a")).status == 403
    assert not await bucket.is_public()


async def test_one_api_serves_until_the_upgrade_is_finished(bucket, monkeypatch):
    monkeypatch.setattr(bucket.store, "features", FixedFeatures(frozenset([features.PUBLICATION])))
    await bucket.set_readers(".r:*")
    assert await bucket.served() == {"swift object"}
    await bucket.call("DeleteBucketPolicy")
    await set_policy(bucket.owner, READ)
    assert await bucket.served() == {"s3 object"}


async def test_a_revocation_never_suspends_a_policy_that_was_stored_meanwhile(bucket, monkeypatch):
    await set_policy(bucket.owner, READ)
    update, is_stored, policies = bucket.store.update_container, False, []

    async def update_late(*arguments, **options):
        nonlocal is_stored
        if not is_stored:
            is_stored = True
            await set_policy(bucket.owner, KEEP, READ)
        await update(*arguments, **options)
        policies.append(await bucket.statements())  # the node may stop after any step

    monkeypatch.setattr(bucket.store, "update_container", update_late)
    assert await bucket.set_readers("") == 204
    assert [] not in policies
    assert [statement["Sid"] for statement in await bucket.statements()] == ["Keep"]


async def test_a_policy_neither_shows_nor_revokes_the_bucket_acl(bucket):
    await bucket.call("PutBucketAcl", ACL="public-read")
    assert (await bucket.readers(), await bucket.statements()) == (".rlistings", [])
    await set_policy(bucket.owner, KEEP)
    await bucket.call("DeleteBucketPolicy")
    assert await bucket.served() == {"s3 listing"}
    assert await bucket.set_readers("") == 204
    assert (await bucket.served(), await bucket.is_public()) == (set(), False)


@pytest.mark.parametrize("others", [{}, {"BlockPublicPolicy": True}])
async def test_writing_back_a_policy_does_not_revive_a_blocked_swift_acl(bucket, others):
    await bucket.set_readers(".r:*,.rlistings")
    block = {"IgnorePublicAcls": True, **others}
    await bucket.call("PutPublicAccessBlock", PublicAccessBlockConfiguration=block)
    await set_policy(bucket.owner, *await bucket.statements(), KEEP)
    assert await bucket.served() == set()


async def test_swift_shows_that_a_public_grant_has_exceptions(bucket):
    await set_policy(bucket.owner, READ, {**FOLDER, "Effect": "Deny"})
    assert await bucket.readers() == ".r:*,.s3-public"
    assert await bucket.set_readers("") == 204
    assert await bucket.readers() is None
    await set_policy(bucket.owner, READ)
    block = {"RestrictPublicBuckets": True}
    await bucket.call("PutPublicAccessBlock", PublicAccessBlockConfiguration=block)
    assert await bucket.readers() == ".r:*,.s3-public"


async def test_a_swift_acl_is_obeyed_beside_a_public_policy(bucket):
    await set_policy(bucket.owner, READ)
    await bucket.set_readers(".r:*,.r:-example.org")
    nobody = Client(bucket.swift.app)
    assert (await nobody("GET", BUCKET, "a", referer="http://example.org/")).status == 401
    assert await bucket.served() == OBJECTS


async def test_a_swift_listing_is_served_beside_a_policy_during_the_upgrade(bucket, monkeypatch):
    monkeypatch.setattr(bucket.store, "features", FixedFeatures(frozenset([features.PUBLICATION])))
    await set_policy(bucket.owner, LIST, READ)
    await bucket.set_readers(".r:*,.rlistings")
    assert await bucket.served() == OBJECTS | LISTINGS


@pytest.mark.parametrize("kept", [[], [KEEP]])
async def test_an_import_does_not_turn_referrers_into_a_policy(bucket, kept):
    if kept:
        await set_policy(bucket.owner, *kept)
    await bucket.set_readers(".r:*,.r:-x,.rlistings")
    shown = await bucket.statements()
    translation = s3_settings._Translation(BUCKET, None)
    translation.steps()["policy"]("policy", json.dumps({"Statement": shown}).encode())
    values, omissions = translation.settings.values, translation.settings.omissions
    assert [json.loads(one)["Statement"] for one in values.values()] == [shown[:1]] * len(kept)
    assert omissions == ["the referrers of the Swift ACL, which S3 does not serve"]


@pytest.mark.parametrize("effect", ["Allow", "Deny"])
async def test_an_import_keeps_a_referrer_statement_that_was_edited(bucket, effect):
    await bucket.set_readers(".r:*,.r:-x")
    (shown,) = await bucket.statements()
    condition = {"StringLike": {"aws:Referer": ["*://y/*"]}}
    await set_policy(bucket.owner, {**shown, "Effect": effect, "Condition": condition})
    document = json.dumps({"Statement": await bucket.statements()}).encode()
    translation = s3_settings._Translation(BUCKET, None)
    translation.steps()["policy"]("policy", document)
    assert (len(translation.settings.values), translation.settings.omissions) == (1, [])
