"""One device's event can be read before a majority has its write."""

from collections import Counter

import pytest
import trio

from storage.model.mutation import OweEvent
from tests.distinct import distinct_bytes
from tests.storage.s3.replication.replication_steps import keeper, missing, replicate, rule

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
