"""Symbolic links: where they lead, who may follow them, and what is about the link itself."""

import hashlib
import json

import pytest

from tests.storage.swift.swift_harness import Answer, Client, Swift
from tests.storage.swift.swift_keys import KEY, now_s, sign_url

BODY = b"what a link leads to"
EMPTY_MD5 = hashlib.md5(b"", usedforsecurity=False).hexdigest()
TARGET_PATH = "/v1/AUTH_test/t/o%20%25"
ITSELF = "symlink=get"


def md5(data: bytes) -> str:
    return hashlib.md5(data, usedforsecurity=False).hexdigest()


async def link(client: Client, name: str, target: str = "t/o%20%25", **headers: str) -> Answer:
    return await client("PUT", "c", name, x_symlink_target=target, **headers)


@pytest.fixture
async def owner(tester: Client) -> Client:
    """The owner of the containers "c" and "t" and of the target "t/o %"."""
    await tester("PUT", "c")
    await tester("PUT", "t")
    await tester("PUT", "t", "o %", body=BODY, content_type="a/target", x_object_meta_a="1")
    return tester


async def test_a_link_reads_as_its_target(owner: Client) -> None:
    answer = await link(owner, "l", x_object_meta_b="2")
    assert (answer.status, answer["etag"]) == (201, EMPTY_MD5)
    answer = await owner("GET", "c", "l")
    assert (answer.status, answer.body, answer["etag"]) == (200, BODY, md5(BODY))
    assert (answer["content-type"], answer["x-object-meta-a"]) == ("a/target", "1")
    assert answer["content-location"] == TARGET_PATH
    assert answer.get("x-object-meta-b") is answer.get("x-symlink-target") is None
    head = await owner("HEAD", "c", "l")
    assert (head["content-length"], head["content-location"]) == (str(len(BODY)), TARGET_PATH)
    part = await owner("GET", "c", "l", range="bytes=5-5")
    assert (part.status, part.body) == (206, BODY[5:6])
    told = await owner("GET", "c", "l", if_none_match=md5(BODY))
    assert (told.status, told["content-location"]) == (304, TARGET_PATH)


async def test_a_link_itself(owner: Client) -> None:
    await link(owner, "l", x_object_meta_b="2")
    for method in ("GET", "HEAD"):
        answer = await owner(method, "c", "l", query=ITSELF)
        assert (answer.status, answer.body, answer["etag"]) == (200, b"", EMPTY_MD5)
        assert answer["content-type"] == "application/symlink"
        assert (answer["x-symlink-target"], answer["x-object-meta-b"]) == ("t/o%20%25", "2")
        assert answer.get("content-location") is answer.get("x-symlink-target-account") is None
    assert (await owner("GET", "t", "o %", query=ITSELF)).body == BODY
    assert (await owner("DELETE", "c", "l")).status == 204
    assert (await owner("GET", "t", "o %")).body == BODY


async def test_static_links_hold_to_one_etag(owner: Client) -> None:
    wrong = await link(owner, "l", x_symlink_target_etag="other")
    assert wrong.status == 409
    text = f"Object Etag '{md5(BODY)}' does not match X-Symlink-Target-Etag header 'other'"
    assert wrong.body == text.encode()
    nowhere = await link(owner, "l", "t/none", x_symlink_target_etag=EMPTY_MD5)
    assert (nowhere.status, nowhere.body) == (409, b"X-Symlink-Target does not exist")
    assert (await owner("HEAD", "c", "l", query=ITSELF)).status == 404
    assert (await link(owner, "l", x_symlink_target_etag=f'"{md5(BODY)}"')).status == 201
    assert (await owner("GET", "c", "l")).body == BODY
    itself = await owner("HEAD", "c", "l", query=ITSELF)
    assert itself["content-type"] == "a/target"
    assert itself["x-symlink-target-etag"] == md5(BODY)
    assert itself["x-symlink-target-bytes"] == str(len(BODY))
    await owner("PUT", "t", "o %", body=b"other")
    for method in ("GET", "HEAD"):
        broken = await owner(method, "c", "l", if_match=md5(BODY))
        assert (broken.status, broken["content-location"]) == (409, TARGET_PATH)
    await owner("DELETE", "t", "o %")
    assert (await owner("GET", "c", "l")).status == 404


