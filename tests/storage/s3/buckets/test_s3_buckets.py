"""Buckets: create, head, list, delete, location."""

from __future__ import annotations

import json

import pytest
import trio

from atoll.features import FixedFeatures
from storage.model.features import REPEATED_SIDS
from storage.s3.settings import S3Settings
from tests.storage.s3.iam.iam_harness import Iam
from tests.storage.s3.s3_harness import S3, USERS, ApiError, Client, access_key_of, s3_api


async def refused(client: Client, operation: str, **parameters: object) -> tuple[int, str]:
    with pytest.raises(ApiError) as error:
        await client.call(operation, **parameters)
    return error.value.status, error.value.code


async def test_a_new_bucket_is_there_and_listed(tester: Client) -> None:
    created = await tester.call("CreateBucket", Bucket="photos")
    assert created["Location"] == "/photos"
    head = await tester.call("HeadBucket", Bucket="photos")
    assert head["BucketRegion"] == "us-east-1"
    listed = await tester.call("ListBuckets")
    assert [bucket["Name"] for bucket in listed["Buckets"]] == ["photos"]
    assert listed["Owner"]["DisplayName"] == "test"
    location = await tester.call("GetBucketLocation", Bucket="photos")
    assert location.get("LocationConstraint") is None


async def test_a_deleted_bucket_is_gone_and_its_name_free(s3: S3, tester: Client) -> None:
    await tester.call("CreateBucket", Bucket="photos")
    other = s3.clients["other:admin"]
    assert await refused(other, "CreateBucket", Bucket="photos") == (409, "BucketAlreadyExists")
    await tester.call("DeleteBucket", Bucket="photos")
    assert await refused(tester, "GetBucketLocation", Bucket="photos") == (404, "NoSuchBucket")
    assert await refused(tester, "DeleteBucket", Bucket="photos") == (404, "NoSuchBucket")
    await other.call("CreateBucket", Bucket="photos")


async def test_head_of_nothing_has_no_body(tester: Client) -> None:
    answer = await tester.request("HEAD", "/photos")
    assert (answer.status, answer.body) == (404, b"")


async def test_ones_own_bucket_again_is_no_error_in_the_classic_region(tester: Client) -> None:
    await tester.call("CreateBucket", Bucket="photos")
    await tester.call("CreateBucket", Bucket="photos")


async def test_ones_own_bucket_again_is_an_error_elsewhere() -> None:
    async with s3_api(S3Settings(region="eu-west-1")) as s3:
        tester = s3.clients["test:tester"]
        await tester.call("CreateBucket", Bucket="photos")
        again = await refused(tester, "CreateBucket", Bucket="photos")
        assert again == (409, "BucketAlreadyOwnedByYou")
        location = await tester.request("GET", "/photos", "location")
        assert location.xml("LocationConstraint").text == "eu-west-1"
        constraint = {"LocationConstraint": "EU"}
        await tester.call("CreateBucket", Bucket="others", CreateBucketConfiguration=constraint)


@pytest.fixture
async def pinned():
    async with s3_api(S3Settings(region="us-east-1")) as s3:
        yield s3


@pytest.mark.parametrize("region", ["eu-west-1", "auto"])
async def test_any_region_unless_the_operator_set_one(s3, tester, pinned, region):
    bucket = {"Bucket": "photos", "CreateBucketConfiguration": {"LocationConstraint": region}}
    answer = await refused(pinned.clients["test:tester"], "CreateBucket", **bucket)
    assert answer == (400, "InvalidLocationConstraint")
    for api, status in ((s3, 200), (pinned, 403)):
        sts = Iam(api, access_key_of(USERS[0].name), USERS[0].key)
        who = b"Action=GetCallerIdentity&Version=2011-06-15"
        assert (await sts.post(who, "sts", region)).status == status
    s3.region = region
    await tester.call("CreateBucket", **bucket)
    s3.region = "us-west-2"
    head = await s3.anonymous.request("HEAD", "/photos", tester.presign("HEAD", "/photos"))
    assert (head.status, head.get("x-amz-bucket-region")) == (200, region)


