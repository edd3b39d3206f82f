"""A destination is left alone once the rules no longer name it, even if changes were waiting."""

from collections import Counter

import pytest
import trio

from tests.storage.pauses import paused
from tests.storage.s3.replication.replication_steps import (
    AWAY,
    keeper,
    missing,
    replicate,
    rule,
    serve,
)


async def remove_rules(client):
    await client.call("DeleteBucketReplication", Bucket="photos")


async def disable_rule(client):
    await replicate(client, rule(AWAY, Status="Disabled"))


async def repeat_rule(client):
    await replicate(client, rule(AWAY))


@pytest.mark.parametrize("change", [remove_rules, disable_rule, repeat_rule])
@pytest.mark.parametrize("operation", ["PutObject", "DeleteObject"])
async def test_waiting_changes_follow_the_current_rules(
    s3, tester, nursery, autojump_clock, operation, change
):
    await tester.call("PutObject", Bucket="copies", Key="a", Body=b"precious")
    await replicate(tester, rule(AWAY))
    await tester.call(operation, Bucket="photos", Key="a")
    async with keeper(s3, Counter()):
        await trio.sleep(5)
        await change(tester)
        nursery.start_soon(serve, s3, "away:80")
        await trio.sleep(120)
    is_kept = (await tester.request("GET", "/copies/a")).body == b"precious"
    assert is_kept == (change is not repeat_rule)


async def test_removing_the_rules_ends_the_scan_for_existing_objects(s3, tester, autojump_clock):
    for key in "ab":
        await tester.call("PutObject", Bucket="photos", Key=key)
    await replicate(tester, rule(ExistingObjectReplication={"Status": "Enabled"}))
    async with (
        keeper(s3, Counter(), delivers=False) as existing,
        paused(existing.run_once, existing, "_send", after=True),
    ):
        await remove_rules(tester)
        await tester.call("PutObject", Bucket="copies", Key="b", Body=b"precious")
        await tester.call("PutObject", Bucket="photos", Key="b", Body=b"unrelated")
    assert not await missing(tester, "a")
    assert (await tester.request("GET", "/copies/b")).body == b"precious"