@pytest.mark.parametrize("etag", ["", md5(BODY)])
async def test_not_too_many_links_lead_from_one_to_the_next(owner: Client, etag: str) -> None:
    more = {"x_symlink_target_etag": etag} if etag else {}
    await link(owner, "1", **more)
    await link(owner, "2", "c/1", **more)
    assert (await owner("GET", "c", "2")).body == BODY
    assert (await link(owner, "3", "c/2", **more)).status == 201
    answer = await owner("GET", "c", "3")
    assert answer.status == 409
    assert answer.body == b"Too many levels of symbolic links, maximum allowed is 2"
    if not etag:
        await link(owner, "1", "c/2")
        assert (await owner("HEAD", "c", "1")).status == 409
    assert (await owner("HEAD", "c", "3", query=ITSELF)).status == 200


async def test_static_and_dynamic_links_in_one_chain(owner: Client) -> None:
    await link(owner, "static", x_symlink_target_etag=md5(BODY))
    await link(owner, "dynamic")
    assert (await link(owner, "a", "c/static")).status == 201
    assert (await link(owner, "b", "c/dynamic", x_symlink_target_etag=md5(BODY))).status == 409
    assert (await link(owner, "b", "c/dynamic", x_symlink_target_etag=EMPTY_MD5)).status == 201
    for name in ("a", "b"):
        assert (await owner("GET", "c", name)).body == BODY
    await link(owner, "dynamic", "t/none")
    missing = await owner("GET", "c", "b")
    assert (missing.status, missing["content-location"]) == (404, "/v1/AUTH_test/t/none")
    assert (await link(owner, "b", "c/dynamic", x_symlink_target_etag=EMPTY_MD5)).status == 201


@pytest.mark.parametrize(
    ("target", "more", "status", "text"),
    [
        ("t", {}, 412, b"X-Symlink-Target header must be of the form <container name>/<object na"),
        ("/t/o", {}, 412, b"X-Symlink-Target header must be of the form"),
        ("", {}, 412, b"X-Symlink-Target header must be of the form"),
        ("c/l", {}, 400, b"Symlink cannot target itself"),
        ("%63/l", {"x_symlink_target_account": "AUTH_test"}, 400, b"Symlink cannot target itself"),
        ("t/o", {"x_symlink_target_account": "a/b"}, 412, b"Account name cannot contain slashes"),
        ("t/o", {"x_symlink_target_etag": "a;b"}, 400, b"Bad X-Symlink-Target-Etag format"),
        ("t/%00", {}, 412, b"Invalid UTF8 or contains NULL"),
        ("t/o", {"etag": md5(b"x")}, 422, b"<html><h1>Unprocessable"),
        ("t/o", {"query": "multipart-manifest=put"}, 400, b"Symlink requests require a zero"),
    ],
)
async def test_what_is_no_link(
    owner: Client, target: str, more: dict[str, str], status: int, text: bytes
) -> None:
    answer = await link(owner, "l", target, **more)
    assert answer.status == status
    assert answer.body.startswith(text)
    assert (await owner("GET", "c", "l", query=ITSELF)).status == 404


@pytest.mark.parametrize("body", [b"x", [b"x"]])
async def test_a_link_has_no_bytes(owner: Client, body: bytes | list[bytes]) -> None:
    answer = await owner("PUT", "c", "l", body=body, x_symlink_target="t/o")
    assert (answer.status, answer.body) == (400, b"Symlink requests require a zero byte body")
    assert (await owner("PUT", "c", "l", body=[], x_symlink_target="t/o")).status == 201


