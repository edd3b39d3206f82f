"""Older versions in a container of their own: X-Versions-Location and X-History-Location."""

import json
from typing import Any
from urllib.parse import quote

import pytest
import trio

from storage.model.master_keys import CONTENT_KEY
from storage.proxy.engine import Attributes, BytesBody
from storage.swift.versions.location import FLAGS, VERSIONS
from tests.distinct import distinct_bytes
from tests.storage.swift.swift_harness import Client, Swift, swift_api

MARKER = "application/x-deleted;swift_versions_deleted=1"
STACK, HISTORY = "x_versions_location", "x_history_location"
both = pytest.mark.parametrize("flag", [STACK, HISTORY])


async def archived(client: Client, *fields: str) -> list[Any]:
    """Return a field of each version in the archive, the oldest first."""
    listed = (await client("GET", "old %", query="format=json")).json
    return [entry[field] for entry in listed for field in fields]


async def bodies(client: Client) -> list[bytes]:
    return [(await client("GET", "old %", name)).body for name in await archived(client, "name")]


async def keep(client: Client, flag: str) -> None:
    """Have "c" keep its older versions in "old %"."""
    await client("PUT", "old %")
    await client("PUT", "c", **{flag: "old%20%25"})


async def put(client: Client, *contents: bytes) -> None:
    for content in contents:
        assert (await client("PUT", "c", "é", body=content)).status == 201


@both
async def test_what_is_replaced_is_kept(tester: Client, flag: str) -> None:
    await keep(tester, flag)
    assert (await tester("HEAD", "c"))[flag.replace("_", "-")] == "old%20%25"
    answer = await tester("PUT", "c", "é", body=b"1", content_type="a/b", x_object_meta_a="1")
    assert answer.status == 201
    assert await archived(tester, "name") == []
    await tester("POST", "c", "é", x_object_meta_a="2", content_type="a/b")
    stamp = (await tester("HEAD", "c", "é"))["x-timestamp"]
    await put(tester, b"2", b"3")
    names = await archived(tester, "name")
    assert names[0] == f"002é/{stamp}"
    assert await bodies(tester) == [b"1", b"2"]
    kept = await tester("HEAD", "old %", names[0])
    assert (kept["content-type"], kept["x-object-meta-a"]) == ("a/b", "2")
    assert (await tester("GET", "c", "é")).body == b"3"


@both
async def test_every_way_to_write_keeps_versions(tester: Client, flag: str) -> None:
    await keep(tester, flag)
    await put(tester, b"1")
    await tester("PUT", "c", "other", body=b"o")
    await tester("COPY", "c", "other", destination="c/%C3%A9")
    manifest = json.dumps([{"path": "/c/other"}]).encode()
    await tester("PUT", "c", "é", query="multipart-manifest=put", body=manifest)
    await put(tester, b"2")
    assert await bodies(tester) == [b"1", b"o", b"o"]
    last = (await archived(tester, "name"))[-1]
    assert (await tester("HEAD", "old %", last))["x-static-large-object"] == "True"
    report = await tester.request(
        "POST", "/v1/AUTH_test", {"accept": "application/json"}, b"c/%C3%A9", query="bulk-delete"
    )
    assert report.json["Number Deleted"] == 1
    assert len(await archived(tester, "name")) == (2 if flag == STACK else 5)


async def test_deletions_bring_the_version_before_back(tester: Client) -> None:
    await keep(tester, STACK)
    await tester("PUT", "c", "é", body=b"1", content_type="a/b", x_object_meta_a="1")
    await put(tester, b"2", b"3")
    for content in (b"2", b"1"):
        assert (await tester("DELETE", "c", "é")).status == 204
        assert (await tester("GET", "c", "é")).body == content
    head = await tester("HEAD", "c", "é")
    assert (head["content-type"], head["x-object-meta-a"]) == ("a/b", "1")
    assert await archived(tester, "name") == []
    assert (await tester("DELETE", "c", "é")).status == 204
    assert (await tester("DELETE", "c", "é")).status == 404


async def test_deletions_are_kept_as_history(tester: Client) -> None:
    await keep(tester, HISTORY)
    await put(tester, b"1", b"2")
    assert (await tester("DELETE", "c", "é")).status == 204
    assert (await tester("GET", "c", "é")).status == 404
    assert await bodies(tester) == [b"1", b"2", b""]
    assert (await archived(tester, "content_type"))[-1] == MARKER
    await trio.sleep(0.002)
    assert (await tester("DELETE", "c", "é")).status == 404
    assert (await archived(tester, "content_type"))[-2:] == [MARKER, MARKER]
    restored = (await archived(tester, "name"))[0]
    answer = await tester("PUT", "c", "é", x_copy_from=f"old%20%25/{quote(restored)}")
    assert answer.status == 201
    assert (await tester("GET", "c", "é")).body == b"1"
    assert len(await archived(tester, "name")) == 4


