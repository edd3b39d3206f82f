"""Keeping deleted objects for some days."""

import pytest

from atoll.aws.s3_client import RemoteS3Error
from storage.buckets.bucket import Bucket
from storage.buckets.keep_deleted import keep_deleted, read_protection, set_versioning
from storage.s3.lifecycle.keep_deleted import RULE_ID
from tests.storage.s3.lifecycle.lifecycle_steps import set_rules

OTHER_RULES = [
    {
        "ID": "logs",
        "Filter": {"And": {"Prefix": "a&b/", "Tags": [{"Key": "k", "Value": ""}]}},
        "Status": "Enabled",
        "NoncurrentVersionExpiration": {"NoncurrentDays": 2},
    },
    {"ID": "off", "Filter": {}, "Status": "Disabled", "Expiration": {"Days": 1}},
]


async def test_other_rules_stay(bucket, tester, autojump_clock):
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


async def test_only_a_shorter_period_endangers_existing_versions(bucket, autojump_clock):
    await set_versioning(bucket, is_on=False)
    assert not (await read_protection(bucket)).is_shortened_by(1)
    await keep_deleted(bucket, 7)
    await set_versioning(bucket, is_on=False)
    protection = await read_protection(bucket)
    assert not protection.is_on
    assert [protection.is_shortened_by(days) for days in (6, 7, None)] == [True, False, False]
    await keep_deleted(bucket, None)
    assert (await read_protection(bucket)).is_shortened_by(1000)


@pytest.mark.parametrize("like_minio", [True])
async def test_a_rule_that_counts_versions_is_shorter_than_any_period(
    bucket, tester, autojump_clock
):
    rule = {"ID": "few", "Filter": {}, "Status": "Enabled"}
    rule["NoncurrentVersionExpiration"] = {"NewerNoncurrentVersions": 3}
    await set_rules(tester, rule, bucket="photos")
    for days in 1, None:
        await keep_deleted(bucket, days)
        assert (await read_protection(bucket)).shorter_rules == ["few"]


@pytest.mark.parametrize(
    ("prefix", "kept"), [("logs/", {}), ("", {"NewerNoncurrentVersions": 3})], ids=str
)
async def test_replacing_an_edited_rule_endangers_what_it_spared(
    bucket, tester, prefix, kept, autojump_clock
):
    await set_versioning(bucket, is_on=True)
    rule = {"ID": RULE_ID, "Filter": {"Prefix": prefix}, "Status": "Enabled"}
    rule["NoncurrentVersionExpiration"] = {"NoncurrentDays": 7, **kept}
    await set_rules(tester, rule, bucket="photos")
    assert (await read_protection(bucket)).is_shortened_by(30)


async def test_a_missing_bucket_is_an_error(client, autojump_clock):
    with pytest.raises(RemoteS3Error, match="NoSuchBucket"):
        await keep_deleted(Bucket(client, "missing"), 7)