async def test_post_changes_the_link_and_tells_of_the_target(owner: Client) -> None:
    await link(owner, "l", x_symlink_target_etag=md5(BODY))
    answer = await owner("POST", "c", "l", x_object_meta_b="2", content_type="a/link")
    assert (answer.status, answer["location"]) == (307, TARGET_PATH)
    assert answer["x-symlink-target-etag"] == md5(BODY)
    itself = await owner("HEAD", "c", "l", query=ITSELF)
    assert (itself["content-type"], itself["x-object-meta-b"]) == ("a/link", "2")
    assert (await owner("GET", "c", "l"))["x-object-meta-a"] == "1"
    assert (await owner("POST", "t", "o %", x_symlink_target="c/l")).status == 400


async def test_listings_tell_where_links_lead(owner: Client) -> None:
    await link(owner, "d", x_symlink_target_account="AUTH_test2")
    await link(owner, "s", x_symlink_target_etag=md5(BODY))
    dynamic, static = (await owner("GET", "c", query="format=json")).json
    assert dynamic["symlink_path"] == TARGET_PATH.replace("AUTH_test", "AUTH_test2")
    assert (dynamic["bytes"], dynamic["hash"]) == (0, EMPTY_MD5)
    assert dynamic["content_type"] == "application/symlink"
    assert dynamic.keys().isdisjoint({"symlink_etag", "symlink_bytes"})
    assert (static["symlink_path"], static["symlink_etag"]) == (TARGET_PATH, md5(BODY))
    assert (static["symlink_bytes"], static["content_type"]) == (len(BODY), "a/target")
    assert b"symlink" not in (await owner("GET", "c", query="format=xml")).body.replace(
        b"application/symlink", b""
    )


async def test_who_may_not_read_the_target_may_not_follow(swift: Swift, owner: Client) -> None:
    theirs = swift.clients["test2:tester2"]
    await theirs("PUT", "c")
    into = {"x_symlink_target": "t/o%20%25", "x_symlink_target_account": "AUTH_test"}
    assert (await theirs("PUT", "c", "l", **into)).status == 201
    assert (await theirs("PUT", "c", "s", x_symlink_target_etag=md5(BODY), **into)).status == 403
    refused = await theirs("GET", "c", "l")
    assert (refused.status, refused["content-location"]) == (403, TARGET_PATH)
    assert (await theirs("COPY", "c", "l", destination="c/copy")).status == 403
    assert (await theirs("HEAD", "c", "l", query=ITSELF))["x-symlink-target-account"] == "AUTH_test"
    await owner("POST", "t", x_container_read="test2:tester2")
    assert (await theirs("GET", "c", "l")).body == BODY
    assert (await theirs("PUT", "c", "s", x_symlink_target_etag=md5(BODY), **into)).status == 201
    await theirs("POST", "c", x_container_read=".r:*")
    anyone = await swift.anonymous.request("GET", "/v1/AUTH_test2/c/l")
    assert (anyone.status, anyone["content-location"]) == (401, TARGET_PATH)


@pytest.mark.parametrize("level", ["account", "container"])
async def test_temporary_urls_reach_as_far_as_their_key(
    swift: Swift, owner: Client, level: str
) -> None:
    names = ["c"] if level == "container" else []
    await owner("POST", *names, **{f"x_{level}_meta_temp_url_key": KEY})
    await owner("PUT", "c", "o", body=BODY)
    await link(owner, "out")
    await link(owner, "in", "c/o")
    for name, status in (("in", 200), ("out", 200 if level == "account" else 401)):
        path = owner.path("c", name)
        query = sign_url(now_s(swift), "GET", path)
        assert (await swift.anonymous.request("GET", path, query=query)).status == status
    query = sign_url(now_s(swift), "PUT", owner.path("c", "new"))
    headers = {"x-symlink-target": "c/o"}
    put = await swift.anonymous.request("PUT", owner.path("c", "new"), headers, b"", query=query)
    assert put.status == 400


