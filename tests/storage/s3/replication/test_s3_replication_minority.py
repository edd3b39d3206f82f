"""A sender does not believe a minority of a destination whose policy prefers availability."""

from unittest.mock import patch

import pytest
import trio

from storage.s3.replication.remote import RemoteBucket
from tests.storage.minority import AVAILABLE, only_dead, serve_readers
from tests.storage.s3.replication.replication_steps import AWAY, replicate, rule, settle

pytestmark = pytest.mark.parametrize("s3", [AVAILABLE], indirect=True)
OBJECT = {"Bucket": "photos", "Key": "a"}


@pytest.fixture
async def replicated(s3, tester, nursery):
    """Replicate a public object, which device 0 misses."""
    nursery.start_soon(serve_readers, s3, "away:80")
    await replicate(tester, rule(AWAY))
    only_dead(s3, 0)
    await tester.call("PutObject", **OBJECT, Body=b"1", ACL="public-read")
    await settle(s3)
    assert await status_of_replica(s3) == 200


async def status_of_replica(s3):
    return (await s3.anonymous.request("GET", "/copies/a")).status


async def settle_after_outage(s3):
    """Leave only device 0 for the sender's first request."""
    ask, methods = RemoteBucket.ask, []

    async def ask_lone_replica_first(remote, method, *arguments):
        only_dead(s3, *(() if methods else (1, 2)))
        methods.append(method)
        try:
            await trio.sleep(1)
            return await ask(remote, method, *arguments)
        finally:
            only_dead(s3)

    with patch.object(RemoteBucket, "ask", ask_lone_replica_first):
        await settle(s3, 60)
    assert methods[0] in ("GET", "HEAD")


async def test_a_delete_marker_arrives(s3, tester, replicated, autojump_clock):
    await tester.call("DeleteObject", **OBJECT)
    await settle_after_outage(s3)
    assert (await tester.request("GET", "/copies/a")).status == 404


async def test_a_revoked_grant_arrives(s3, tester, replicated, autojump_clock):
    await tester.call("PutObjectAcl", **OBJECT, ACL="private")
    await settle_after_outage(s3)
    assert await status_of_replica(s3) == 403
