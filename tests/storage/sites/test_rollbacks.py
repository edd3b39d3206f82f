"""A site that was restored from a copy is noticed and compared in full; nothing is destroyed."""

import json
import random
from contextlib import aclosing, asynccontextmanager

import pytest
import trio

from atoll.errors import OperatorError
from atoll.features import FixedFeatures
from storage.model import features
from storage.model.errors import OutcomeUnknownError
from storage.node import site_record
from storage.sites import lease as lease_module
from storage.sites import primary as primary_module
from storage.sites.follower import Follower
from storage.sites.lag import rollback_warnings
from storage.sites.marks import MarkedPrimary, exchange_marks
from storage.sites.site import Site
from tests.storage.sites import test_standby
from tests.storage.sites.test_role_changes import recovered
from tests.storage.sites.test_standby import CORS, assert_equal
from tests.storage.sites.two_sites import VERSIONED

pytestmark = pytest.mark.slow
sites = test_standby.sites

FIELDS_OF_0_4_0 = (
    "role since_ms accounts peer url ca_pem secret invitation requested settled holder renewals "
    "complete_ms checkpoint scan keeps_from_ms backlog problem has_recovered former"
)


@pytest.fixture
def comparisons(monkeypatch):
    """Full comparisons wait while this lock is held."""
    lock, scan = trio.Lock(), Follower._scan_if_due

    async def scan_unless_locked(follower):
        if not lock.locked():
            await scan(follower)

    monkeypatch.setattr(Follower, "_scan_if_due", scan_unless_locked)
    return lock


async def write(primary, standby, *keys):
    for key in keys:
        await primary.put(key, key.encode())
        await standby.catch_up()
    await trio.sleep(1)  # until the logs are cleared


async def problems(*sites):
    await trio.sleep(3)
    return [site.duty.lag().problem for site in sites]


async def set_aside(site):
    """Return the content of all versions in the recovered buckets."""
    return {
        (await site.client.request("GET", f"/{bucket.name}/{entry.name}", query)).body
        async for bucket, entry in site.operations.recovered()
        if not entry.is_delete_marker and (query := f"versionId={entry.version_id}")
    }


async def test_a_restored_standby_catches_up(sites, comparisons, autojump_clock):
    a, b = sites
    await b.follow(a)
    await write(a, b, "before", "deleted")
    copy, copied_ms = b.copy(), b.site.now_ms()
    await a.call("DeleteObject", "deleted")
    await trio.sleep(5)
    await write(a, b, "between")
    async with comparisons:
        await b.restore(copy)
        await a.put("after")
        assert all("standby went back in time" in text for text in await problems(a, b))
        for site in sites:
            assert (await site.operations.record()).complete_ms <= copied_ms
        with pytest.raises(OperatorError, match="standby went back in time"):
            await b.operations.switch()
    await assert_equal(a, b)
    assert await problems(a, b) == ["", ""]
    assert await recovered(b) == {}


@pytest.mark.sample(is_standby_down=[True])
@pytest.mark.parametrize("is_standby_down", [False, True])
async def test_what_a_restored_primary_lost_is_set_aside(
    sites, comparisons, monkeypatch, is_standby_down, autojump_clock
):
    a, b = sites
    await a.client.call("CreateBucket", Bucket="emptied")
    await b.follow(a)
    await write(a, b, "reverted", "returning")
    copy = a.copy()
    await a.put("reverted", b"second")
    await a.call("DeleteObject", "returning")
    await a.call("PutBucketCors", CORSConfiguration=CORS)
    await a.client.call("CreateBucket", Bucket="new")
    for bucket in "emptied", "new":
        await a.client.call("PutObject", Bucket=bucket, Key="key", Body=bucket.encode())
    await write(a, b, "lost", "overwritten", "deleted")
    if is_standby_down:
        b.stop_keeper()
    now_ms = Site.now_ms  # what the standby has copied now seems to be from the future
    monkeypatch.setattr(Site, "now_ms", lambda site: now_ms(site) - 100_000)
    async with comparisons:
        await a.restore(copy)
        await a.put("overwritten", b"by a client that never saw it")
        await a.put("deleted")
        await a.call("DeleteObject", "deleted")
        await a.client.call("DeleteBucket", Bucket="emptied")
        for number in range(20):  # more writes than it has lost
            await a.put(str(number))
        if is_standby_down:
            b.restart_keeper()
        assert all("primary went back in time" in text for text in await problems(a, b))
        b.restart_keeper()
    await b.operations.wait(lambda record: not record.rollback)
    monkeypatch.setattr(Site, "now_ms", now_ms)
    await assert_equal(a, b)
    kept = await set_aside(b)
    assert {b"second", b"lost", b"overwritten", b"deleted", b"emptied", b"new"} <= kept
    current = await recovered(b)
    assert current["reverted"] == b"second"
    assert "AllowedOrigin" in json.loads(current["buckets/photos.json"])["documents"]["cors"]
    assert all("atoll site recovered" in text for text in await problems(a, b))
    await b.operations.acknowledge()
    assert await problems(a, b) == ["", ""]
    await a.call("DeleteObject", "0")
    await b.catch_up()
    assert await set_aside(b) == kept


