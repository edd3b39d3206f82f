"""A sender does not believe a minority of a destination whose policy prefers availability."""

import pytest
import trio

from storage.proxy.registers.reachable import for_reader
from storage.s3.replication.sending import Sender
from tests.storage.s3.replication.replication_steps import AWAY, replicate, rule, serve, settle
from tests.storage.s3.s3_harness import ApiError


def only_dead(s3, *numbers):
    for number, device in s3.memory.devices.items():
        device.replica.failed = "its node is dead" if number in numbers else None


async def serve_readers(s3):
    for_reader.set(True)  # as a worker does for a HEAD
    await serve(s3, "away:80")


@pytest.mark.parametrize(
    "s3", [{"devices": 3, "replicas": 3, "policies": ["3,available"]}], indirect=True
)
async def test_a_delete_marker_is_sent_although_a_lone_replica_lacks_the_object(
    s3, tester, nursery, monkeypatch, autojump_clock
):
    nursery.start_soon(serve_readers, s3)
    await replicate(tester, rule(AWAY))
    only_dead(s3, 0)
    await tester.call("PutObject", Bucket="photos", Key="a", Body=b"1")
    await settle(s3)
    await tester.call("DeleteObject", Bucket="photos", Key="a")
    exists = Sender.exists

    async def ask_the_lone_replica_once(sender, key):
        monkeypatch.undo()
        only_dead(s3, 1, 2)
        try:
            await trio.sleep(1)
            return await exists(sender, key)
        finally:
            only_dead(s3)

    monkeypatch.setattr(Sender, "exists", ask_the_lone_replica_once)
    await settle(s3, 60)
    assert Sender.exists is exists
    with pytest.raises(ApiError, match="NoSuchKey"):
        await tester.call("GetObject", Bucket="copies", Key="a")