async def test_copies_are_of_the_target_or_of_the_link(swift: Swift, owner: Client) -> None:
    await link(owner, "l", x_object_meta_b="2")
    answer = await owner("COPY", "c", "l", destination="c/whole")
    assert (answer.status, answer["x-copied-from"]) == (201, "c/l")
    assert answer.get("content-location") is None
    whole = await owner("GET", "c", "whole", query=ITSELF)
    assert (whole.body, whole.get("content-location")) == (BODY, None)
    assert (await owner("COPY", "c", "l", destination="c/m", query=ITSELF)).status == 201
    assert (await owner("PUT", "c", "n", x_copy_from="c/l", query=ITSELF)).status == 201
    for name in ("m", "n"):
        assert (await owner("HEAD", "c", name, query=ITSELF))["x-object-meta-b"] == "2"
        assert (await owner("GET", "c", name)).body == BODY
    assert (await owner("COPY", "c", "l", destination="t/o%20%25", query=ITSELF)).status == 400
    made = await owner("PUT", "c", "p", x_copy_from="c/whole", x_symlink_target="t/o")
    assert made.status == 400


async def test_a_copied_link_leads_into_the_account_that_it_lies_in(
    swift: Swift, owner: Client
) -> None:
    await link(owner, "l")
    theirs = swift.clients["test2:tester2"]
    await theirs("PUT", "c")
    for container in ("c", "t"):
        await owner("POST", container, x_container_read="test2:tester2")
    source = {"x_copy_from": "c/l", "x_copy_from_account": "AUTH_test"}
    assert (await theirs("PUT", "c", "l", query=ITSELF, **source)).status == 201
    answer = await theirs("GET", "c", "l")
    assert (answer.status, answer["content-location"]) == (404, "/v1/AUTH_test2/t/o%20%25")
    source["x_symlink_target_account"] = "AUTH_test"
    assert (await theirs("PUT", "c", "l", query=ITSELF, **source)).status == 201
    assert (await theirs("GET", "c", "l")).body == BODY


async def test_a_copied_static_link_is_checked_again(owner: Client) -> None:
    await link(owner, "l", x_symlink_target_etag=md5(BODY))
    assert (await owner("COPY", "c", "l", destination="c/m", query=ITSELF)).status == 201
    assert (await owner("HEAD", "c", "m", query=ITSELF))["x-symlink-target-etag"] == md5(BODY)
    await owner("PUT", "t", "o %", body=b"other")
    assert (await owner("COPY", "c", "l", destination="c/n", query=ITSELF)).status == 409


async def put_manifest(client: Client, name: str, *paths: str) -> Answer:
    body = json.dumps([{"path": path} for path in paths]).encode()
    return await client("PUT", "c", name, query="multipart-manifest=put", body=body)


async def test_links_to_static_large_objects(owner: Client) -> None:
    assert (await put_manifest(owner, "slo", "/t/o %")).status == 201
    slo = await owner("HEAD", "c", "slo")
    await link(owner, "d", "c/slo")
    answer = await owner("GET", "c", "d")
    assert (answer.body, answer["etag"]) == (BODY, slo["etag"])
    assert answer["content-location"] == "/v1/AUTH_test/c/slo"
    manifest = await owner("GET", "c", "d", query="multipart-manifest=get")
    assert [entry["hash"] for entry in manifest.json] == [md5(BODY)]
    assert (await link(owner, "s", "c/slo", x_symlink_target_etag=slo["etag"])).status == 409
    etag = slo["x-manifest-etag"]
    assert (await link(owner, "s", "c/slo", x_symlink_target_etag=etag)).status == 201
    assert (await owner("GET", "c", "s")).body == BODY
    listed = (await owner("GET", "c", query="format=json&prefix=s&end_marker=sa")).json[0]
    assert (listed["slo_etag"], listed["symlink_bytes"]) == (slo["etag"], len(BODY))
    assert (listed["bytes"], listed["hash"]) == (0, EMPTY_MD5)


