"""Who gets grants, what renewing them costs, and that they end before a change is acknowledged."""

import json

import pytest
import trio

from atoll.fairness.shares import NO_TENANT
from atoll.features import FixedFeatures
from atoll.world import wall_s
from storage.auth.access_keys import AccessKeys
from storage.auth.chain import SeveralKeys
from storage.model.container import Move, Stage
from storage.model.errors import UnavailableError
from storage.model.features import GRANTS
from storage.proxy.agreement.leases import GRANT_S, LEASE_S
from storage.replica.page_cache import HITS_UNTIL_WARM
from storage.s3.cors import VARY
from storage.s3.grants import granter
from storage.s3.grants.rules import GrantRules
from storage.s3.iam.principals import session_of_key
from storage.s3.iam.tokens import SIGNER
from storage.s3.settings import S3Settings
from tests.storage.s3.grants.grant_harness import open_worker, stalled_renewals
from tests.storage.s3.iam.iam_harness import (
    SessionClient,
    advance,
    iam_of,
    make_user,
    policy,
    s3_of,
    trust,
)
from tests.storage.s3.s3_harness import USERS, Client

OBJECTS = "arn:aws:s3:::bucket/*"
READ = policy("Allow", "s3:GetObject", OBJECTS)
PUBLIC = policy("Allow", "s3:GetObject", OBJECTS, Principal="*")
DENY = policy("Deny", "s3:GetObject", OBJECTS, Principal="*")
BUCKET = {"Bucket": "bucket"}


@pytest.fixture
async def worker():
    async with open_worker() as opened:
        yield opened


@pytest.fixture
def owner(worker):
    return worker.s3.clients["test:tester"]


def stored_keys(s3):
    """Return the cluster's stored keys, which the API accepts from now on."""
    users = {user.name: user for user in USERS}
    keys = AccessKeys(s3.memory.store, users, bytes(32), s3.memory.world)
    s3.app.services.keys.other_keys = SeveralKeys([s3.keys, keys])
    return keys


async def role_session(admin, **more):
    await admin.call("CreateRole", RoleName="r", AssumeRolePolicyDocument=trust({"AWS": "*"}))
    await admin.call("PutRolePolicy", RoleName="r", PolicyName="p", PolicyDocument=READ)
    arn = (await admin.call("GetRole", RoleName="r"))["Role"]["Arn"]
    session = await admin.call("AssumeRole", RoleArn=arn, RoleSessionName="s1", **more)
    return s3_of(admin.s3, session["Credentials"])


async def prepare(change, s3):
    """Return a client that may read, and a function that takes this right away."""
    owner, store = s3.clients["test:tester"], s3.memory.store
    admin, ann = iam_of(owner), {"UserName": "ann"}
    if change == "stored key":
        keys = stored_keys(s3)
        key = await keys.create("test:tester")
        return Client(s3, key.access_key, key.secret), lambda: keys.delete(key.access_key)
    if change == "role":
        role = {"RoleName": "r", "PolicyName": "p"}
        return await role_session(admin), lambda: admin.call("DeleteRolePolicy", **role)
    if change == "group":
        user, group = await make_user(admin, "ann"), {"GroupName": "g"}
        await admin.call("CreateGroup", **group)
        await admin.call("PutGroupPolicy", **group, PolicyName="p", PolicyDocument=READ)
        await admin.call("AddUserToGroup", **group, **ann)
        return user, lambda: admin.call("RemoveUserFromGroup", **group, **ann)
    if change in ("bucket policy", "public access block"):
        await owner.call("PutBucketPolicy", **BUCKET, Policy=PUBLIC)
        block = {"PublicAccessBlockConfiguration": {"RestrictPublicBuckets": True}}
        if change == "bucket policy":
            return s3.anonymous, lambda: owner.call("DeleteBucketPolicy", **BUCKET)
        return s3.anonymous, lambda: owner.call("PutPublicAccessBlock", **BUCKET, **block)
    user = await make_user(admin, "ann", READ)
    key = {**ann, "AccessKeyId": user.access_key}

    async def delete_bucket():
        for name in ("a/x", "b/x"):
            await owner.call("DeleteObject", **BUCKET, Key=name)
        await store.delete_container("AUTH_test", "bucket")

    return user, {
        "deleted key": lambda: admin.call("DeleteAccessKey", **key),
        "inactive key": lambda: admin.call("UpdateAccessKey", **key, Status="Inactive"),
        "user policy": lambda: admin.call("DeleteUserPolicy", **ann, PolicyName="p0"),
        "denial": lambda: owner.call("PutBucketPolicy", **BUCKET, Policy=DENY),
        "account": lambda: s3.app.services.keys._directories.clear("AUTH_test"),
        "bucket": delete_bucket,
    }[change]