async def test_a_stack_undoes_the_deletions_of_a_history(tester: Client) -> None:
    await keep(tester, HISTORY)
    await put(tester, b"1", b"2")
    await tester("DELETE", "c", "é")
    await trio.sleep(0.002)
    await tester("DELETE", "c", "é")
    await tester("POST", "c", x_versions_location="old%20%25")
    head = await tester("HEAD", "c")
    assert (head.get("x-versions-location"), head.get("x-history-location")) == ("old%20%25", None)
    assert (await tester("DELETE", "c", "é")).status == 204
    assert (await tester("GET", "c", "é")).status == 404
    assert len(await archived(tester, "name")) == 3
    assert (await tester("DELETE", "c", "é")).status == 204
    assert (await tester("GET", "c", "é")).body == b"2"
    assert await bodies(tester) == [b"1"]
    assert (await tester("DELETE", "c", "é")).status == 204
    assert (await tester("GET", "c", "é")).body == b"1"


async def test_an_object_above_a_deletion_is_deleted(tester: Client) -> None:
    await keep(tester, HISTORY)
    await put(tester, b"1")
    await tester("DELETE", "c", "é")
    await trio.sleep(0.002)
    await put(tester, b"2")
    await tester("POST", "c", x_versions_location="old%20%25")
    assert (await tester("DELETE", "c", "é")).status == 204
    assert (await tester("GET", "c", "é")).status == 404
    assert await bodies(tester) == [b"1", b""]


@both
async def test_links_are_kept_as_links(tester: Client, flag: str) -> None:
    await keep(tester, flag)
    await tester("PUT", "c", "target", body=b"1")
    await tester("PUT", "c", "é", x_symlink_target="c/target")
    await put(tester, b"no link")
    name = (await archived(tester, "name"))[0]
    itself = await tester("GET", "old %", name, query="symlink=get")
    assert (itself.body, itself["x-symlink-target"]) == (b"", "c/target")
    assert (await tester("GET", "old %", name)).body == b"1"
    if flag == STACK:
        await tester("DELETE", "c", "é")
        assert (await tester("GET", "c", "é")).body == b"1"


@both
async def test_without_its_archive_nothing_is_replaced(tester: Client, flag: str) -> None:
    await tester("PUT", "c", **{flag: "none"})
    await put(tester, b"1")
    assert (await tester("PUT", "c", "é", body=b"2")).status == 412
    assert (await tester("GET", "c", "é")).body == b"1"
    assert (await tester("DELETE", "c", "é")).status == (204 if flag == STACK else 412)


@both
async def test_a_name_that_the_archive_cannot_have(tester: Client, flag: str) -> None:
    await keep(tester, flag)
    name = "n" * 1010
    assert (await tester("PUT", "c", name, body=b"1")).status == 201
    assert (await tester("PUT", "c", name, body=b"2")).status == 412
    assert (await tester("GET", "c", name)).body == b"1"


@both
async def test_what_must_be_true_is_judged_before_anything_is_kept(
    tester: Client, flag: str
) -> None:
    await keep(tester, flag)
    await put(tester, b"1")
    assert (await tester("PUT", "c", "é", body=b"2", if_none_match="*")).status == 412
    assert (await tester("DELETE", "c", "é", if_match="other")).status == 412
    assert (await tester("DELETE", "c", "é", x_if_delete_at="4000000000")).status == 412
    assert await archived(tester, "name") == []
    assert (await tester("GET", "c", "é")).body == b"1"


@both
async def test_who_may_write_needs_no_right_to_the_archive(
    swift: Swift, tester: Client, flag: str
) -> None:
    await keep(tester, flag)
    await tester("POST", "c", x_container_write="test:tester3")
    colleague = swift.clients["test:tester3"]
    await put(colleague, b"1", b"2")
    assert await bodies(tester) == [b"1"]
    assert (await colleague("GET", "old %")).status == 403
    assert (await colleague("DELETE", "c", "é")).status == 204
    stranger = swift.client("test2:tester2")
    assert (await stranger("PUT", "c", "é", body=b"3")).status == 403
    assert (await colleague("POST", "c", **{flag: "other"})).status == 403


