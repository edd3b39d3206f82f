"""An acknowledged deletion reaches the destination, even if a later write's event is lost.

A read can complete a write that reached only one device. Its event is lost if that device dies.
"""

import pytest

from tests.storage.s3.replication.plain_target import PlainTarget
from tests.storage.s3.replication.replication_steps import AWAY, replicate, rule, serve
from tests.storage.s3.replication.test_s3_replication_order import OBJECT, deliver

MARKER = 1
"""The position of the deletion's event."""
RULE = {"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 1}}
EXPIRY = {"LifecycleConfiguration": {"Rules": [RULE]}}


@pytest.fixture
async def target(s3, tester, nursery, autojump_clock):
    """The target has an object whose deletion is still to be sent. It does not check the order."""
    target = PlainTarget(s3.memory)
    nursery.start_soon(serve, target, "away:80")
    await replicate(tester, rule(AWAY))
    await tester.call("PutObject", **OBJECT, Body=b"first")
    await deliver(s3, 0)
    await tester.call("DeleteObject", **OBJECT)
    return target


@pytest.mark.parametrize("later", [[None], [None, None], [b"second"], [None, b"second"]])
async def test_the_deleted_object_does_not_stay(s3, tester, target, later):
    for body in later:
        if body is None:
            await tester.call("DeleteObject", **OBJECT)
        else:
            await tester.call("PutObject", **OBJECT, Body=body)
    await deliver(s3, MARKER)
    assert target.objects.get("a", (None,))[0] == later[-1]


@pytest.mark.parametrize("is_purged", [False, True])
async def test_a_late_deletion_spares_an_object_that_has_expired_since(
    s3, tester, target, is_purged
):
    version = (await tester.call("PutObject", **OBJECT, Body=b"second"))["VersionId"]
    await deliver(s3, -1)
    await tester.call("DeleteObject", **OBJECT)  # the same record as an expiry writes
    if is_purged:
        await tester.call("PutBucketLifecycleConfiguration", Bucket="photos", **EXPIRY)
        await tester.call("DeleteObject", **OBJECT, VersionId=version)
        await tester.call("DeleteBucketLifecycle", Bucket="photos")
    await deliver(s3, MARKER)
    assert target.objects["a"][0] == b"second"