CHANGES = (
    *("stored key", "deleted key", "inactive key", "user policy", "group", "role", "account"),
    *("bucket policy", "public access block", "denial", "bucket"),
)


@pytest.mark.parametrize("replicas", [1, 3])
@pytest.mark.parametrize("change", CHANGES)
@pytest.mark.sample(replicas=[1])
async def test_a_change_is_acknowledged_only_after_its_grants_have_ended(
    autojump_clock, change, replicas
):
    async with open_worker(devices=replicas, replicas=replicas) as worker:
        client, revoke = await prepare(change, worker.s3)
        assert (await worker.read_often(client, count=8))[-1]
        with stalled_renewals():
            await revoke()
        assert worker.table.find(client.access_key, "bucket", "a/x") is None
        assert (await client.request("GET", "/bucket/a/x")).status in (403, 404)
        assert not any(await worker.read_often(client, count=6))


@pytest.mark.parametrize("change", ["stored key", "inactive key", "bucket policy"])
async def test_a_repeated_change_waits_although_the_first_one_was_cut_off(
    autojump_clock, worker, change
):
    client, revoke = await prepare(change, worker.s3)
    assert (await worker.read_often(client, count=8))[-1]
    with stalled_renewals():
        with trio.move_on_after(0.01) as scope:
            await revoke()
        assert scope.cancelled_caught
        await revoke()
    assert worker.table.find(client.access_key, "bucket", "a/x") is None


async def test_a_grant_counts_from_before_a_slow_read(autojump_clock, worker, owner, monkeypatch):
    read_basis = GrantRules.read_basis

    async def slowly(rules, client):
        basis = await read_basis(rules, client)
        await trio.sleep(GRANT_S)
        return basis

    monkeypatch.setattr(GrantRules, "read_basis", slowly)
    assert not any(await worker.read_often(owner))
    assert worker.table.installs


async def test_a_reload_ends_grants_even_while_they_are_renewed(
    autojump_clock, worker, owner, monkeypatch
):
    assert (await worker.read_often(owner))[-1]
    read_basis = GrantRules.read_basis

    async def reload_meanwhile(rules, client):
        basis = await read_basis(rules, client)
        worker.granter.reset(None)
        return basis

    monkeypatch.setattr(GrantRules, "read_basis", reload_meanwhile)
    await trio.sleep(granter.ROUND_S + 0.001)
    assert not worker.table.expiries


async def test_a_grant_ends_with_its_session(autojump_clock, worker, owner):
    session = await role_session(iam_of(owner), DurationSeconds=900)
    assert (await worker.read_often(session))[-1].token == session.token.encode()
    key = await worker.s3.app.services.sessions.open(session.access_key, session.token)
    clock = worker.s3.memory.world.clock
    advance(worker.s3, key.identity.expires_s - clock.wall_ns() / 1e9 - 0.28)
    assert await worker.read(session)
    await trio.sleep(0.281)
    assert worker.table.find(session.access_key, "bucket", "a/x") is None


@pytest.mark.parametrize("link", ["parent", "signer"])
async def test_a_grant_ends_with_the_key_that_began_its_session(
    autojump_clock, worker, owner, monkeypatch, link
):
    s3, sessions = worker.s3, worker.s3.app.services.sessions
    clock, key = s3.memory.world.clock, await sessions.find(owner.access_key)
    expires_s = int(wall_s(clock)) + 60
    key = key._replace(identity=key.identity._replace(expires_s=expires_s))
    if link == "parent":  # a key of an application credential
        key = key._replace(id="user-of-identity")
    session = session_of_key(key)._replace(expires_s=expires_s + 900, issued_s=expires_s - 60)
    tokens = sessions.tokens.current
    if link == "signer":
        signer = key.access_key, tokens.fingerprint(key.secret)
        session = session._replace(context={SIGNER: signer})

    async def find(access_key):
        return key if access_key == key.access_key and wall_s(clock) < expires_s else None

    monkeypatch.setattr(sessions.other_keys, "find", find)
    client = SessionClient(s3, *tokens.issue(session))
    assert (await worker.read_often(client))[-1]
    advance(s3, expires_s - wall_s(clock) - 0.28)  # between two rounds of renewals
    assert await worker.read(client)
    await trio.sleep(0.281)
    assert worker.table.find(client.access_key, "bucket", "a/x") is None


async def test_a_grant_uses_the_share_of_its_callers_account(autojump_clock, worker, owner):
    await owner.call("PutBucketPolicy", **BUCKET, Policy=PUBLIC)
    clients = owner, worker.s3.clients["other:admin"], worker.s3.anonymous
    grants = [(await worker.read_often(client, count=8))[-1] for client in clients]
    assert [grant.tenant for grant in grants] == ["AUTH_test", "AUTH_other", NO_TENANT]