async def test_segments_may_be_links(swift: Swift, owner: Client) -> None:
    await link(owner, "l")
    assert (await put_manifest(owner, "slo", "/c/l", "/c/l")).status == 201
    answer = await owner("GET", "c", "slo")
    assert (answer.body, answer.get("content-location")) == (BODY * 2, None)
    assert (await put_manifest(owner, "outer", "/c/slo")).status == 201
    assert (await owner("GET", "c", "outer", range="bytes=-4")).body == BODY[-4:]
    await owner("POST", "c", x_container_read="test:tester3")
    colleague = swift.clients["test:tester3"]
    assert (await colleague("GET", "c", "slo")).status == 409
    await owner("POST", "t", x_container_read="test:tester3")
    assert (await colleague("GET", "c", "slo")).body == BODY * 2
    await owner("PUT", "t", "o %", body=b"other")
    assert (await owner("GET", "c", "slo")).status == 409
    deleted = await owner("DELETE", "c", "outer", query="multipart-manifest=delete")
    assert deleted.status == 200
    assert (await owner("GET", "c")).body == b""
    assert (await owner("GET", "t", "o %")).body == b"other"


async def test_not_too_many_manifests_lie_in_each_other(owner: Client) -> None:
    inner = "/t/o %"
    for number in range(10):
        await link(owner, f"l{number}", inner[1:].replace(" %", "%20%25"))
        assert (await put_manifest(owner, f"m{number}", f"/c/l{number}")).status == 201
        inner = f"/c/m{number}"
    assert (await owner("GET", "c", "m9")).body == BODY
    assert (await put_manifest(owner, "m10", inner)).status == 201
    assert (await owner("GET", "c", "m10")).status == 409


async def test_segments_lie_in_the_account_of_their_manifest(swift: Swift, owner: Client) -> None:
    theirs = swift.clients["test2:tester2"]
    await theirs("PUT", "c")
    await owner("POST", "t", x_container_read="test2:tester2")
    into = {"x_symlink_target": "t/o%20%25", "x_symlink_target_account": "AUTH_test"}
    await theirs("PUT", "c", "l", **into)
    answer = await put_manifest(theirs, "slo", "/c/l")
    assert answer.status == 400
    assert b"Links to other accounts cannot be segments" in answer.body


async def test_links_to_dynamic_large_objects(owner: Client) -> None:
    await owner("PUT", "t", "s/1", body=b"1")
    await owner("PUT", "t", "s/2", body=b"2")
    await owner("PUT", "t", "dlo", x_object_manifest="t/s/")
    await link(owner, "l", "t/dlo")
    answer = await owner("GET", "c", "l")
    assert (answer.body, answer["content-location"]) == (b"12", "/v1/AUTH_test/t/dlo")


async def test_links_are_kept_as_versions(owner: Client) -> None:
    await owner("POST", "c", x_versions_enabled="true")
    version = (await link(owner, "l"))["x-object-version-id"]
    await owner("PUT", "c", "l", body=b"no link")
    assert (await owner("GET", "c", "l")).body == b"no link"
    query = f"version-id={version}"
    assert (await owner("GET", "c", "l", query=query)).body == BODY
    itself = await owner("GET", "c", "l", query=f"{query}&{ITSELF}")
    assert (itself.body, itself["x-symlink-target"]) == (b"", "t/o%20%25")
    listed = (await owner("GET", "c", query="versions")).json
    assert [entry.get("symlink_path") for entry in listed] == [None, TARGET_PATH]
    assert (await owner("PUT", "c", "l", query=query)).status == 201
    assert (await owner("GET", "c", "l")).body == BODY


async def test_pages_of_a_site_may_be_links(swift: Swift, owner: Client) -> None:
    await link(owner, "index.html")
    await link(owner, "404error.html")
    await owner("POST", "c", x_container_meta_web_index="index.html")
    await owner("POST", "c", x_container_read=".r:*,.rlistings")
    await owner("POST", "c", x_container_meta_web_error="error.html")
    await owner("POST", "t", x_container_read=".r:*")
    assert (await swift.anonymous.request("GET", "/v1/AUTH_test/c/")).body == BODY
    missing = await swift.anonymous.request("GET", "/v1/AUTH_test/c/none")
    assert (missing.status, missing.body) == (404, BODY)


async def test_info_tells_of_links(swift: Swift) -> None:
    about = (await swift.anonymous.request("GET", "/info")).json
    assert about["symlink"] == {"symloop_max": 2, "static_links": True}
