"""A standby equals its primary, states only what is true, and loses nothing when roles change."""

import random
from base64 import b64encode
from datetime import timedelta
from itertools import combinations, product

import pytest
import trio

from atoll.errors import OperatorError
from atoll.features import FixedFeatures
from storage.auth.access_keys import AccessKeys
from storage.auth.users_file import User
from storage.device import change_log
from storage.importer.source import SourceError
from storage.model.errors import ReadOnlyError
from storage.model.features import VERSION_LIMITS
from storage.model.imports import IMPORTED, foreign_write_id
from storage.model.mutation import PutObject
from storage.model.object import NULL_VERSION
from storage.node.site_record import Checkpoint
from storage.proxy.agreement.voters import Voters
from storage.s3.configuration import Configurations
from storage.s3.encryption.keyring import Keyring
from storage.s3.iam.store import DirectoryStore, KeyLimits
from storage.s3.lifecycle.expiration import LIFECYCLE
from storage.s3.names import BucketNames
from storage.sites import change_feed, exports
from storage.sites.coverage import Coverage, coverage
from storage.sites.credentials import Inherited, read_credentials
from storage.sites.site import Site
from storage.sites.stored_keys import StoredKeys
from tests.storage.s3.iam.iam_harness import iam_of, make_user, policy
from tests.storage.s3.s3_harness import ApiError, Client, md5
from tests.storage.sites.two_sites import VERSIONED, two_sites

pytestmark = pytest.mark.slow

CUSTOMER = {
    "SSECustomerAlgorithm": "AES256",
    "SSECustomerKey": b64encode(bytes(32)).decode(),
    "SSECustomerKeyMD5": b64encode(md5(bytes(32)).digest()).decode(),
}
CORS = {"CORSRules": [{"AllowedMethods": ["GET"], "AllowedOrigins": ["*"]}]}


@pytest.fixture
async def sites():
    async with two_sites() as (a, b):
        a.s3.connection["scheme"] = b.s3.connection["scheme"] = "https"
        await a.call("CreateBucket")
        yield a, b


async def assert_equal(primary, standby):
    await standby.catch_up()
    versions = await primary.versions(1000)
    assert await standby.versions(1000) == versions
    for key, version, _, _, etag in versions:
        for read in ("get", "tags") if etag else ():
            ours, theirs = (getattr(site, read) for site in (standby, primary))
            assert await ours(key, VersionId=version) == await theirs(key, VersionId=version)
    assert await standby.differences() == []


async def test_a_lifecycle_rule_waits_until_all_nodes_can_read_it(sites, autojump_clock):
    a, b = sites
    await b.follow(a)
    b.store.features = FixedFeatures([VERSION_LIMITS])
    rules = (
        b"<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/>"
        b"<NoncurrentVersionExpiration><NewerNoncurrentVersions>1</NewerNoncurrentVersions>"
        b"</NoncurrentVersionExpiration></Rule></LifecycleConfiguration>"
    )
    bucket = await a.store.container("AUTH_test", "photos")
    await Configurations(a.store).put(bucket, LIFECYCLE, rules)
    assert not await b.is_complete(5)
    with pytest.raises(ApiError, match="NoSuchLifecycleConfiguration"):
        await b.call("GetBucketLifecycleConfiguration")
    b.store.features = FixedFeatures()
    await assert_equal(a, b)
    assert (await b.call("GetBucketLifecycleConfiguration"))["Rules"]