async def test_a_region_that_is_not_here(tester: Client) -> None:
    constraint = {"LocationConstraint": "mars-north-1"}
    answer = await refused(
        tester, "CreateBucket", Bucket="photos", CreateBucketConfiguration=constraint
    )
    assert answer == (400, "InvalidLocationConstraint")
    assert (await refused(tester, "GetBucketLocation", Bucket="photos"))[0] == 404


async def test_location_or_storage_class_choose_the_policy() -> None:
    policies = ("3", "cold=ec:2+1,class=GLACIER")
    async with s3_api(devices=3, replicas=3, policies=policies) as s3:
        tester, store = s3.clients["test:tester"], s3.memory.store
        for number, (constraint, expected) in enumerate(
            [("us-east-1:cold", 1), ("cold", 1), ("GLACIER", 1), ("us-east-1", 0), (":COLD", 1)]
        ):
            configuration = {"LocationConstraint": constraint}
            bucket = f"bucket-{number}"
            await tester.call(
                "CreateBucket", Bucket=bucket, CreateBucketConfiguration=configuration
            )
            record = await store.container("AUTH_test", bucket)
            assert record is not None
            assert record.policy == expected
        asked = {"x-amz-storage-class": "GLACIER"}
        assert (await tester.request("PUT", "/classy", headers=asked)).status == 200
        record = await store.container("AUTH_test", "classy")
        assert record is not None
        assert record.policy == 1
        for constraint in ("mars:cold", "us-east-1:warm", "warm"):
            configuration = {"LocationConstraint": constraint}
            answer = await refused(
                tester, "CreateBucket", Bucket="photos", CreateBucketConfiguration=configuration
            )
            assert answer == (400, "InvalidLocationConstraint")
        asked = {"x-amz-storage-class": "DEEP"}
        answer = await tester.request("PUT", "/photos", headers=asked)
        assert (answer.status, answer.code) == (400, "InvalidStorageClass")


@pytest.mark.parametrize("body", [b"<nonsense", b"<Other/>", b"<!DOCTYPE x []><x/>"])
async def test_wrong_documents(tester: Client, body: bytes) -> None:
    answer = await tester.request("PUT", "/photos", body=body)
    assert (answer.status, answer.code) == (400, "MalformedXML")
    assert (await tester.request("GET", "/photos")).status == 404


@pytest.mark.parametrize("name", ["ab", "UPPER", "under_score", "192.168.5.4", "a" * 64, "a..b"])
async def test_names_that_are_refused(tester: Client, name: str) -> None:
    for method, path in [
        ("PUT", f"/{name}"),
        ("GET", f"/{name}"),
        ("DELETE", f"/{name}"),
        ("GET", f"/{name}/key"),
        ("PUT", f"/{name}/key"),
    ]:
        answer = await tester.request(method, path)
        assert (answer.status, answer.code) == (400, "InvalidBucketName"), (method, path)
    assert (await tester.request("HEAD", f"/{name}")).status == 400


async def test_a_bucket_with_objects_is_not_deleted(tester: Client) -> None:
    await tester.call("CreateBucket", Bucket="photos")
    await tester.call("PutObject", Bucket="photos", Key="a", Body=b"x")
    assert await refused(tester, "DeleteBucket", Bucket="photos") == (409, "BucketNotEmpty")
    await tester.call("DeleteObject", Bucket="photos", Key="a")
    await tester.call("DeleteBucket", Bucket="photos")