async def test_the_headers_of_a_container(tester: Client) -> None:
    await keep(tester, STACK)
    two = await tester("POST", "c", x_versions_location="a", x_history_location="b")
    assert (two.status, two.body) == (
        400,
        b"Only one of x-versions-location or x-history-location may be specified",
    )
    assert (await tester("POST", "c", x_versions_location="a/b")).status == 412
    assert (await tester("POST", "c", x_versions_enabled="true")).status == 400
    for headers, held in (
        ({"x_versions_location": "", "x_history_location": "b"}, (None, "b")),
        ({"x_remove_history_location": "x", "x_versions_location": "c"}, ("c", None)),
        ({"x_history_location": ""}, (None, None)),
        ({"x_history_location": "b"}, (None, "b")),
        ({"x_remove_versions_location": "x"}, (None, None)),
        ({"x_versions_enabled": "true"}, (None, None)),
    ):
        assert (await tester("POST", "c", **headers)).status == 204
        head = await tester("HEAD", "c")
        assert tuple(head.get(name) for name in FLAGS) == held
    assert (await tester("POST", "c", x_versions_location="a")).status == 400


async def test_the_null_version_is_the_current_object(tester: Client) -> None:
    await keep(tester, STACK)
    await put(tester, b"1", b"2")
    assert (await tester("DELETE", "c", "é", query="version-id=null")).status == 204
    assert (await tester("GET", "c", "é")).body == b"1"


@both
async def test_of_writes_at_once_each_is_kept_or_refused(tester: Client, flag: str) -> None:
    await keep(tester, flag)
    await put(tester, b"first")
    contents = [b"%d" % number for number in range(20)]
    accepted: set[bytes] = set()

    async def write(content: bytes) -> None:
        answer = await tester("PUT", "c", "é", body=content)
        assert answer.status in (201, 503)
        if answer.status == 201:
            accepted.add(content)

    async with trio.open_nursery() as nursery:
        for content in contents:
            nursery.start_soon(write, content)
    current = (await tester("GET", "c", "é")).body
    assert accepted
    assert {*await bodies(tester), current} >= accepted | {b"first"}


async def test_info_tells_of_them(swift: Swift) -> None:
    about = (await swift.anonymous.request("GET", "/info")).json
    assert about["versioned_writes"] == {"allowed_flags": [VERSIONS, "x-history-location"]}


@both
@pytest.mark.parametrize("size_bytes", [1, 5000])
@pytest.mark.parametrize(
    ("policy", "devices", "full"), [("1", 1, 1), ("3", 3, 2), ("ec:2+1", 3, 3)]
)
async def test_deletions_work_on_full_devices(flag, size_bytes, policy, devices, full):
    async with swift_api(devices=devices, replicas=devices, policies=[policy]) as api:
        tester, versions = (
            api.clients["test:tester"],
            [distinct_bytes(size_bytes, n) for n in (1, 2)],
        )
        await keep(tester, flag)
        await put(tester, *versions)
        writers = [device.writer for device in api.memory.devices.values()][:full]
        for writer in writers:
            writer._floor_bytes = 2**62
        assert (await tester("PUT", "c", "é", body=b"3")).status == 507
        assert (await tester("DELETE", "c", "é")).status == 204
        current = await tester("GET", "c", "é")
        if flag == HISTORY:
            assert (current.status, await bodies(tester)) == (404, [*versions, b""])
        else:
            assert (current.body, await bodies(tester)) == (versions[0], [])
            assert (await tester("COPY", "c", "é", destination="c/copy")).status == 507
        assert (await tester("POST", "c", x_remove_versions_location="1")).status == 204


@both
async def test_an_owner_can_delete_although_no_version_can_be_moved(swift, tester, flag):
    await keep(tester, flag)
    await put(tester, b"1", b"2")
    await tester("POST", "c", x_container_write="test:tester3")
    for device in swift.memory.devices.values():
        device.writer._reserve_bytes = 2**62
    refused = await tester("DELETE", "c", "é")
    assert (refused.status, b"?version-id=null" in refused.body) == (507, True)
    guest = swift.clients["test:tester3"]
    assert (await guest("DELETE", "c", "é", query="version-id=null")).status == 507
    assert (await tester("DELETE", "c", "é", query="version-id=null", if_match="x")).status == 412
    assert (await tester("GET", "c", "é")).body == b"2"

    assert (await tester("DELETE", "c", "é", query="version-id=null")).status == 204
    assert ((await tester("GET", "c", "é")).status, await bodies(tester)) == (404, [b"1"])
    for path in (("old %", *await archived(tester, "name")), ("old %",), ("c",)):
        assert (await tester("DELETE", *path)).status == 204


async def test_a_backup_under_a_revoked_key_is_archived(swift: Swift, tester: Client) -> None:
    await keep(tester, STACK)
    store, attributes = swift.memory.store, Attributes("", {}, {CONTENT_KEY: "old"})
    await store.put_object(await store.container("AUTH_test", "c"), "é", attributes, BytesBody())
    for device in swift.memory.devices.values():
        device.writer.revoked_keys = lambda: ["old"]
    await put(tester, b"new")
    assert (await tester("DELETE", "c", "é")).status == 204
