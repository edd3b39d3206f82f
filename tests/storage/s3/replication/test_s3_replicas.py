"""What a store does with what another one sends: once, in its order, and from nobody else."""

from collections import Counter

import pytest
from trio.testing import MockClock

from storage.model.object import ObjectRecord
from storage.proxy.engine import Attributes
from storage.s3.marks import REPLICATED, REPLICATION_STATUS
from storage.s3.replication import receiving
from storage.s3.replication.receiving import HEADER, Receiver
from tests.storage.s3.replication.replication_steps import BACK, keeper, replicate, rule, settle
from tests.storage.s3.s3_harness import S3, ApiError, Client
from tests.storage.unlisted import without_rows

OLD, NEW = (f"{number:024x}/{number:024x}" for number in (1, 2))
FAR = "f" * 24 + "/null"


async def put(client: Client, origin: str, body: bytes = b"1", key: str = "a") -> int:
    answer = await client.request("PUT", f"/copies/{key}", "", {HEADER: origin}, body)
    return answer.status


async def read(client: Client, bucket: str = "copies") -> bytes:
    body: bytes = (await client.call("GetObject", Bucket=bucket, Key="a"))["Body"].read()
    return body


async def test_a_replica_is_stored_once_and_never_above_a_newer_one(tester: Client) -> None:
    assert await put(tester, NEW, b"new") == 200
    assert await put(tester, NEW, b"again") == 412
    assert await put(tester, OLD, b"old") == 412
    assert await read(tester) == b"new"
    found = await tester.call("ListObjectVersions", Bucket="copies")
    assert len(found["Versions"]) == 1
    again = await tester.request("PUT", "/copies/a", "", {HEADER: NEW}, b"again")
    assert again["x-amz-version-id"] == found["Versions"][0]["VersionId"]


async def test_the_last_write_wins_over_what_clients_wrote(tester: Client) -> None:
    await tester.call("PutObject", Bucket="copies", Key="a", Body=b"own")
    assert await put(tester, NEW) == 412
    assert await read(tester) == b"own"
    assert await put(tester, FAR, b"far") == 200
    assert await read(tester) == b"far"


async def test_a_replicated_deletion_has_its_place_in_the_order(tester: Client) -> None:
    await put(tester, OLD)
    marker = {HEADER: NEW}
    assert (await tester.request("DELETE", "/copies/a", "", marker)).status == 204
    assert (await tester.request("DELETE", "/copies/a", "", marker)).status == 412
    assert await put(tester, OLD) == 412
    found = await tester.call("ListObjectVersions", Bucket="copies")
    assert (len(found["Versions"]), len(found["DeleteMarkers"])) == (1, 1)
    assert await put(tester, FAR) == 200


