"""The round trips between nodes that S3 requests take in sequence, and what prefetching may use."""

import json
from collections import Counter
from functools import partial

import pytest
import trio

from atoll.cohort import SIZE_MIN, join
from storage.proxy.agreement.request_scope import request_scope
from storage.proxy.settings import EngineSettings
from storage.s3.iam.model import Key, User
from storage.simulation import network
from tests.storage.s3.s3_harness import Client
from tests.storage.simulation.sites import BUCKET, OWNER, run_sites

ALLOW = {"Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::bucket*"}
LIMITS = {
    "HeadObject": 1,
    "GetObject": 1,
    "PutObject": 2,
    "DeleteObject": 2,
    "CreateMultipartUpload": 2,
    "UploadPart": 4,
    "UploadPart again": 5,
    "CompleteMultipartUpload": 6,
    "AbortMultipartUpload": 6,
}


def policy(**changes):
    return json.dumps({"Version": "2012-10-17", "Statement": [ALLOW | changes]})


async def owner(site):
    return site.owner


async def stored_key(site):
    key = await site.keys.create(OWNER.name)
    return Client(site.s3, key.access_key, key.secret)


async def iam_user(site, resource=ALLOW["Resource"]):
    key = Key("ann-key", site.principals.sealer.seal(b"secret", b"ann-key"), 0)
    user = User("ann", "ANN", "/", 0, inline={"all": policy(Resource=resource)}, keys=(key,))
    await site.directories.change(OWNER.account, lambda one: one.users.update(ann=user))
    await site.directories.add_key(key.id, OWNER.account, overwrite=True)
    return Client(site.s3, key.id, "secret")


async def anonymous(site, resource="arn:aws:s3:::bucket/*"):
    await site.owner.call("DeletePublicAccessBlock", **BUCKET)
    rules = {"Rules": [{"ObjectOwnership": "BucketOwnerEnforced"}]}
    await site.owner.call("PutBucketOwnershipControls", **BUCKET, OwnershipControls=rules)
    public = policy(Principal="*", Resource=resource)
    await site.owner.call("PutBucketPolicy", **BUCKET, Policy=public)
    return site.s3.anonymous


async def durations(client, key, pause_s=0):
    """Return the longest time that each operation has taken."""
    longest = Counter()

    async def call(name, **parameters):
        await trio.sleep(pause_s)
        began = trio.current_time()
        answer = await client.call(name.split()[0], **BUCKET, Key=key, **parameters)
        longest[name] = max(longest[name], trio.current_time() - began)
        return answer

    await call("PutObject", Body=b"small")
    for name in ("HeadObject", "GetObject", "DeleteObject"):
        await call(name)
    upload = {"UploadId": (await call("CreateMultipartUpload"))["UploadId"]}
    parts = {}
    for name, number in ("UploadPart", 1), ("UploadPart", 2), ("UploadPart again", 2):
        answer = await call(name, **upload, PartNumber=number, Body=name.encode())
        parts[number] = {"PartNumber": number, "ETag": answer["ETag"]}
    await call("CompleteMultipartUpload", **upload, MultipartUpload={"Parts": [*parts.values()]})
    assert (await client.request("GET", f"/bucket/{key}")).body == b"UploadPartUploadPart again"
    upload = {"UploadId": (await call("CreateMultipartUpload"))["UploadId"]}
    await call("UploadPart", **upload, PartNumber=1, Body=b"unused")
    await call("AbortMultipartUpload", **upload)
    return longest


async def count(client, links, round_trips_s=(0.02, 0.12)):
    """Return the most round trips of each operation, with current and with expired leases."""
    await durations(client, "first")
    most = Counter()
    for round_trip_s in round_trips_s:
        await links.change(round_trip_s)
        for pause_s in (0, 0.15):
            for name, spent_s in (await durations(client, f"k{pause_s}", pause_s)).items():
                most[name] = max(most[name], round(spent_s / links.round_trip_s, 1))
    return dict(most)


@pytest.mark.sample(caller=[owner, iam_user])
@pytest.mark.parametrize("caller", [owner, stored_key, iam_user, anonymous])
def test_requests_take_few_round_trips(caller):
    async def work(sites, links):
        return await count(await caller(sites[0]), links)

    assert run_sites(work) == LIMITS


async def set_versioning(site, status):
    configuration = {"Status": status}
    await site.owner.call("PutBucketVersioning", **BUCKET, VersioningConfiguration=configuration)


@pytest.mark.sample(caller=[iam_user])
@pytest.mark.parametrize("caller", [owner, iam_user])
def test_versioning_adds_no_round_trip(caller):
    async def work(sites, links):
        await set_versioning(sites[0], "Enabled")
        return await count(await caller(sites[0]), links)

    assert run_sites(work) == LIMITS


@pytest.mark.parametrize(("status", "sizes"), [("Enabled", [3, 2]), ("Suspended", [3])])
def test_versions_that_changed_after_their_prefetch_are_listed_correctly(status, sizes):
    async def work(sites, links):
        here, there, _ = sites
        await there.owner.call("PutObject", **BUCKET, Key="k", Body=b"1")
        await set_versioning(there, status)
        client = await stored_key(here)
        await client.call("HeadObject", **BUCKET, Key="k")

        async def put_late(*arguments, **options):
            del here.store.put_object
            assert request_scope.get().sight is not None
            await there.owner.call("DeleteObject", **BUCKET, Key="k", VersionId="null")
            await there.owner.call("PutObject", **BUCKET, Key="k", Body=b"22")
            return await here.store.put_object(*arguments, **options)

        here.store.put_object = put_late
        await client.call("PutObject", **BUCKET, Key="k", Body=b"333")
        return (await there.owner.call("ListObjectVersions", **BUCKET))["Versions"]

    assert [one["Size"] for one in run_sites(work)] == sizes