async def test_grants_end_while_the_store_does_not_answer(
    autojump_clock, worker, owner, monkeypatch
):
    async def fail(*_):
        raise UnavailableError("too few replicas answer")

    assert (await worker.read_often(owner))[-1]
    with monkeypatch.context() as patch:
        patch.setattr(GrantRules, "read_basis", fail)
        await trio.sleep(GRANT_S)
        assert not any(await worker.read_often(owner, count=5))
    assert (await worker.read_often(owner, count=8))[-1]


async def test_a_lone_client_is_served_under_grants_and_its_key_is_noted(
    autojump_clock, worker, owner
):
    grants = await worker.read_often(owner, count=200)
    assert all(grants[3:])
    assert {key.access_key for key in worker.used_keys} == {owner.access_key}
    await trio.sleep(0.8)
    assert await worker.read(owner)
    await trio.sleep(granter.IDLE_S + 0.1)
    assert not worker.table.expiries


async def test_a_grant_outlasts_the_stalls_of_a_busy_worker(autojump_clock, worker, owner):
    assert (await worker.read_often(owner))[-1]
    for count in range(1, 6):
        autojump_clock.jump(0.15)  # no task runs meanwhile
        assert all(await worker.read_often(owner, count=count, pause_s=0.013))


async def test_a_client_that_reads_seldom_causes_no_renewals(autojump_clock, worker, owner):
    await worker.read_often(owner, count=5, pause_s=0.3)
    assert worker.table.installs == 0


async def test_large_bodies_pay_for_renewals_between_them(autojump_clock, worker, owner):
    await owner.call("PutObject", **BUCKET, Key="large", Body=bytes(5 * granter.BYTES_PER_CREDIT))
    assert (await worker.read_often(owner, "bucket", "large", count=2, pause_s=0.2))[-1]


async def test_requests_that_are_declined_anyway_cause_few_renewals(autojump_clock, worker, owner):
    worker.declines = True
    await worker.read_often(owner, count=granter.DECLINES_MAX + 10)
    before = worker.table.installs
    await worker.read_often(owner, count=150)
    assert 0 < worker.table.installs - before <= 10


@pytest.mark.parametrize("count", [20, HITS_UNTIL_WARM])
async def test_a_grant_outlasts_the_declines_of_a_cold_index(autojump_clock, worker, owner, count):
    worker.declines = True
    await worker.read_often(owner, count=count)
    worker.declines = False
    assert all(await worker.read_often(owner))


async def test_creating_keys_users_and_buckets_does_not_wait_for_grants(
    autojump_clock, worker, owner
):
    admin, keys = iam_of(owner), stored_keys(worker.s3)
    first = await make_user(admin, "ann", READ)
    assert (await worker.read_often(first))[-1]
    started_s = trio.current_time()
    await owner.call("CreateBucket", Bucket="another")
    await admin.call("CreateUser", UserName="bob")
    second = (await admin.call("CreateAccessKey", UserName="ann"))["AccessKey"]
    stored = await keys.create("test:tester")
    for pair in ((second["AccessKeyId"], second["SecretAccessKey"]), stored[:2]):
        assert (await Client(worker.s3, *pair).request("GET", "/bucket/a/x")).status == 200
    assert trio.current_time() - started_s < LEASE_S / 2


async def test_a_session_of_a_new_role_is_valid_at_once(autojump_clock, worker, owner):
    admin = iam_of(owner)
    user = await make_user(admin, "ann", READ)
    assert (await user.request("GET", "/bucket/a/x")).status == 200  # leases the directory
    role = await admin.call(
        "CreateRole", RoleName="r", AssumeRolePolicyDocument=trust({"AWS": "*"})
    )
    session = await admin.call("AssumeRole", RoleArn=role["Role"]["Arn"], RoleSessionName="s1")
    answer = await s3_of(worker.s3, session["Credentials"]).request("GET", "/bucket/a/x")
    assert answer.code == "AccessDenied"


async def test_on_one_node_a_change_waits_only_while_somebody_holds_a_lease(
    autojump_clock, worker, owner
):
    await worker.read_often(owner)
    await trio.sleep(granter.IDLE_S)
    started_s = trio.current_time()
    await owner.call("PutBucketPolicy", **BUCKET, Policy=PUBLIC)
    assert trio.current_time() - started_s < LEASE_S / 2


@pytest.mark.parametrize("kind", ["stored key", "deleted key"])
async def test_a_busy_key_is_read_once_in_a_lease(autojump_clock, worker, kind, monkeypatch):
    client, _ = await prepare(kind, worker.s3)
    store, reads = worker.s3.memory.store, []
    assert (await client.request("HEAD", "/bucket/a/x")).status == 200
    look_up = store.look_up
    monkeypatch.setattr(store, "look_up", lambda *name: reads.append(name) or look_up(*name))
    await trio.sleep(LEASE_S)
    worker.granter.reset(None)
    for _ in range(5):
        assert (await client.request("HEAD", "/bucket/a/x")).status == 200
    assert len(reads) == 1
    store.features = FixedFeatures([GRANTS])
    await trio.sleep(LEASE_S)
    for _ in range(5):
        await client.request("HEAD", "/bucket/a/x")
    assert len(reads) == 6


