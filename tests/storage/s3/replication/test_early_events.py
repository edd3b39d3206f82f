"""One device's event can be read before a majority has its write."""

from collections import Counter

import pytest
import trio

from storage.model.mutation import OweEvent
from storage.replica import reads
from storage.s3.events.task import TaskRefusedError
from storage.s3.replication.backlog import is_replaced
from storage.s3.replication.receiving import HEADER
from storage.s3.replication.remote import RemoteBucket
from tests.distinct import distinct_bytes
from tests.storage.s3.replication.replication_steps import (
    THERE,
    keeper,
    missing,
    replicate,
    rule,
    settle,
)

SOURCE, COPY = ({"Bucket": bucket, "Key": "a"} for bucket in ("photos", "copies"))
TAGS = [{"Key": "colour", "Value": "green"}]


def announce_early(memory, monkeypatch):
    """Let a copy of each event precede its write, as one on a device that reads do not ask."""
    write = memory.voters.write

    async def write_late(groups, *arguments, **options):
        events = {one for group in groups.values() for one in group if isinstance(one, OweEvent)}
        if events:
            await memory.devices[0].replica.commit(list(events), 5)
            await trio.sleep(2)
        return await write(groups, *arguments, **options)

    monkeypatch.setattr(memory.voters, "write", write_late)


@pytest.mark.parametrize("change", ["put", "tags", "delete"])
async def test_the_write_is_replicated(s3, tester, autojump_clock, monkeypatch, change):
    await replicate(tester, rule())
    async with keeper(s3, Counter()):
        await tester.call("PutObject", **SOURCE, Body=distinct_bytes(100, "old"))
        await trio.sleep(5)
        assert not await missing(tester, "a")
        announce_early(s3.memory, monkeypatch)
        if change == "put":
            await tester.call("PutObject", **SOURCE, Body=distinct_bytes(100))
            await trio.sleep(10)
            assert (await tester.call("GetObject", **COPY))["Body"].read() == distinct_bytes(100)
        elif change == "tags":
            await tester.call("PutObjectTagging", **SOURCE, Tagging={"TagSet": TAGS})
            await trio.sleep(10)
            assert (await tester.call("GetObjectTagging", **COPY))["TagSet"] == TAGS
        else:
            await tester.call("DeleteObject", **SOURCE)
            await trio.sleep(10)
            assert await missing(tester, "a")


@pytest.mark.parametrize("reason", ["refused", "tagged later"])
async def test_a_late_event_of_an_unsent_version_replaces_no_newer_one(
    s3, tester, autojump_clock, monkeypatch, reason
):
    """A store other than Atoll accepts whatever arrives last."""
    send, is_refusing = RemoteBucket.ask, reason == "refused"

    async def send_to_other_store(remote, method, key, query=None, headers=None, *rest):
        if is_refusing:
            raise TaskRefusedError("400")
        plain = {name: value for name, value in (headers or {}).items() if name != HEADER}
        return await send(remote, method, key, query, plain, *rest)

    monkeypatch.setattr(RemoteBucket, "ask", send_to_other_store)
    markers, tagged = {"Status": "Disabled"}, {"Tagging": "colour=green"}
    await replicate(tester, rule(Filter={"Tag": TAGS[0]}, DeleteMarkerReplication=markers))
    await tester.call("PutObject", **SOURCE, Body=b"old", **(tagged if is_refusing else {}))
    replica = s3.memory.devices[0].replica
    (queued,) = await replica.read(reads.EVENTS, 0, 9)
    async with keeper(s3, Counter()):
        await trio.sleep(40)
        is_refusing = False
        await tester.call("PutObjectTagging", **SOURCE, Tagging={"TagSet": TAGS})
        await tester.call("PutObject", **SOURCE, Body=b"new", **tagged)
        await trio.sleep(5)
        await replica.commit([OweEvent(queued.event)], 5)
        await trio.sleep(10)
    assert (await tester.call("GetObject", **COPY))["Body"].read() == b"new"


async def test_an_older_version_does_not_replace_an_unlisted_one(s3, tester, autojump_clock):
    await replicate(tester, rule())
    await tester.call("PutObject", **SOURCE, Body=b"old")
    await settle(s3)
    store, now = s3.memory.store, s3.memory.clock.now()
    bucket = await store.container("AUTH_test", "photos")
    unlisted = (await store.object(bucket, "a"))._replace(write_id=now, created=now, system={})
    assert not await is_replaced(store, bucket, unlisted, THERE)