async def test_a_replica_of_parts_has_its_place_in_the_order(tester: Client) -> None:
    async def begin(origin: str) -> tuple[int, str]:
        answer = await tester.request("POST", "/copies/a", "uploads=", {HEADER: origin})
        if answer.status != 200:
            return answer.status, ""
        return 200, answer.xml("InitiateMultipartUploadResult").value("UploadId") or ""

    _, upload = await begin(OLD)
    where = {"Bucket": "copies", "Key": "a", "UploadId": upload}
    part = await tester.call("UploadPart", **where, PartNumber=1, Body=b"x")
    assert await put(tester, NEW, b"new") == 200
    parts = {"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]}
    with pytest.raises(ApiError) as caught:
        await tester.call("CompleteMultipartUpload", **where, MultipartUpload=parts)
    assert caught.value.code == "PreconditionFailed"
    assert await begin(OLD) == (412, "")
    assert await read(tester) == b"new"


@pytest.mark.parametrize("method", ["PUT", "DELETE"])
async def test_a_deletion_may_overtake_an_admitted_replica(tester, monkeypatch, method):
    admit = Receiver.admit

    async def overtaken(*arguments):
        marks = await admit(*arguments)
        monkeypatch.setattr(Receiver, "admit", admit)
        assert (await tester.request("DELETE", "/copies/a", "", {HEADER: NEW})).status == 204
        return marks

    monkeypatch.setattr(Receiver, "admit", overtaken)
    assert (await tester.request(method, "/copies/a", "", {HEADER: OLD})).status == 412
    assert (await tester.request("GET", "/copies/a")).status == 404


async def test_only_who_may_replicate_sends_replicas(s3: S3, tester: Client) -> None:
    member = s3.clients["test:member"]
    allowed = '{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*",'
    allowed += '"Action":["s3:PutObject","s3:DeleteObject"%s],'
    allowed += '"Resource":"arn:aws:s3:::copies/*"}]}'
    await tester.call("PutBucketPolicy", Bucket="copies", Policy=allowed % "")
    assert await put(member, OLD) == 403
    assert (await member.request("DELETE", "/copies/a", "", {HEADER: NEW})).status == 403
    assert (await member.request("PUT", "/copies/a", "", {}, b"plain")).status == 200
    await tester.call("PutBucketPolicy", Bucket="copies", Policy=allowed % ',"s3:ReplicateObject"')
    assert await put(member, OLD, key="b") == 200


async def test_what_names_no_write_is_refused(tester: Client) -> None:
    assert await put(tester, "yes") == 400


async def test_clients_neither_see_nor_copy_the_mark(
    s3: S3, tester: Client, autojump_clock: MockClock
) -> None:
    await replicate(tester, rule(BACK), bucket="copies")
    await put(tester, OLD)
    answer = await tester.request("HEAD", "/copies/a")
    assert answer["x-amz-replication-status"] == "REPLICA"
    assert OLD not in str(answer.headers)
    await tester.call("CopyObject", Bucket="copies", Key="b", CopySource="copies/a")
    counts = await settle(s3)
    assert counts["replicated"] == 1
    found = await tester.call("ListObjectsV2", Bucket="photos")
    assert [one["Key"] for one in found["Contents"]] == ["b"]


async def test_metadata_of_this_name_is_like_any_other(
    s3: S3, tester: Client, autojump_clock: MockClock
) -> None:
    await replicate(tester, rule())
    metadata = {"atoll-replica": "x"}
    await tester.call("PutObject", Bucket="photos", Key="a", Body=b"1", Metadata=metadata)
    await settle(s3)
    assert (await tester.call("HeadObject", Bucket="copies", Key="a"))["Metadata"] == metadata


async def test_what_a_killed_keeper_sent_and_did_not_note_is_there_once(
    s3: S3, tester: Client, autojump_clock: MockClock
) -> None:
    await replicate(tester, rule())
    await tester.call("PutObject", Bucket="photos", Key="a", Body=b"1")
    await settle(s3)
    (before,) = (await tester.call("ListObjectVersions", Bucket="copies"))["Versions"]
    bucket = await s3.memory.store.container("AUTH_test", "photos")
    assert bucket is not None

    def forget(record: ObjectRecord) -> Attributes:
        system = {
            name: value
            for name, value in record.system.items()
            if name not in (REPLICATED, REPLICATION_STATUS)
        }
        return Attributes(record.content_type, record.metadata, system)

    await s3.memory.store.amend_object(bucket, "a", forget)
    await tester.call("DeleteBucketReplication", Bucket="photos")
    await replicate(tester, rule(ExistingObjectReplication={"Status": "Enabled"}))
    async with keeper(s3, Counter()) as existing:
        assert (await existing.run_once()).sent == 1
    (after,) = (await tester.call("ListObjectVersions", Bucket="copies"))["Versions"]
    assert after["VersionId"] == before["VersionId"]
    source = await tester.call("HeadObject", Bucket="photos", Key="a")
    assert source["ReplicationStatus"] == "COMPLETED"


async def listed_keys(client):
    found = await client.call("ListObjectVersions", Bucket="copies")
    return [version["Key"] for version in found.get("Versions", ())]


@pytest.mark.parametrize("origin", [OLD, NEW])
async def test_refusing_a_replica_lists_the_existing_object(s3, tester, origin):
    with without_rows(s3.memory.store, "copies"):
        await put(tester, NEW)
    assert await listed_keys(tester) == []
    assert await put(tester, origin) == 412
    assert await listed_keys(tester) == ["a"]


async def test_an_object_that_overtakes_an_admitted_replica_is_listed(s3, tester, monkeypatch):
    admit = Receiver.admit

    async def overtaken(*arguments):
        marks = await admit(*arguments)
        monkeypatch.setattr(Receiver, "admit", admit)
        with without_rows(s3.memory.store, "copies"):
            await put(tester, NEW)
        return marks

    monkeypatch.setattr(Receiver, "admit", overtaken)
    assert await put(tester, NEW) == 412
    assert await listed_keys(tester) == ["a"]


async def test_an_object_that_overtakes_a_replica_in_parts_is_listed(s3, tester):
    answer = await tester.request("POST", "/copies/a", "uploads=", {HEADER: NEW})
    upload = answer.xml("InitiateMultipartUploadResult").value("UploadId")
    where = {"Bucket": "copies", "Key": "a", "UploadId": upload}
    part = await tester.call("UploadPart", **where, PartNumber=1, Body=b"x")
    with without_rows(s3.memory.store, "copies"):
        await put(tester, NEW)
    parts = {"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]}
    with pytest.raises(ApiError, match="PreconditionFailed"):
        await tester.call("CompleteMultipartUpload", **where, MultipartUpload=parts)
    assert await listed_keys(tester) == ["a"]


async def test_a_replica_is_not_confirmed_if_its_bucket_is_replaced_meanwhile(
    s3, tester, monkeypatch
):
    with without_rows(s3.memory.store, "copies"):
        await put(tester, NEW)
    list_current = receiving.list_current

    async def replace_bucket_first(*arguments):
        await tester.call("DeleteBucket", Bucket="copies")
        await tester.call("CreateBucket", Bucket="copies")
        await tester.call("PutObject", Bucket="copies", Key="a", Body=b"other")
        await list_current(*arguments)

    monkeypatch.setattr(receiving, "list_current", replace_bucket_first)
    assert await put(tester, NEW) == 404