def lifecycle(prefix, **action):
    rule = {"Status": "Enabled", "Filter": {"Prefix": prefix}, **action}
    return {"LifecycleConfiguration": {"Rules": [rule]}}


async def obstruct(obstacle, s3):
    owner, store = s3.clients["test:tester"], s3.memory.store
    if obstacle == "older node":
        store.features = FixedFeatures([GRANTS])
    elif obstacle == "ring change":
        s3.memory.placement.is_changing = True
    elif obstacle == "policy move":
        await store.containers.move(
            await store.container("AUTH_test", "bucket"), Move(Stage.SOON, 0)
        )
    elif obstacle == "expiration":
        rules = lifecycle("a/", Expiration={"Days": 1})
        await owner.call("PutBucketLifecycleConfiguration", **BUCKET, **rules)
    elif obstacle == "logging":
        await owner.call("CreateBucket", Bucket="logs")
        service = {"Service": "logging.s3.amazonaws.com"}
        writing = policy("Allow", "s3:PutObject", "arn:aws:s3:::logs/*", Principal=service)
        await owner.call("PutBucketPolicy", Bucket="logs", Policy=writing)
        target = {"LoggingEnabled": {"TargetBucket": "logs", "TargetPrefix": ""}}
        await owner.call("PutBucketLogging", **BUCKET, BucketLoggingStatus=target)
    elif obstacle == "object ACL":
        rules = {"Rules": [{"ObjectOwnership": "ObjectWriter"}]}
        await owner.call("PutBucketOwnershipControls", **BUCKET, OwnershipControls=rules)
        await owner.call("PutObjectAcl", **BUCKET, Key="b/x", ACL="authenticated-read")
    else:
        conditions = {
            "address": {"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}},
            "tag": {"StringEquals": {"s3:ExistingObjectTag/secret": "yes"}},
        }
        denial = json.loads(DENY)
        denial["Statement"][0]["Condition"] = conditions[obstacle]
        await owner.call("PutBucketPolicy", **BUCKET, Policy=json.dumps(denial))


@pytest.mark.parametrize(
    "obstacle",
    [
        *("older node", "ring change", "policy move", "expiration", "logging"),
        *("object ACL", "address", "tag"),
    ],
)
async def test_no_grant_is_given_where_python_is_needed(autojump_clock, worker, owner, obstacle):
    await obstruct(obstacle, worker.s3)
    assert (await owner.request("GET", "/bucket/a/x")).status == 200
    await worker.read_often(owner, count=8)
    assert worker.table.installs == 0


async def test_a_grant_describes_its_bucket(autojump_clock, worker, owner):
    await owner.call("PutBucketVersioning", **BUCKET, VersioningConfiguration={"Status": "Enabled"})
    cors = {"CORSRules": [{"AllowedMethods": ["GET"], "AllowedOrigins": ["*"]}]}
    await owner.call("PutBucketCors", **BUCKET, CORSConfiguration=cors)
    rules = lifecycle("a/y", Expiration={"Days": 1})
    await owner.call("PutBucketLifecycleConfiguration", **BUCKET, **rules)
    grant = (await worker.read_often(owner))[-1]
    assert (grant.prefix, grant.headers, grant.user) == ("a/x", (VARY,), "test:tester")
    assert (grant.is_versioned, grant.may_read_versions) == (True, True)
    assert (grant.is_virtual_host, grant.needs_tls) == (False, False)


@pytest.mark.parametrize(("host", "is_granted"), [("s3.test", True), ("s3-website.test", False)])
async def test_virtual_hosts_get_grants_but_websites_do_not(autojump_clock, host, is_granted):
    settings = S3Settings(domains=("s3.test",), website_domains=("s3-website.test",))
    async with open_worker(settings) as worker:
        owner = worker.s3.clients["test:tester"]
        await owner.call("PutBucketPolicy", **BUCKET, Policy=PUBLIC)
        site = {"IndexDocument": {"Suffix": "index.html"}}
        await owner.call("PutBucketWebsite", **BUCKET, WebsiteConfiguration=site)
        for _ in range(5):
            answer = await worker.s3.anonymous.request("GET", "/a/x", host=f"bucket.{host}")
            assert answer.body == b"a/x"
            await trio.sleep(0.02)
        assert [grant.is_virtual_host for grant in worker.table.expiries] == [True] * is_granted
