"""Keeping deleted objects for some days."""

import pytest

from atoll.aws.s3_client import RemoteS3Error
from storage.buckets.bucket import Bucket
from storage.buckets.keep_deleted import keep_deleted, read_protection, set_versioning

OTHER_RULES = [
    {
        "ID": "logs",
        "Filter": {"And": {"Prefix": "a&b/", "Tags": [{"Key": "k", "Value": ""}]}},
        "Status": "Enabled",
        "NoncurrentVersionExpiration": {"NoncurrentDays": 2},
    },
    {"ID": "off", "Filter": {}, "Status": "Disabled", "Expiration": {"Days": 1}},
]


async def test_other_rules_stay(bucket, tester):
    await tester.call(
        "PutBucketLifecycleConfiguration",
        Bucket="photos",
        LifecycleConfiguration={"Rules": OTHER_RULES},
        TransitionDefaultMinimumObjectSize="varies_by_storage_class",
    )
    for days, shorter in (7, ["logs"]), (1, []), (None, ["logs"]):
        await keep_deleted(bucket, days)
        protection = await read_protection(bucket)
        assert (protection.is_on, protection.days) == (True, days)
        assert protection.shorter_rules == shorter
        stored = await tester.call("GetBucketLifecycleConfiguration", Bucket="photos")
        assert stored["Rules"][:2] == OTHER_RULES
        assert len(stored["Rules"]) == 2 + bool(days)
        assert stored["TransitionDefaultMinimumObjectSize"] == "varies_by_storage_class"


async def test_only_a_shorter_period_endangers_existing_versions(bucket):
    await set_versioning(bucket, is_on=False)
    assert not (await read_protection(bucket)).is_shortened_by(1)
    await keep_deleted(bucket, 7)
    await set_versioning(bucket, is_on=False)
    protection = await read_protection(bucket)
    assert not protection.is_on
    assert [protection.is_shortened_by(days) for days in (6, 7, None)] == [True, False, False]
    await keep_deleted(bucket, None)
    assert (await read_protection(bucket)).is_shortened_by(1000)


async def test_a_missing_bucket_is_an_error(client):
    with pytest.raises(RemoteS3Error, match="NoSuchBucket"):
        await keep_deleted(Bucket(client, "missing"), 7)
