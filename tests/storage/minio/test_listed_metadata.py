"""Listings with MinIO's `metadata=true`, on which `mc find --tags` and `--metadata` rely."""

from urllib.parse import parse_qsl

import pytest

from storage.model.header_text import decode
from storage.proxy.engine import Attributes, BytesBody
from tests.storage.s3.bucket_steps import BUCKET, make_bucket, set_policy
from tests.storage.s3.s3_harness import s3_api

LISTINGS = {
    "": "ListBucketResult",
    "list-type=2": "ListBucketResult",
    "versions": "ListVersionsResult",
}


@pytest.fixture
async def s3():
    async with s3_api() as api:
        await make_bucket(api.clients["test:tester"])
        yield api


@pytest.fixture
def owner(s3):
    return s3.clients["test:tester"]


async def put(client, key, **parameters):
    await client.call("PutObject", Bucket=BUCKET, Key=key, Body=b"1", **parameters)


async def listed(client, query):
    """Return the key, tags and metadata of each entry, or the error's code."""
    answer = await client.request("GET", f"/{BUCKET}", f"{query}&metadata=true".lstrip("&"))
    if answer.status != 200:
        return answer.code
    return [
        (
            entry.value("Key"),
            dict(parse_qsl(entry.value("UserTags") or "")),
            {field.name: field.text for field in entry.find("UserMetadata") or ()},
        )
        for entry in answer.xml(LISTINGS[query.partition("&")[0]])
        if entry.value("Key")
    ]


@pytest.mark.parametrize("query", LISTINGS)
async def test_each_object_has_its_own_tags_and_metadata(owner, query):
    expected = []
    for key in map(str, range(10, 30)):
        headers = {"ContentType": f"a/{key}", "CacheControl": "no-cache"}
        await put(owner, key, Tagging=f"n={key}&a+b=c%2B", Metadata={"a1b-c": f"<{key}"}, **headers)
        metadata = {"content-type": f"a/{key}", "cache-control": "no-cache"}
        expected.append((key, {"n": key, "a b": "c+"}, metadata | {"X-Amz-Meta-A1b-C": f"<{key}"}))
    await put(owner, "a/b")
    assert await listed(owner, f"{query}&delimiter=%2F") == expected
    plain = await owner.request("GET", f"/{BUCKET}", f"{query}&metadata=false".lstrip("&"))
    assert b"User" not in plain.body


async def test_each_version_has_its_own_tags(s3, owner):
    await put(owner, "a", Tagging="n=0")
    status = {"Status": "Enabled"}
    await owner.call("PutBucketVersioning", Bucket=BUCKET, VersioningConfiguration=status)
    await put(owner, "a", Tagging="n=1")
    await owner.call("DeleteObject", Bucket=BUCKET, Key="a")
    await put(owner, "a", Tagging="n=2")
    tags = [tags for _, tags, _ in await listed(owner, "versions")]
    assert tags == [{"n": "2"}, {}, {"n": "1"}, {"n": "0"}]
    await set_policy(owner, {"Action": ["s3:List*", "s3:GetObject", "s3:GetObjectTagging"]})
    assert (await listed(s3.anonymous, "versions&max-keys=1"))[0][1] == {"n": "2"}
    assert await listed(s3.anonymous, "versions") == "AccessDenied"


@pytest.mark.parametrize("query", LISTINGS)
async def test_what_the_caller_may_not_read_is_neither_shown_nor_denied_to_exist(s3, owner, query):
    await put(owner, "bare")
    await put(owner, "described", Metadata={"owner": "ann"})
    await put(owner, "tagged", Tagging="keep=yes")
    for action, refused in (
        ("s3:ListBucket", {"described", "tagged"}),
        ("s3:GetObject", {"tagged"}),
        ("s3:GetObjectTagging", {"described"}),
    ):
        await set_policy(owner, {"Action": ["s3:List*", action]})
        for key in ("bare", "described", "tagged"):
            entries = await listed(s3.anonymous, f"{query}&prefix={key}")
            assert (entries == "AccessDenied") == (key in refused)
            if key not in refused:
                assert bool(entries[0][2]) == (action == "s3:GetObject")


async def test_metadata_that_xml_cannot_hold_is_counted(s3, owner):
    store = s3.memory.store
    metadata = {"a+b": "1", "bell": "\a", "text": "ä", "latin": decode(b"\xe4")}
    container = await store.container("AUTH_test", BUCKET)
    await store.put_object(
        container, "a", Attributes("a/b", metadata, {}), BytesBody(), size_bytes=0
    )
    assert (await listed(owner, "list-type=2"))[0][2] == {
        "content-type": "a/b",
        "X-Amz-Meta-Text": "ä",
        "X-Amz-Meta-Latin": "ä",
        "x-amz-missing-meta": "2",
    }


@pytest.mark.parametrize("query", LISTINGS)
async def test_an_object_whose_record_is_missing_is_not_listed_as_untagged(
    s3, owner, monkeypatch, query
):
    for key in "ab":
        await put(owner, key, Tagging="keep=yes")
    find, reads = s3.memory.store.object, []

    async def without_a(container, name, version=None):
        reads.append(name)
        return None if name == "a" else await find(container, name, version)

    monkeypatch.setattr(s3.memory.store, "object", without_a)
    assert [key for key, _, _ in await listed(owner, query)] == ["b"]
    reads.clear()
    page = await owner.request("GET", f"/{BUCKET}", f"{query}&metadata=true&max-keys=1".lstrip("&"))
    assert (b"<Key>" in page.body, b"<Next" in page.body, reads) == (False, True, ["a"])
