"""What a plan finds, and what a repeat and a comparison do when the source hides something."""

import json
import re
from dataclasses import replace

import pytest

from atoll.errors import OperatorError
from storage.importer import source
from tests.storage.importer.migration import BUCKET, foreign


def answering(part, status, body=b""):
    def tamper(method, target, answer):
        if part in target:
            answer.status, answer.body = status, body
            answer.headers["content-length"] = str(len(body))

    return tamper


@pytest.mark.sample(status=[403, 200])
@pytest.mark.parametrize("status", [403, 501, 404, 200])
@pytest.mark.parametrize(
    ("query", "operation"),
    [("policy", "GetBucketPolicy"), ("publicAccessBlock", "GetPublicAccessBlock")],
)
async def test_an_unreadable_setting_stays_and_is_reported(
    both, autojump_clock, query, operation, status
):
    await both.create()
    statement = {"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": "*"}
    await both.old.call("PutBucketPolicy", Policy=json.dumps({"Statement": [statement]}))
    block = {"BlockPublicAcls": True}
    await both.old.call("PutPublicAccessBlock", PublicAccessBlockConfiguration=block)
    await both.run()
    before = await both.new.call(operation) | {"ResponseMetadata": 0}
    both.tamper = answering(f"?{query}=", status, b"<html/>")
    assert [query in omission for omission in await both.start()] == [True]
    assert await both.new.call(operation) | {"ResponseMetadata": 0} == before
    assert ["cannot be compared" in reason for _, reason in await both.differences()] == [True]

    both.tamper = lambda *_: None
    await both.old.call(operation.replace("Get", "Delete"))
    assert ["differs" in reason for _, reason in await both.differences()] == [True]


async def test_a_setting_that_the_source_never_had_is_no_difference(both, autojump_clock):
    await both.create()
    both.tamper = answering("?publicAccessBlock=", 501)
    assert (await both.start(), await both.differences()) == ([], [])


async def test_a_repeat_is_refused_if_the_source_hides_its_versioning(both, autojump_clock):
    await both.create(versioned=True)
    await both.run()
    both.tamper = answering("?versioning=", 501)
    with pytest.raises(OperatorError, match="versioning"):
        await both.start(deletes=True)


@pytest.mark.parametrize("server", ["MinIO", "other"])
async def test_tags_do_not_depend_on_the_header_that_counts_them(both, autojump_clock, server):
    def hide_count(method, target, answer):
        answer.headers["server"] = server
        if method == "HEAD" or server != "MinIO":
            answer.headers.pop("x-amz-tagging-count", None)

    await both.create()
    await both.old.put("a", Tagging="k=v")
    await both.old.put("b")
    both.tamper = hide_count
    await both.run()
    assert await both.new.tags("a") == ["v"]
    assert (f"GET /{BUCKET}/b?tagging=" in both.requests) == (server != "MinIO")
    await both.run()
    assert (await both.new.tags("a"), await both.differences()) == (["v"], [])
    await both.old.tag("b", "late")
    assert await both.differences() == [("b", "its metadata, tags or lock differ")]


@pytest.mark.parametrize("status", [403, 501])
async def test_unreadable_tags_stay_and_are_reported(both, autojump_clock, status):
    def hide_tags(method, target, answer):
        answer.headers.pop("x-amz-tagging-count", None)
        answering("/a?tagging=", status)(method, target, answer)

    await both.create()
    await both.old.put("a", Tagging="k=v")
    await both.run()
    both.tamper = hide_tags
    await both.run()
    assert await both.new.tags("a") == ["v"]
    assert ["cannot be compared" in reason for _, reason in await both.differences()] == [True]


@pytest.mark.parametrize("selection", [(), (BUCKET,)])
async def test_a_bucket_that_was_deleted_at_the_source_is_a_difference(
    both, autojump_clock, selection
):
    await both.create()
    await both.run()
    await both.old.call("DeleteBucket")
    job, reported = replace(await both.job(), selection=selection), []
    await both.operations.verify(job, reported.append)
    assert reported == [(BUCKET, "", "", "the bucket was deleted at the source")]
    await both.new.call("DeleteBucket")
    assert await both.differences() == []


async def test_a_plan_finds_uploads_acls_and_checksums(both, autojump_clock, monkeypatch):
    monkeypatch.setattr(source, "EXAMPLES_MAX", 1)
    await both.create(versioned=True, ObjectOwnership="ObjectWriter")
    public = await both.old.put("public", ACL="public-read")
    await both.old.put("public")
    plain = await both.old.put("plain")
    await both.old.call("CreateMultipartUpload", "open")

    def tamper(method, target, answer):
        answer.headers["server"] = "AmazonS3"
        if plain in target:
            answer.headers = {
                name: value for name, value in answer.headers.items() if "checksum" not in name
            }

    both.tamper = tamper
    [plan] = await both.operations.plan(await both.job())
    uploads, checksums, acls = plan.omissions
    assert uploads == "open multipart uploads (1): 'open'"
    assert re.fullmatch(
        r"additional checksums \(2\): 'public' \(version \S+\) and 1 more", checksums
    )
    assert acls == f"object ACLs (1): 'public' (version {foreign(public)})"
    assert plan.unexamined == []


@pytest.mark.parametrize(
    ("part", "subject"), [("&uploads=", "open multipart uploads"), ("/a?acl", "object ACLs")]
)
async def test_a_plan_names_what_the_source_refuses_to_show(both, autojump_clock, part, subject):
    await both.create()
    await both.old.put("a")
    both.tamper = answering(part, 403)
    [plan] = await both.operations.plan(await both.job())
    assert f"{subject} (the source answered 403)" in plan.unexamined


@pytest.mark.parametrize(
    ("status", "body", "found", "unexamined"),
    [
        (200, b'{"quota": 0, "size": 2048}', ["its quota of 2,048 bytes"], 0),
        (200, b'{"quota": 0, "size": 0}', [], 0),
        (200, b"[]", [], 1),
        (403, b"", [], 1),
    ],
)
async def test_a_plan_finds_the_quota_of_minio(
    both, autojump_clock, status, body, found, unexamined
):
    def minio(method, target, answer):
        answer.headers["server"] = "MinIO"
        quota = f"/minio/admin/v3/get-bucket-quota?bucket={BUCKET}"
        answering(quota, status, body)(method, target, answer)

    await both.create()
    both.tamper = minio
    [plan] = await both.operations.plan(await both.job())
    assert (plan.omissions, len(plan.unexamined)) == (found, unexamined)