async def test_a_primary_is_restored_to_before_its_versioning(sites, autojump_clock):
    a, b = sites
    await b.follow(a)
    await write(a, b, "key")
    copy, parts = a.copy(), [random.Random(0).randbytes(200_000), b"end"]
    await a.call("PutBucketVersioning", **VERSIONED)
    await a.upload("key", parts, ServerSideEncryption="AES256")
    await a.call("DeleteObject", "key", VersionId="null")
    await a.call("DeleteObject", "key")
    await b.catch_up()
    await a.restore(copy)
    await assert_equal(a, b)
    assert await b.get("key") == b"key"
    assert b"".join(parts) in await set_aside(b)


@pytest.mark.parametrize("restored", ["primary", "standby"])
@pytest.mark.sample(delay_s=[0.0, 0.3], restored=["primary"])
@pytest.mark.parametrize("delay_s", [number / 10 for number in range(8)])
async def test_a_restore_right_after_the_copy(sites, restored, delay_s, autojump_clock):
    a, b = sites
    site = a if restored == "primary" else b
    await b.follow(a)
    await a.put("before", b"before")
    await trio.sleep(delay_s)
    copy = site.copy()
    await a.put("between", b"between")
    while await b.get("between") != b"between":
        await trio.sleep(0.01)
    await trio.sleep(delay_s)
    await site.restore(copy)
    await assert_equal(a, b)
    assert await b.get("between") == b"between" or await set_aside(b) == {b"between"}


@pytest.mark.sample(seed=[0])
@pytest.mark.parametrize("seed", range(20))
async def test_restores_of_either_or_both_sites(sites, seed, autojump_clock):
    """Copies are also taken after a restore, so that they belong to different histories."""
    (a, b), rng = sites, random.Random(seed)
    await a.call("PutBucketVersioning", **VERSIONED)
    await b.follow(a)
    copies = {site: [] for site in sites}
    for step in range(5):
        for site in sites:
            copies[site].append(site.copy())
        await write(a, b, f"key-{step}")
        b.stop_keeper()
        a.is_cut = True
        for site in rng.choice(([a], [b], [a, b])):
            await site.restore(rng.choice(copies[site]))
        held = {key.encode() for key in await b.keys(100)}
        a.is_cut = False
        b.restart_keeper()
        await assert_equal(a, b)
        assert held <= {key.encode() for key in await b.keys(100)} | await set_aside(b)


async def test_another_history_of_the_same_length_is_noticed(sites, autojump_clock):
    a, b = sites
    await b.follow(a)
    b.stop_keeper()
    copies = a.copy(), b.copy()
    b.restart_keeper()
    await write(a, b, "first")
    first = b.copy()
    b.stop_keeper()
    for site, copy in zip(sites, copies, strict=True):
        await site.restore(copy)
    await write(a, b, "second")
    assert await problems(a, b) == ["", ""]
    await b.restore(first)
    await assert_equal(a, b)
    assert await set_aside(b) == {b"first"}


async def test_a_standby_returns_to_a_history_that_the_primary_has_left(sites, autojump_clock):
    a, b = sites
    await b.follow(a)
    early = a.copy()
    await write(a, b, "key")
    late = b.copy()
    await a.restore(early)
    await write(a, b, *"012")  # the marks' numbers overtake that of the standby's copy
    await a.put("key", b"by a client that never saw it")
    await b.restore(late)
    await assert_equal(a, b)
    assert await set_aside(b) == {b"key"}


async def test_a_switch_is_refused_before_the_keeper_has_noticed(sites, autojump_clock):
    a, b = sites
    await b.follow(a)
    copy = a.copy()
    await write(a, b, "lost")
    b.stop_keeper()
    await a.restore(copy)
    with pytest.raises(OperatorError, match="primary went back in time"):
        await b.operations.check_switch()


@pytest.mark.sample(is_drill=[False])
@pytest.mark.parametrize("is_drill", [False, True])
async def test_following_again_does_not_hide_a_restore(sites, is_drill, autojump_clock):
    a, b = sites
    await b.follow(a)
    copy = a.copy()
    await write(a, b, "key")
    await b.follow(a)  # the copy has an older secret
    await trio.sleep(11)  # longer than clocks may differ
    if is_drill:
        await b.operations.promote()
    await a.restore(copy)
    await a.put("key", b"newer")
    await b.follow(a)
    assert await set_aside(b) == {b"key"}


async def test_failing_back_to_a_restored_standby_destroys_nothing(sites, autojump_clock):
    a, b = sites
    await b.follow(a)
    copy = b.copy()
    await write(a, b, "key")
    a.is_cut = True
    await b.restore(copy)
    await b.operations.promote()
    await b.put("key", b"by a client that never saw it")
    await a.follow(b)
    await assert_equal(b, a)
    assert await set_aside(a) == {b"key"}


