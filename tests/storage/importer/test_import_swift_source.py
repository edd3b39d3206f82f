"""Swift as a source, against canned answers. A long test imports a real Swift."""

import json
from collections.abc import Callable
from typing import Any

import pytest
import trio

from atoll.world import Stream, World
from atoll.world.simulated import simulated_world
from storage.importer.buckets import prepare_account
from storage.importer.large_objects import read_manifest
from storage.importer.source import Scan, Settings, SourceAddress, SourceError, retrying
from storage.importer.survey import Verifier
from storage.importer.swift_client import sign_in
from storage.importer.swift_source import SwiftSource
from storage.model.object import tombstone
from storage.model.timestamp import ZERO
from storage.swift.large_objects.slo_manifest import md5

ACCOUNT = "http://swift/v1/AUTH_p"
ADDRESS = SourceAddress(
    kind="swift", url="http://swift/v3", user="u", project="p", storage_url=ACCOUNT
)
LINE = {
    "name": "a",
    "bytes": 1,
    "hash": "0" * 32,
    "content_type": "text/plain",
    "last_modified": "2020-01-01T00:00:00.123450",
}


async def serve(
    nursery: trio.Nursery, listing: Callable[[bytes], tuple[int, Any]], headers: str = ""
) -> World:
    """Be Keystone, which numbers its tokens, and a Swift that answers with a listing."""
    world, tokens = simulated_world(0), iter(range(9))
    listener = await world.network.listen("swift:80")
    endpoints = [
        {"interface": "admin", "url": "http://no"},
        {"interface": "public", "url": ACCOUNT},
    ]
    catalog = {"token": {"catalog": [{"type": "object-store", "endpoints": endpoints}]}}

    async def answer(stream: Stream) -> None:
        while request := await stream.receive():
            if request.startswith(b"POST /v3/auth/tokens "):
                status, content = 201 if b'"password": "right"' in request else 401, catalog
                header = f"X-Subject-Token: t{next(tokens)}\r\n"
            else:
                (status, content), header = listing(request), headers
            body = "" if content is None else json.dumps(content)
            head = f"HTTP/1.1 {status} -\r\n{header}Content-Length: {len(body)}\r\n\r\n"
            await stream.send((head + body).encode())

    async def accept() -> None:
        while True:
            nursery.start_soon(answer, await listener.accept())

    nursery.start_soon(accept)
    return world


async def test_keystone_names_the_account_and_renews_the_token(nursery: trio.Nursery) -> None:
    world = await serve(nursery, lambda request: (200 if b": t3" in request else 401, [LINE]))
    assert await sign_in(world, ADDRESS, "right") == ("t0", ACCOUNT)
    with pytest.raises(SourceError, match="answered 401"):
        await sign_in(world, ADDRESS, "wrong")
    source = SwiftSource(world, ADDRESS, "right")
    page = await retrying([0], lambda: source.page("c", Scan(False), 10, {}))
    assert [entry.name for entry in page.entries] == ["a"]


@pytest.mark.parametrize(
    "listing", [7, [{}], [LINE | {"bytes": "x"}], [LINE | {"name": "\ud800"}], [LINE | {"hash": 1}]]
)
async def test_an_invalid_listing_is_the_fault_of_the_source(
    nursery: trio.Nursery, listing: Any
) -> None:
    source = SwiftSource(await serve(nursery, lambda _: (200, listing)), ADDRESS, "right")
    with pytest.raises(SourceError, match="invalid listing"):
        await source.page("c", Scan(False), 10, {})


def test_a_manifest_must_match_its_etag_and_the_listed_size() -> None:
    remote = tombstone("a", "c", "n", ZERO, ZERO)._replace(size_bytes=3)
    data = json.dumps([LINE | {"name": "/c/s", "bytes": 9, "range": "2-4"}]).encode()
    [segment] = read_manifest(remote, data, md5(data)).finish().segments
    assert (segment.name, segment.start, segment.size_bytes) == ("s", 2, 3)
    with pytest.raises(SourceError, match="does not match its ETag"):
        read_manifest(remote, data.replace(b"2-4", b"3-5"), md5(data))
    with pytest.raises(SourceError, match="listed size"):
        read_manifest(remote._replace(size_bytes=4), data, md5(data))


@pytest.mark.parametrize(
    ("policy", "status", "is_named"), [("gold", 200, False), ("ec", 200, True), ("gold", 403, True)]
)
async def test_a_plan_names_a_storage_policy_unless_it_is_the_default(
    nursery, policy, status, is_named
):
    info = {"swift": {"policies": [{"name": "ec"}, {"name": "gold", "default": True}]}}
    world = await serve(
        nursery,
        lambda request: (status, info) if request.startswith(b"GET /info ") else (200, None),
        f"X-Storage-Policy: {policy}\r\n",
    )
    findings = await SwiftSource(world, ADDRESS, "right").examine_bucket("c")
    assert [repr(policy) in text for text in findings.found] == [True] * is_named


async def test_an_unreadable_acl_of_an_account_stays_and_is_reported(both, nursery):
    name, store, reported = "x-account-access-control", both.target.memory.store, []
    await both.new.call("CreateBucket")
    await prepare_account(store, "AUTH_test", Settings({name: '{"admin":["a"]}'}, []))
    world = await serve(nursery, lambda _: (200, None), f"{name}: not JSON\r\n")
    settings = await SwiftSource(world, ADDRESS, "right").account()
    await prepare_account(store, "AUTH_test", settings)
    assert (await store.account("AUTH_test"))[0].values[name] == '{"admin":["a"]}'
    await Verifier(store, reported.append).verify_account("AUTH_test", settings)
    assert ["cannot be compared" in one.reason for one in reported] == [True]


@pytest.mark.parametrize(
    ("readers", "imported"), [("bob,.r:*,.rlistings,.s3-public", "bob"), ("bob,.r:*", "bob,.r:*")]
)
async def test_public_access_that_depends_on_rules_of_s3_is_not_imported(
    nursery, readers, imported
):
    world = await serve(nursery, lambda _: (200, None), f"X-Container-Read: {readers}\r\n")
    settings = await SwiftSource(world, ADDRESS, "right").settings("c", None)
    assert settings.values["x-container-read"] == imported
    assert len(settings.omissions) == (readers != imported)