async def test_a_bucket_with_a_delete_marker_is_not_deleted(tester: Client) -> None:
    await tester.call("CreateBucket", Bucket="photos")
    enabled = {"Status": "Enabled"}
    await tester.call("PutBucketVersioning", Bucket="photos", VersioningConfiguration=enabled)
    marker = await tester.call("DeleteObject", Bucket="photos", Key="a")
    assert await refused(tester, "DeleteBucket", Bucket="photos") == (409, "BucketNotEmpty")
    await tester.call("DeleteObject", Bucket="photos", Key="a", VersionId=marker["VersionId"])
    await tester.call("DeleteBucket", Bucket="photos")


async def test_pages_of_buckets(s3: S3, tester: Client) -> None:
    names = [f"bucket-{number}" for number in range(7)]
    for name in [*names, "photos"]:
        await tester.call("CreateBucket", Bucket=name)
    found: list[str] = []
    more: dict[str, str] = {}
    pages = 0
    while True:
        page = await tester.call("ListBuckets", MaxBuckets=3, Prefix="bucket", **more)
        pages += 1
        found += [bucket["Name"] for bucket in page["Buckets"]]
        assert page["Prefix"] == "bucket"
        if "ContinuationToken" not in page:
            break
        more = {"ContinuationToken": page["ContinuationToken"]}
    assert (found, pages) == (names, 3)
    assert len((await tester.call("ListBuckets", BucketRegion="us-east-1"))["Buckets"]) == 8
    assert (await tester.call("ListBuckets", BucketRegion="eu-west-1"))["Buckets"] == []


@pytest.mark.parametrize("query", ["max-buckets=0", "max-buckets=x", "max-buckets=-1"])
async def test_nonsense_in_a_list_of_buckets(tester: Client, query: str) -> None:
    answer = await tester.request("GET", "/", query)
    assert (answer.status, answer.code) == (400, "InvalidArgument")


async def test_who_has_no_buckets_sees_none(s3: S3) -> None:
    assert (await s3.clients["other:admin"].call("ListBuckets"))["Buckets"] == []
    assert await refused(s3.anonymous, "ListBuckets") == (403, "AccessDenied")


async def test_what_is_hidden_is_not_listed(s3: S3, tester: Client) -> None:
    await tester.call("CreateBucket", Bucket="photos")
    await tester.call("CreateMultipartUpload", Bucket="photos", Key="a")
    names = [bucket["Name"] for bucket in (await tester.call("ListBuckets"))["Buckets"]]
    assert names == ["photos"]


async def test_only_administrators_make_buckets(s3: S3) -> None:
    member = s3.clients["test:member"]
    assert await refused(member, "CreateBucket", Bucket="photos") == (403, "AccessDenied")
    assert await refused(s3.anonymous, "CreateBucket", Bucket="photos") == (403, "AccessDenied")


async def test_an_account_has_room_for_so_many_buckets() -> None:
    async with s3_api(S3Settings(buckets_max=2)) as s3:
        tester = s3.clients["test:tester"]
        await tester.call("CreateBucket", Bucket="one")
        await tester.call("CreateBucket", Bucket="two")
        assert await refused(tester, "CreateBucket", Bucket="three") == (400, "TooManyBuckets")


async def test_the_last_places_are_taken_once() -> None:
    """Each must look again after it made its bucket: all of them found room before."""
    answers: list[int] = []
    async with s3_api(S3Settings(buckets_max=5)) as s3, trio.open_nursery() as nursery:

        async def create(name: str) -> None:
            answers.append((await s3.clients["test:tester"].request("PUT", f"/{name}")).status)

        for number in range(9):
            nursery.start_soon(create, f"bucket-{number}")
    assert sorted(answers) == [200] * 5 + [400] * 4


async def test_a_bucket_of_another_owner_than_expected(tester: Client) -> None:
    await tester.call("CreateBucket", Bucket="photos")
    for owner in ("test", "507644363272"):
        await tester.call("HeadBucket", Bucket="photos", ExpectedBucketOwner=owner)
    answer = await refused(
        tester, "GetBucketLocation", Bucket="photos", ExpectedBucketOwner="111122223333"
    )
    assert answer == (403, "AccessDenied")