async def test_the_warning_can_be_ended_after_a_forced_promotion(
    sites, comparisons, autojump_clock
):
    a, b = sites
    await b.follow(a)
    copy = a.copy()
    await write(a, b, "key")
    await trio.sleep(11)  # longer than clocks may differ
    async with comparisons:
        await a.restore(copy)
        await b.operations.wait(lambda record: record.rollback)
        await trio.sleep(11)
        promoted = await b.operations.promote()
    await b.operations.acknowledge()
    assert not rollback_warnings(await b.operations.record())
    assert "--acknowledge" in rollback_warnings(promoted)[0]
    await a.put("key", b"by a client that never saw it")
    await b.follow(a)
    assert await set_aside(b) == {b"key"}


@asynccontextmanager
async def after_unconfirmed_proposal(sites, monkeypatch, *are_confirmed):
    """Act as the standby's keeper, whose proposal was stored without being confirmed.

    Args:
        are_confirmed: whether each of the next writes is confirmed; later ones always are.
            Every write is stored.
    """
    a, b = sites
    await b.follow(a)
    await write(a, b, "key")
    b.stop_keeper()
    await trio.sleep(1)
    lease = lease_module.Lease(b.site, "first", await b.operations.record())
    outcomes = iter([False, *are_confirmed])

    async def update_site(*arguments):
        record = await site_record.update_site(*arguments)
        if not next(outcomes, True):
            raise OutcomeUnknownError("too few devices confirmed the write")
        return record

    monkeypatch.setattr(lease_module, "update_site", update_site)
    async with aclosing(b.operations._primary(lease.record)) as client:
        marked = MarkedPrimary(b.site, lease, client)
        with pytest.raises(OutcomeUnknownError):
            await marked.advance()
        yield marked, lease, client


async def test_unconfirmed_proposals_are_not_taken_for_a_restore(
    sites, comparisons, monkeypatch, autojump_clock
):
    """A renewal shows the keeper its first proposal just before it stores a second one."""
    _, b = sites
    async with after_unconfirmed_proposal(sites, monkeypatch, True, False) as keeper:
        marked, lease, client = keeper
        async with trio.open_nursery() as nursery:
            nursery.start_soon(lease.save)
            while not lease._lock.locked():
                await trio.lowlevel.checkpoint()
            with pytest.raises(OutcomeUnknownError):
                await marked.advance()
        # The keeper sends the proposal that it knows, and dies before it has stored the answer.
        await exchange_marks(client, lease.record, lease.record.proposed)
    async with comparisons:
        b.restart_keeper()
        await trio.sleep(30)
        assert not (await b.operations.record()).rollback


async def test_a_restored_copy_with_an_unconfirmed_proposal_is_noticed(
    sites, comparisons, monkeypatch, autojump_clock
):
    _, b = sites
    async with after_unconfirmed_proposal(sites, monkeypatch) as (marked, _, _):
        copy = b.copy()
        assert await marked.advance()  # the primary's logs may now be cleared
    async with comparisons:
        await b.restore(copy)
        await trio.sleep(30)
        assert (await b.operations.record()).rollback


async def test_a_full_primary_is_still_followed(sites, monkeypatch, autojump_clock):
    a, b = sites
    await b.follow(a)
    await write(a, b, "deleted")
    copies = a.copy(), b.copy()
    with monkeypatch.context() as patch:
        patch.setattr(a.s3.memory.devices[0].writer, "_reserve_bytes", 2**60)
        await a.call("DeleteObject", "deleted")
        await assert_equal(a, b)
        await trio.sleep(1)
        await b.restore(copies[1])
        await assert_equal(a, b)
    await a.restore(copies[0])
    await assert_equal(a, b)
    assert await b.get("deleted") == b"deleted"


@pytest.mark.sample(older=["primary"])
@pytest.mark.parametrize("older", ["primary", "primary's nodes", "standby"])
async def test_an_older_site_works_and_is_compared_after_its_upgrade(
    sites, monkeypatch, older, autojump_clock
):
    a, b = sites
    site = b if older == "standby" else a
    with monkeypatch.context() as patch:
        patch.setattr(site.store, "features", FixedFeatures([features.SITE_MARKS]))
        if older == "primary":
            known = tuple(name for name in primary_module._WITH_SECRET if name != "mark")
            patch.setattr(primary_module, "_WITH_SECRET", known)
        await b.follow(a)
        copy = b.copy()
        await write(a, b, "key")
        await assert_equal(a, b)
        assert await a.duty._feed.local_backlog() == 0
        assert await problems(a, b) == ["", ""]
        assert " ".join((await site_record._DOCUMENT.read(site.store))[0]) == FIELDS_OF_0_4_0
        await b.restore(copy)
    await trio.sleep(15)
    await assert_equal(a, b)