async def test_everything_about_a_bucket_follows(sites, monkeypatch, autojump_clock):
    a, b = sites
    monkeypatch.setattr(exports, "PIECE_BYTES", 140_000)
    await a.put("old")
    await a.store.update_container("AUTH_test", "photos", {IMPORTED: "yes"})
    await b.follow(a)
    await a.call("PutBucketVersioning", **VERSIONED)
    await a.call("PutBucketCors", CORSConfiguration=CORS)
    await a.put("old", random.Random(0).randbytes(300_000), ServerSideEncryption="AES256")
    await a.put("customer", b"secret", **CUSTOMER)
    await a.put("empty", b"")
    await a.upload("parts", [bytes(1000), b"end"], ServerSideEncryption="aws:kms")
    await a.tag("old", "late", VersionId="null")
    await a.call("DeleteObject", "empty")
    await a.store.update_container("AUTH_test", "photos", {"x-container-meta-quota-bytes": "1"})
    await assert_equal(a, b)
    assert await b.get("customer", **CUSTOMER) == b"secret"
    assert await b.get("parts", PartNumber=2) == b"end"
    assert (await b.call("GetBucketCors"))["CORSRules"] == CORS["CORSRules"]
    buckets = [await site.store.container("AUTH_test", "photos") for site in sites]
    assert buckets[0].written == buckets[1].written
    assert foreign_write_id(buckets[0], "id") == foreign_write_id(buckets[1]._replace(id=b""), "id")
    for key, version, *_ in await a.versions(1000):
        await a.call("DeleteObject", key, VersionId=version)
    await a.call("DeleteBucket")
    await b.catch_up()
    assert await b.get("old") == "NoSuchBucket"


async def test_a_planned_switch_loses_nothing(sites, autojump_clock):
    a, b = sites
    await b.follow(a)

    async def assert_read_only(site):
        for operation, arguments in (
            ("PutObject", {"Key": "x"}),
            ("DeleteObject", {"Key": "0"}),
            ("PutBucketCors", {"CORSConfiguration": CORS}),
            ("PutBucketVersioning", VERSIONED),
            ("CreateBucket", {"Bucket": "other"}),
        ):
            with pytest.raises(ApiError, match="read-only"):
                await site.client.call(operation, **{"Bucket": "photos"} | arguments)

    async def write():
        for number in range(1000):
            await a.put(str(number))
            await trio.sleep(0.3)

    await assert_read_only(b)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(b.operations.switch)
        with pytest.raises(ApiError, match="read-only"):
            await write()
    await assert_read_only(a)
    assert await b.versions() == await a.versions() != []
    await b.put("0", b"new")
    await a.follow(b)
    await assert_equal(b, a)
    assert [entry async for entry in a.operations.recovered()] == []


@pytest.mark.parametrize("overflows", [False, True])
async def test_a_deletion_outlives_its_tombstone(sites, monkeypatch, overflows, autojump_clock):
    a, b = sites
    await a.put("deleted")
    await a.put("tagged")
    await b.follow(a)
    a.is_cut, a.calls = True, []
    with monkeypatch.context() as patch:
        patch.setattr(change_log, "ENTRIES_MAX", 0 if overflows else 10)
        await a.call("DeleteObject", "deleted")
        await a.tag("tagged", "value")
    bucket = await a.store.container("AUTH_test", "photos")
    tombstone = await a.store.trace_object(bucket, "deleted", NULL_VERSION)
    assert await a.store.deletions.reclaim(tombstone[1:4], 0, NULL_VERSION, tombstone.changed)
    assert not await b.is_complete(6)
    assert "503" in b.duty.lag().problem
    a.is_cut = False
    await b.catch_up()
    assert ("children" in a.calls) == overflows
    await assert_equal(a, b)


async def test_a_version_that_cannot_be_copied_holds_only_the_time_back(sites, autojump_clock):
    a, b = sites
    await b.follow(a)
    keys, b.store.keys = b.store.keys, Keyring([b"b" * 32])
    await a.put("kms", ServerSideEncryption="aws:kms", SSEKMSKeyId="testkey-1")
    await a.put("plain")
    assert not await b.is_complete(6)
    assert await b.differences() == [("AUTH_test/photos/kms", "missing here")]
    with pytest.raises(OperatorError, match="testkey-1"):
        await b.operations.switch()
    b.store.keys = keys
    b.restart_keeper("second")
    await assert_equal(a, b)