@pytest.mark.parametrize("round_trip_s", [0.02, 0.12])
@pytest.mark.long
def test_round_trips_of_large_parts(monkeypatch, round_trip_s):
    monkeypatch.setattr(network, "WINDOW_BYTES", 2**30)  # so that only the protocol takes time

    async def work(sites, links):
        client = await stored_key(sites[0])
        upload = await client.call("CreateMultipartUpload", **BUCKET, Key="k")

        async def send(size_mib):
            began, query = trio.current_time(), f"partNumber={size_mib}&uploadId="
            body = bytes(size_mib * 2**20)
            answer = await client.request("PUT", "/bucket/k", query + upload["UploadId"], body=body)
            assert answer.status == 200
            return trio.current_time() - began

        sites[0].store.payloads.intakes._settings = EngineSettings()  # pieces of the real size
        await links.change(round_trip_s)
        await trio.sleep(30)  # until no recent probe is faster
        await send(2)  # opens the connections for large bodies
        return {mib: round(await send(mib) / round_trip_s, 1) for mib in (1, 5, 8)}

    assert run_sites(work) == {1: 4, 5: 5, 8: 5}


def test_a_repeated_deletion_of_a_policy_is_acknowledged_only_once_it_applies():
    async def work(sites, links):
        guest = await anonymous(sites[0], "arn:aws:s3:::bucket")
        assert (await guest.request("GET", "/bucket")).status == 200
        delete = partial(sites[1].owner.call, "DeleteBucketPolicy", **BUCKET)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(delete)
            await trio.sleep(0.02)
            await delete()
            assert (await guest.request("GET", "/bucket")).status == 403

    run_sites(work)


def test_concurrent_reads_take_one_round_trip():
    async def work(sites, links):
        async def head():
            began = trio.current_time()
            await sites[0].owner.call("HeadObject", **BUCKET, Key="k")
            trips.add(round((trio.current_time() - began) / links.round_trip_s, 1))

        await sites[0].owner.call("PutObject", **BUCKET, Key="k")
        await links.change(0.04)
        trips = set()
        async with trio.open_nursery() as nursery:
            for _ in range(30):
                nursery.start_soon(head)
                await trio.sleep(0.009)
        return trips

    assert run_sites(work) == {1}


@pytest.mark.parametrize("method", ["GET", "PUT"])
def test_only_the_leader_of_a_cohort_renews_leases(method):
    async def work(sites, links):
        prefetcher, renewers = sites[0].s3.app._prefetcher, set()

        async def run_with(authenticate, request, hint, usual=prefetcher.run_with):
            renewers.add(request.key)
            await usual(authenticate, request, hint)

        async def send(method, number):
            join(SIZE_MIN, is_first=number == 0)
            assert (await sites[0].owner.request(method, f"/bucket/{number}")).status == 200

        await links.change(0.01)
        for turn in range(10):
            async with trio.open_nursery() as nursery:
                for number in range(SIZE_MIN):
                    nursery.start_soon(send, method if turn else "PUT", number)
                await trio.sleep(0.03)
            prefetcher.run_with = run_with
        return renewers

    assert run_sites(work) == {"0"}


def test_parts_are_listed_beside_older_nodes():
    async def work(sites, links):
        for known in sites[0].node.peers.known.values():
            hello = known.peer.hello
            features = [one for one in hello.features if one != "unsharded_entries"]
            known.peer._small.hello = hello._replace(features=features)
        return await count(sites[0].owner, links, [0.12])

    assert run_sites(work)["UploadPart"] > LIMITS["UploadPart"]


@pytest.mark.parametrize("grant", [iam_user, anonymous])
def test_a_prefetched_object_is_authorized_by_the_rights_of_its_time(grant):
    async def work(sites, links):
        here, there, _ = sites
        for key in ("public", "secret"):
            await there.owner.call("PutObject", **BUCKET, Key=key, Body=key.encode())
        client = await grant(here, "arn:aws:s3:::bucket/public")
        assert (await client.request("GET", "/bucket/public")).status == 200
        assert (await client.request("GET", "/bucket/secret")).status == 403
        authentication = here.s3.app._authentication

        async def verify_late(*arguments):
            del authentication.verify
            await trio.sleep(3)
            await there.owner.call("PutObject", **BUCKET, Key="secret", Body=b"redacted")
            await grant(there)
            await authentication.verify(*arguments)

        authentication.verify = verify_late
        assert (await client.request("GET", "/bucket/secret")).body == b"redacted"
        links.round_trip_s = 0.12
        await grant(there, "arn:aws:s3:::bucket/public")
        assert (await client.request("GET", "/bucket/secret")).status == 403

    run_sites(work)


def test_a_bucket_that_was_created_again_is_not_mistaken_for_the_old_one():
    async def work(sites, links):
        here, there = sites[0].owner, sites[1].owner
        guest = await anonymous(sites[0])
        old = await here.call("CreateMultipartUpload", **BUCKET, Key="k")
        part = f"partNumber=1&uploadId={old['UploadId']}"
        assert (await guest.request("PUT", "/bucket/k", part)).status == 200
        await there.call("DeleteBucket", **BUCKET)
        await there.call("CreateBucket", **BUCKET)
        await there.call("PutObject", **BUCKET, Key="k", Body=b"new")
        assert (await here.request("GET", "/bucket/k")).body == b"new"
        assert (await guest.request("GET", "/bucket/k")).status == 403
        assert (await here.request("PUT", "/bucket/k", part)).code == "NoSuchUpload"
        await durations(here, "k")

    run_sites(work)
