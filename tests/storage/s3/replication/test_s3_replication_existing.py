"""What was in a bucket before its rules is sent by a pass that goes on where it was killed."""

from collections import Counter
from typing import Any

import pytest
import trio
from trio.testing import MockClock

from storage.s3.replication import existing
from tests.storage.s3.replication.replication_steps import (
    AWAY,
    SLOW,
    THERE,
    Manners,
    keeper,
    replicate,
    rule,
    serve,
)
from tests.storage.s3.s3_harness import S3, Client


class KilledError(Exception):
    """Ends the keeper."""


PASS = {"Status": "Enabled"}


def also_existing(arn: str = THERE, **fields: Any) -> dict[str, Any]:
    return rule(arn, ExistingObjectReplication=PASS, **fields)


async def fill(client: Client, *names: str) -> None:
    for name in names:
        await client.call("PutObject", Bucket="photos", Key=name, Body=name.encode())


async def copies(client: Client) -> list[str]:
    found = await client.call("ListObjectVersions", Bucket="copies")
    return [one["Key"] for one in found.get("Versions", ())]


async def test_only_rules_that_ask_for_it_send_what_was_there(s3: S3, tester: Client) -> None:
    await fill(tester, "a", "b/1", "c")
    await replicate(tester, rule(), also_existing(Filter={"Prefix": "b/"}, Priority=2))
    counts = Counter[str]()
    async with keeper(s3, counts) as worker:
        assert (await worker.run_once()).sent == 1
        assert (await worker.run_once()).sent == 0
    assert await copies(tester) == ["b/1"]
    assert (counts["replicated"], counts["replicated_bytes"]) == (1, 3)
    found = await tester.call("HeadObject", Bucket="photos", Key="b/1")
    assert found["ReplicationStatus"] == "COMPLETED"


async def test_a_pass_goes_on_where_it_was_killed(
    s3: S3, tester: Client, monkeypatch: pytest.MonkeyPatch, autojump_clock: MockClock
) -> None:
    monkeypatch.setattr(existing, "PAGE", 2)
    await fill(tester, "a", "b", "c", "d", "e")
    await replicate(tester, also_existing())
    seen: list[str] = []
    object_of = s3.memory.store.object

    async def watch(container: Any, name: str, version: Any = None) -> Any:
        if container.name == "photos":
            seen.append(name)
            if name == "d" and seen.count("d") == 1:
                raise KilledError
        return await object_of(container, name, version)

    monkeypatch.setattr(s3.memory.store, "object", watch)
    async with keeper(s3, Counter(), delivers=False) as worker:
        with pytest.raises(KilledError):
            await worker.run_once()
    assert await copies(tester) == ["a", "b", "c"]
    del seen[:-1]
    async with keeper(s3, Counter(), delivers=False) as worker:
        assert (await worker.run_once()).sent == 2
    assert set(seen) == {"c", "d", "e"}
    assert await copies(tester) == ["a", "b", "c", "d", "e"]


async def test_a_store_that_is_away_is_waited_for(
    s3: S3, tester: Client, autojump_clock: MockClock
) -> None:
    await fill(tester, "a")
    await replicate(tester, also_existing(AWAY))
    async with keeper(s3, Counter()) as worker:
        report = await worker.run_once()
    assert (report.sent, report.failed, report.waiting) == (0, 0, 1)
    await replicate(tester, also_existing())
    async with keeper(s3, Counter()) as worker:
        assert (await worker.run_once()).sent == 1


async def test_objects_that_are_denied_hold_up_no_others(
    s3: S3, tester: Client, nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(existing, "PAGE", 2)
    manners = Manners(denied={"/copies/a", "/copies/c"})
    nursery.start_soon(serve, s3, "slow:80", manners)
    await fill(tester, "a", "b", "c", "d")
    await replicate(tester, also_existing(SLOW))
    async with keeper(s3, Counter(), delivers=False) as worker:
        report = await worker.run_once()
        assert (report.sent, report.waiting) == (2, 1)
        manners.denied.remove("/copies/a")
        report = await worker.run_once()
        assert (report.sent, report.waiting) == (1, 1)
        monkeypatch.setattr(existing, "LEFT_MAX", 0)
        assert (await worker.run_once()).waiting == 1
        manners.denied.clear()
        assert (await worker.run_once()).sent == 1
        assert (await worker.run_once()) == existing.ExistingReport()


async def test_what_an_event_tells_of_is_left_to_it(s3: S3, tester: Client) -> None:
    await replicate(tester, also_existing())
    await fill(tester, "a")
    async with keeper(s3, Counter(), delivers=False) as worker:
        assert (await worker.run_once()).sent == 0
    await replicate(tester, also_existing(ID="other"))
    async with keeper(s3, Counter(), delivers=False) as worker:
        assert (await worker.run_once()).sent == 1


async def test_what_was_deleted_does_not_come_back(
    s3: S3, tester: Client, autojump_clock: MockClock
) -> None:
    await fill(tester, "a", "b")
    await tester.call("DeleteObject", Bucket="photos", Key="a")
    await replicate(tester, also_existing())
    async with keeper(s3, Counter()) as worker:
        assert (await worker.run_once()).sent == 1
    assert await copies(tester) == ["b"]