async def test_failing_back_keeps_what_only_the_old_site_has(sites, autojump_clock):
    a, b = sites
    for key in "both", "deleted", "shared":
        await a.put(key)
    await b.follow(a)
    a.is_cut = True
    await trio.sleep(1)
    await a.put("both", b"from a", **CUSTOMER)
    await a.upload("only", [bytes(1000), b"end"], ServerSideEncryption="AES256")
    await a.call("DeleteObject", "deleted")
    await b.operations.promote()
    for key in "both", "shared":
        await b.put(key, b"from b")
    await a.follow(b)
    await assert_equal(b, a)
    kept = [pair async for pair in a.operations.recovered()]
    listed = [(entry.name, entry.is_delete_marker) for _, entry in kept]
    assert listed == [("both", False), ("deleted", True), ("only", False)]
    for key, headers, end in ("both", CUSTOMER, b"from a"), ("only", {}, b"end"):
        stored = await a.client.call("GetObject", Bucket=kept[0][0].name, Key=key, **headers)
        assert stored["Body"].read().endswith(end)


async def test_the_first_copy_sets_nothing_of_the_primary_aside(sites, autojump_clock):
    a, b = sites
    b.store.keys = Keyring([b"b" * 32])
    await a.put("blocking", ServerSideEncryption="aws:kms", SSEKMSKeyId="testkey-1")
    await a.put("deleted", ServerSideEncryption="AES256")
    await b.operations.follow(await b.examine(a, await a.operations.invite(())))
    assert not await b.is_complete(5)
    for key in await b.keys() + ["blocking"]:
        await a.call("DeleteObject", key)
    await b.catch_up()
    assert await b.keys() == [entry async for entry in b.operations.recovered()] == []


async def test_locks_follow_and_are_never_broken(sites, autojump_clock):
    a, b = sites
    await a.call("DeleteBucket")
    await a.call("CreateBucket", ObjectLockEnabledForBucket=True)
    held = {"VersionId": await a.put("held", ObjectLockLegalHoldStatus="ON")}
    restored = {"VersionId": await a.put("restored")}
    await b.follow(a)
    assert (await b.call("HeadObject", "held"))["ObjectLockLegalHoldStatus"] == "ON"
    await a.call("PutObjectLegalHold", "held", LegalHold={"Status": "OFF"}, **held)
    await a.call("DeleteObject", "held", **held)
    await assert_equal(a, b)
    await b.operations.promote()
    until = a.s3.now() + timedelta(days=1)
    await a.put("locked", ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=until)
    await a.call("DeleteObject", "restored", **restored)
    await a.follow(b)
    assert await a.get("restored", **restored) == b"data"
    assert await a.differences() == [("AUTH_test/photos/locked", "only here")]


async def test_only_chosen_accounts_and_their_keys_follow(sites, autojump_clock):
    a, b = sites
    for tenant in "test", "other":
        a.users[f"{tenant}:u"] = User(f"{tenant}:u", "password", f"AUTH_{tenant}")
    keys = AccessKeys(a.store, a.users, a.site.secret, a.store.world)
    followed, private = await keys.create("test:u"), await keys.create("other:u")
    await a.s3.clients["other:admin"].call("CreateBucket", Bucket="private")
    await b.follow(a, "AUTH_test")
    assert await b.store.container("AUTH_other", "private") is None
    await b.s3.clients["other:admin"].call("CreateBucket", Bucket="own")
    users = Inherited(b.site, await read_credentials(b.site), ()).users
    assert list(users) == ["test:u"]
    copies = AccessKeys(b.store, a.users, b.site.secret, b.store.world)
    assert await copies.find(followed.access_key) == followed
    assert await copies.find(private.access_key) is None
    with pytest.raises(ReadOnlyError):
        await copies.create("test:u")
    await keys.delete(followed.access_key)
    await b.catch_up()
    assert await copies.find(followed.access_key) is None