async def test_a_bucket_is_born_with_tags(tester: Client) -> None:
    tags = [{"Key": "team", "Value": "a:b"}, {"Key": "stage", "Value": ""}]
    await tester.call("CreateBucket", Bucket="photos", CreateBucketConfiguration={"Tags": tags})
    found = await tester.call("GetBucketTagging", Bucket="photos")
    assert sorted(found["TagSet"], key=lambda tag: tag["Key"]) == sorted(
        tags, key=lambda tag: tag["Key"]
    )
    twice = {"Tags": [tags[0], tags[0]]}
    answer = await refused(tester, "CreateBucket", Bucket="albums", CreateBucketConfiguration=twice)
    assert answer == (400, "InvalidTag")
    assert (await tester.request("HEAD", "/albums")).status == 404


async def test_the_head_of_a_bucket_tells_its_region_even_where_it_is_refused(
    s3: S3, tester: Client
) -> None:
    await tester.call("CreateBucket", Bucket="photos")
    for client in (s3.anonymous, s3.clients["other:admin"], Client(s3, "NOBODY", "x")):
        answer = await client.request("HEAD", "/photos")
        assert (answer.status, answer.get("x-amz-bucket-region")) == (403, s3.region)
    missing = await tester.request("HEAD", "/missing")
    assert (missing.status, missing.get("x-amz-bucket-region")) == (404, None)


@pytest.mark.parametrize("method", ["GET", "HEAD"])
@pytest.mark.parametrize("path", ["/photos", "/photos/cat.jpg"])
async def test_a_signature_for_another_region_is_told_the_right_one(
    pinned: S3, method: str, path: str
) -> None:
    s3, tester = pinned, pinned.clients["test:tester"]
    right, s3.region = s3.region, "eu-west-9"
    answer = await tester.request(method, path)
    assert (answer.status, answer.get("x-amz-bucket-region")) == (400, right)
    presigned = await s3.anonymous.request(method, path, tester.presign(method, path))
    assert (presigned.status, presigned.get("x-amz-bucket-region")) == (400, right)
    if method == "GET":
        error = answer.xml("Error")
        assert (answer.code, error.value("Region")) == ("AuthorizationHeaderMalformed", right)
        assert error.value("Message") == (
            "The authorization header is malformed; the region 'eu-west-9' is wrong; "
            "expecting 'us-east-1'"
        )
        assert presigned.code == "AuthorizationQueryParametersError"


async def test_a_policy_may_repeat_a_sid_once_all_nodes_can_read_it(s3, tester):
    await tester.call("CreateBucket", Bucket="photos")
    shared = {"Sid": "a", "Effect": "Allow", "Principal": "*", "Resource": "arn:aws:s3:::photos"}
    statements = [shared | {"Action": name} for name in ("s3:ListBucket", "s3:GetBucketLocation")]
    policy = {"Bucket": "photos", "Policy": json.dumps({"Statement": statements})}
    await tester.call("PutBucketPolicy", **policy)
    for query in ("", "location"):
        assert (await s3.anonymous.request("GET", "/photos", query)).status == 200
    s3.memory.store.features = FixedFeatures([REPEATED_SIDS])
    assert await refused(tester, "PutBucketPolicy", **policy) == (400, "MalformedPolicy")


async def test_a_test_cloud_accepts_unmapped_storage_classes():
    async with s3_api(accepts_any_class=True) as s3:
        tester = s3.clients["test:tester"]
        for name, status in (("DEEP", 400), ("GLACIER", 200)):
            answer = await tester.request("PUT", "/photos", headers={"x-amz-storage-class": name})
            assert answer.status == status
        rule = {
            "Status": "Enabled",
            "Filter": {},
            "Transitions": [{"Days": 1, "StorageClass": name}],
        }
        rules = {"LifecycleConfiguration": {"Rules": [rule]}}
        await tester.call("PutBucketLifecycleConfiguration", Bucket="photos", **rules)
