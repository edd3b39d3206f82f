"""COMPLETED means that the destination has the version, whichever keeper sees which event."""

import pytest
import trio

from storage.proxy.agreement.quorum import Verdict
from storage.replica import reads
from storage.s3.events.task import TaskFailedError
from storage.s3.replication.replicator import Replicator
from storage.s3.replication.sending import Sender
from tests.storage.duties.test_failing_items import mover
from tests.storage.s3.replication.replication_steps import SETTINGS, replicate, rule, serve, settle
from tests.storage.s3.s3_harness import s3_api

OBJECT = {"Bucket": "photos", "Key": "a"}


async def deliver(s3, index, meanwhile=trio.lowlevel.checkpoint):
    """Act as a keeper whose devices have only one of the events."""
    memory = s3.memory
    events = await next(iter(memory.devices.values())).replica.read(reads.EVENTS, 0, 100)
    replicator = Replicator(memory.world, memory.store, SETTINGS, lambda *_: None)
    (task,) = await replicator.route(events[index].event)
    await meanwhile()
    try:
        await task.run({})
    except TaskFailedError:
        await task.run({})  # as the keeper would


async def replica_sizes(client):
    listing = await client.call("ListObjectVersions", Bucket="copies")
    return [version["Size"] for version in listing["Versions"]]


async def set_tag(client, value, **version):
    tags = {"TagSet": [{"Key": "tag", "Value": value}]}
    await client.call("PutObjectTagging", **OBJECT, **version, Tagging=tags)


async def replica_tags(client, **version):
    response = await client.call("GetObjectTagging", Bucket="copies", Key="a", **version)
    return [tag["Value"] for tag in response["TagSet"]]


def interrupt_once(monkeypatch, method, interruption):
    """Run something just before the first call of a method of the sender."""
    original = getattr(Sender, method)

    async def interrupted(*arguments):
        monkeypatch.setattr(Sender, method, original)
        await interruption()
        return await original(*arguments)

    monkeypatch.setattr(Sender, method, interrupted)


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_a_keeper_that_missed_events_sends_earlier_versions_first(
    s3, tester, autojump_clock, is_deleted
):
    await tester.call("PutObject", **OBJECT, Body=b"from before the rule")
    await replicate(tester, rule())
    for size in range(1, 12):
        await tester.call("PutObject", **OBJECT, Body=bytes(size))
    if is_deleted:
        await deliver(s3, 0)
        await tester.call("DeleteObject", **OBJECT)
    await deliver(s3, -1)
    await settle(s3)
    assert await replica_sizes(tester) == list(range(11, 0, -1))


async def test_a_version_that_the_destination_refuses_as_outdated_has_failed(
    s3, tester, autojump_clock
):
    await replicate(tester, rule())
    await tester.call("PutObject", **OBJECT, Body=b"1")
    await tester.call("PutObject", Bucket="copies", Key="a", Body=b"22")
    assert (await settle(s3))["replication_failed"] == 1
    assert await replica_sizes(tester) == [2]
    assert (await tester.call("HeadObject", **OBJECT))["ReplicationStatus"] == "FAILED"


async def test_a_slow_keeper_keeps_what_a_fast_one_recorded(
    s3, tester, autojump_clock, monkeypatch
):
    await replicate(tester, rule())
    old = (await tester.call("PutObject", **OBJECT, Body=b"1"))["VersionId"]
    await tester.call("PutObject", **OBJECT, Body=b"22")
    interrupt_once(monkeypatch, "send_object", lambda: settle(s3))
    await deliver(s3, 0)
    head = await tester.call("HeadObject", **OBJECT, VersionId=old)
    assert head["ReplicationStatus"] == "COMPLETED"
    await set_tag(tester, "later", VersionId=old)
    await settle(s3)
    _, replica = (await tester.call("ListObjectVersions", Bucket="copies"))["Versions"]
    assert await replica_tags(tester, VersionId=replica["VersionId"]) == ["later"]


@pytest.mark.parametrize("method", ["send_object", "_change"])
async def test_a_change_during_another_keepers_transfer_arrives(
    s3, tester, autojump_clock, monkeypatch, method
):
    async def overtake():
        await set_tag(tester, "new")
        await deliver(s3, -1)

    await replicate(tester, rule())
    await tester.call("PutObject", **OBJECT, Body=b"1")
    if method == "_change":
        await deliver(s3, 0)
        await set_tag(tester, "old")
    interrupt_once(monkeypatch, method, overtake)
    await deliver(s3, -1)
    assert await replica_tags(tester) == ["new"]


async def test_a_version_is_sent_although_its_bucket_moved_meanwhile(nursery, autojump_clock):
    async with s3_api(SETTINGS, devices=3, replicas=3, policies=("a=3", "b=3")) as s3:
        nursery.start_soon(serve, s3)
        client, enabled = s3.clients["test:tester"], {"Status": "Enabled"}
        for name in ("photos", "copies"):
            await client.call("CreateBucket", Bucket=name)
            await client.call("PutBucketVersioning", Bucket=name, VersioningConfiguration=enabled)
        await replicate(client, rule())
        await client.call("PutObject", **OBJECT, Body=b"1")
        await deliver(s3, 0, meanwhile=await mover(s3))
        assert await replica_sizes(client) == [1]


@pytest.mark.parametrize("s3", [{"devices": 3, "replicas": 3}], indirect=True)
async def test_a_write_that_a_round_finishes_has_its_event_on_a_majority(s3, tester, monkeypatch):
    async def reach_one_device(groups, *_):
        monkeypatch.setattr(voters, "write", write)
        votes = await write({0: groups[0]}, [0])
        votes.verdict = Verdict.HOPELESS
        return votes

    await replicate(tester, rule())
    voters = s3.memory.store.records.context.voters
    write = voters.write
    monkeypatch.setattr(voters, "write", reach_one_device)
    await tester.call("PutObject", **OBJECT, Body=b"data")
    queues = [await one.read(reads.EVENTS, 0, 100) for one in voters.replicas.values()]
    assert [len(queue) for queue in queues].count(1) >= 2