@pytest.mark.parametrize("is_interrupted", [False, True])
async def test_new_limits_of_a_key_apply_at_the_standby(
    sites, autojump_clock, monkeypatch, is_interrupted
):
    a, b = sites
    user = await make_user(iam_of(a.s3.clients["test:tester"]), "app", policy("Allow", "s3:*"))
    await b.follow(a)
    copy = Client(b.s3, user.access_key, user.secret)
    assert (await copy.request("GET", "/photos")).status == 200

    async def put_then_fail(*arguments):
        monkeypatch.undo()
        await StoredKeys._put(*arguments)
        raise SourceError("interrupted")

    if is_interrupted:
        monkeypatch.setattr(StoredKeys, "_put", put_then_fail)
    directories, limits = DirectoryStore(a.store), KeyLimits(policy("Allow", "s3:PutObject"))
    await directories.add_key(user.access_key, "AUTH_test", limits, overwrite=True)
    await directories.change("AUTH_test", lambda _: None)
    await assert_equal(a, b)
    assert (await copy.request("GET", "/photos")).code == "AccessDenied"


async def test_wrong_tokens_and_the_wrong_direction_are_refused(sites, autojump_clock):
    a, b = sites
    await a.put("key")
    with pytest.raises(OperatorError, match="AUTH_test has objects"):
        await a.follow(b)
    token = await a.operations.invite(())
    with pytest.raises(OperatorError, match="incomplete"):
        await b.examine(a, token[:-1])
    await b.operations.follow(await b.examine(a, token))
    with pytest.raises(SourceError, match="used or expired"):
        await b.examine(a, token)
    await b.catch_up()
    await a.operations.detach()
    with pytest.raises(SourceError, match="not this site's standby"):
        await b.differences()
    await a.put("unlogged")
    await trio.sleep(2)
    assert await change_feed.ChangeFeed(a.site).local_backlog() == 0


def test_coverage_is_complete_only_if_every_majority_has_a_witness():
    before = Checkpoint(0, "rings", dict.fromkeys("abcd", "kept"))
    quorums = [(frozenset("abc"), 2), (frozenset("bcd"), 2)]
    for *fates, layout in product(*[("kept", "lost", "silent")] * 4, ("rings", "other")):
        fate = dict(zip("abcd", fates, strict=True))
        tokens = {device: "new" if fate[device] == "lost" else "kept" for device in fate}
        silent = {device for device in fate if fate[device] == "silent"}
        groups = ("abc", "bcd") if layout == "rings" else ("abcd",)
        writes = [pair for group in groups for pair in combinations(group, 2)]
        is_seen = all("kept" in map(fate.get, write) for write in writes)
        result = coverage(before, Checkpoint(1, layout, tokens), silent, quorums)
        assert (result is Coverage.COMPLETE) == is_seen


@pytest.mark.sample(seed=[0])
@pytest.mark.parametrize("seed", range(20))
async def test_the_stated_time_is_true_under_random_faults(seed, monkeypatch, autojump_clock):
    rng, acknowledged = random.Random(seed), {}
    monkeypatch.setattr(change_log, "ENTRIES_MAX", 12)
    monkeypatch.setattr(change_feed, "PAGE", 3)
    monkeypatch.setattr(exports, "PAGE", 10)
    monkeypatch.setattr(exports, "INLINE_BYTES_MAX", 2000)
    async with two_sites(seed, devices=4, replicas=3) as (a, b):
        await a.call("CreateBucket")
        await b.follow(a)
        for step in range(60):
            key, action = rng.choice("xy"), rng.randrange(10)
            body = rng.randbytes(rng.choice((10, 3000)))
            if step % 5 == 0:  # a device misses writes, and returns without repair
                absent = rng.randrange(5)
                for number, device in rng.choice((a, b)).s3.memory.devices.items():
                    device.replica.failed = "it is away" if number == absent else None
            if action < 2:
                await a.put(key, body)
            elif action < 4:
                await a.put(f"new-{step}", body)
                acknowledged[f"new-{step}"] = a.site.now_ms()
            elif action == 4:
                await a.call("DeleteObject", key)
            elif action == 5:
                versions = [line[1] for line in await a.versions(1000) if line[0] == key]
                await a.call("DeleteObject", key, VersionId=rng.choice([*versions, "null"]))
            elif action == 6 and await a.get(key) != "NoSuchKey":
                await a.tag(key, str(step))
            elif action == 7:
                status = {"Status": rng.choice(("Enabled", "Suspended"))}
                await a.call("PutBucketVersioning", VersioningConfiguration=status)
            elif action == 8:
                a.is_cut = not a.is_cut
            else:
                b.restart_keeper()
            await trio.sleep(rng.choice((0, 0.25, 0.5)))
            complete_ms = (await b.operations.record()).complete_ms
            due = {name for name, at_ms in acknowledged.items() if at_ms < complete_ms}
            assert due <= set(await b.keys(1000))
        for device in *a.s3.memory.devices.values(), *b.s3.memory.devices.values():
            device.replica.failed = None
        a.is_cut = False
        await assert_equal(a, b)
        assert await b.keys(1000) == await a.keys(1000)
        assert [entry async for entry in b.operations.recovered()] == []


