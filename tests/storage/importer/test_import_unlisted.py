"""A source that behaves like MinIO: it hides keys, strips leading slashes and ignores ACLs."""

import json
import re

import pytest
import trio

from atoll.aws.regions import Region
from atoll.errors import OperatorError
from atoll.failures import ForbiddenError
from atoll.object_store import Reader
from storage.importer.key_file import parse_keys
from storage.s3.access.veto import ForeignRequest, Veto
from storage.s3.configuration import Configurations
from storage.services.iam import Iam
from storage.services.policy import check_policy
from tests.storage.importer.migration import BUCKET, SECRET
from tests.storage.s3.iam.iam_harness import iam_of, make_user, policy

HIDDEN = "photo/thumbnail"
KEYS = {BUCKET: [HIDDEN, "photo", "typo"]}


def like_minio(method, target, answer):
    answer.headers["server"] = "MinIO"
    if method == "GET":
        hidden = rb"<(Contents|Version|DeleteMarker)><Key>(photo)?(/|%2F).*?</\1>"
        answer.body = re.sub(hidden, b"", answer.body)
        answer.headers["content-length"] = str(len(answer.body))


@pytest.fixture(params=[False, True], ids=["plain", "versioned"])
async def minio(both, request, autojump_clock):
    await both.create(versioned=request.param)
    for key in ("photo", "/photo", HIDDEN, HIDDEN):
        await trio.sleep(0.123)
        await both.old.put(key)
    both.tamper = like_minio
    return both


async def test_reads_fall_through_until_finish_and_what_they_found_is_copied(minio, autojump_clock):
    for step in (minio.start, minio.copy):
        job = await step()
        assert (await minio.new.get(HIDDEN), await minio.new.get("no")) == (b"data", "NoSuchKey")
    assert await minio.differences() == [(HIDDEN, "it is missing here")]
    with pytest.raises(OperatorError, match="still served from the source"):
        await minio.operations.finish(job, force=False)
    await minio.operations.finish(await minio.run(), force=False)
    minio.requests.clear()
    assert (await minio.new.get(HIDDEN), await minio.new.get("no")) == (b"data", "NoSuchKey")
    assert minio.requests == []


@pytest.mark.sample(minio=[True])
async def test_named_keys_are_planned_copied_verified_and_followed(minio, autojump_clock):
    [plan] = await minio.operations.plan(await minio.job(), KEYS)
    assert plan.objects == 2
    assert "'typo'" in " ".join(await minio.start(keys=KEYS))
    await minio.copy()
    assert await minio.new.keys() == ["photo", HIDDEN]
    assert await minio.differences(keys=KEYS) == [("typo", "neither side has this key")]
    for body in (b"1", b"2", b"3"):
        await minio.old.put(HIDDEN, body)
        await minio.run()
        assert (await minio.new.get(HIDDEN), await minio.differences()) == (body, [])
    await minio.old.call("DeleteObject", HIDDEN)
    await minio.run(deletes=True)
    assert (await minio.new.get(HIDDEN), await minio.differences()) == ("NoSuchKey", [])
    with pytest.raises(OperatorError, match="bucket 'other'"):
        await minio.start(keys={"other": ["a"]})


async def test_a_key_that_becomes_hidden_is_not_deleted(minio, autojump_clock):
    minio.tamper = lambda *_: None
    await minio.run()
    before, minio.tamper = await minio.new.versions(), like_minio
    await minio.run(deletes=True)
    assert (await minio.new.versions(), await minio.differences()) == (before, [])


async def test_a_hidden_key_that_was_deleted_here_stays_deleted(minio, autojump_clock):
    await minio.run()
    await minio.new.call("DeleteObject", HIDDEN)
    job = await minio.run(keys=KEYS)
    assert (await minio.new.get(HIDDEN), await minio.differences()) == ("NoSuchKey", [])
    await minio.operations.finish(job, force=False)


async def test_a_leading_slash_evades_neither_a_denial_nor_a_deletion(minio, autojump_clock):
    await minio.run()
    assert await minio.new.get("/photo") == b"data"
    denial = {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject"}
    denial["Resource"] = f"arn:aws:s3:::{BUCKET}/photo"
    await minio.new.call("PutBucketPolicy", Policy=json.dumps({"Statement": [denial]}))
    assert await minio.new.get("/photo") == "AccessDenied"
    store = minio.target.memory.store
    veto, container = Veto(Configurations(store)), await store.container("AUTH_test", BUCKET)
    for key, is_denied in (("/photo", True), ("//photo", True), ("/other", False)):
        through_swift = ForeignRequest({}, None, 0, ["s3:GetObject"], key, {}, lambda: None)
        assert await veto.denies(container, through_swift) == is_denied
        assert await veto.forbids(container, None, "s3:GetObject", key) == is_denied
    await minio.new.call("DeleteBucketPolicy")
    await minio.new.call("DeleteObject", "photo")
    assert await minio.new.get("/photo") == "NoSuchKey"


async def test_a_leading_slash_evades_no_identity_policy_in_a_service(minio, autojump_clock):
    await minio.run()
    s3, store = minio.target, minio.operations.store
    rights = policy("Allow", "s3:*"), policy("Deny", "s3:*", f"arn:aws:s3:::{BUCKET}/photo")
    user = await make_user(iam_of(s3.clients["test:tester"]), "ann", *rights)
    iam = Iam(store, {}, s3.keys, SECRET, Region(), store.world)
    principal = (await iam.find_signatory(user.access_key, "", {"headers": ()})).principal
    reader = Reader(project_id="test", user_id="", is_owner=False, principal=principal)
    await check_policy(store, reader, BUCKET, [HIDDEN])
    with pytest.raises(ForbiddenError, match="s3:GetObject"):
        await check_policy(store, reader, BUCKET, ["/photo"])


async def test_risks_are_named_and_acls_are_ignored(minio, autojump_clock):
    job = await minio.run()
    [plan], verified = await minio.operations.plan(job), await minio.operations.verify(job, print)
    for subject in (HIDDEN, "leading slashes", "CORS"):
        assert all(subject in " ".join(result.risks) for result in (plan, verified))
    await minio.operations.finish(job, force=False)
    admin = iam_of(minio.target.clients["test:tester"])
    uploader = await make_user(admin, "ann", policy("Allow", "s3:PutObject"))
    for acl in ("private", "bucket-owner-full-control", "public-read"):
        await uploader.call("PutObject", Bucket=BUCKET, Key="new", ACL=acl)
    assert (await minio.target.anonymous.request("GET", f"/{BUCKET}/new")).status == 403


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_key_file_is_read_in_any_encoding(encoding):
    text = "a/é b\r\n\r\ns3://a//lead\nb/c/d"
    assert parse_keys(text.encode(encoding)) == {"a": {"é b", "/lead"}, "b": {"c/d"}}


@pytest.mark.parametrize("line", [b"key", b"a/", b"/key", b"a/\xe9", b"a/" + b"k" * 1025], ids=len)
def test_an_invalid_line_is_named(line):
    with pytest.raises(OperatorError, match="line 2"):
        parse_keys(b"a/b\n" + line)