@pytest.mark.parametrize("limit", ["BYTES_MAX", "FULL_DISK_BYTES_MAX"])
async def test_the_log_is_limited_in_bytes(sites, monkeypatch, limit, autojump_clock):
    a, b = sites
    names = [letter * 1000 for letter in "abcde"]
    for name in names:
        await a.put(name)
    await b.follow(a)
    await trio.sleep(1)
    a.is_cut = True
    monkeypatch.setattr(change_log, limit, 2000, raising=False)
    with monkeypatch.context() as patch:
        if limit != "BYTES_MAX":
            patch.setattr(a.s3.memory.devices[0].writer, "_reserve_bytes", 2**60)
        for name in names:
            await a.call("DeleteObject", name)
    assert await change_feed.ChangeFeed(a.site).local_backlog() == 2
    a.is_cut = False
    await assert_equal(a, b)
    assert [entry async for entry in b.operations.recovered()] == []


async def test_a_fast_clock_at_the_primary_does_not_advance_the_stated_time(
    sites, monkeypatch, autojump_clock
):
    a, b = sites
    await b.follow(a)
    now_ms = Site.now_ms
    monkeypatch.setattr(Site, "now_ms", lambda site: now_ms(site) + 60_000 * (site is a.site))
    await b.catch_up()
    assert (await b.operations.record()).complete_ms <= b.site.now_ms()


@pytest.mark.parametrize("is_versioned", [False, True])
async def test_an_interrupted_copy_does_not_outlive_a_deletion(
    is_versioned, monkeypatch, autojump_clock
):
    async with two_sites(devices=3, replicas=3) as (a, b):
        await a.call("CreateBucket")
        if is_versioned:
            await a.call("PutBucketVersioning", **VERSIONED)
        await b.follow(a)
        voters, replica = b.store.records.context.voters, b.s3.memory.devices[0].replica
        write = Voters.write

        async def interrupt(self, groups, *rest, **options):
            names = [ask.record.name for ask in groups.get(0, ()) if isinstance(ask, PutObject)]
            if self is voters and "key" in names:
                await write(self, {0: groups[0]}, [0])
                replica.failed, a.is_cut = "it is away", True
                b.restart_keeper()
                await trio.sleep_forever()
            return await write(self, groups, *rest, **options)

        with monkeypatch.context() as patch:
            patch.setattr(Voters, "write", interrupt)
            version = (await a.call("PutObject", "key", Body=b"data")).get("VersionId", "null")
            await trio.sleep(2)
        assert a.is_cut
        await a.call("DeleteObject", "key", VersionId=version)
        a.is_cut = False
        await b.catch_up()
        replica.failed, b.s3.memory.devices[1].replica.failed = None, "it is away"
        assert await b.keys(10) == await b.versions(10) == []
        with pytest.raises(ApiError, match="NoSuchKey"):
            await b.call("GetObject", "key")


async def test_a_conflict_over_a_bucket_name_is_retried(sites, monkeypatch, autojump_clock):
    a, b = sites
    write = BucketNames._write

    async def write_after_a_late_attempt(*arguments):
        monkeypatch.setattr(BucketNames, "_write", write)
        await write(*arguments)
        return await write(*arguments)

    monkeypatch.setattr(BucketNames, "_write", write_after_a_late_attempt)
    await b.follow(a)
    await assert_equal(a, b)
