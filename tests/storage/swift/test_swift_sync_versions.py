"""Container sync treats the versions of its destination as a client does."""

import pytest
import trio

from storage.model.object import NULL_VERSION
from storage.proxy.engine import Versioning
from storage.swift.sync.receiving import Receiver
from tests.storage.pauses import paused
from tests.storage.swift import test_swift_sync

pair, realms = test_swift_sync.pair, test_swift_sync.realms


@pytest.fixture
async def versioned(pair, autojump_clock):
    """The destination has the object as its null version, and versioning is enabled."""
    await pair.two("POST", "d", x_container_sync_to="")
    await pair.one("PUT", "c", "o", body=b"first")
    await pair.settle()
    assert (await pair.two("POST", "d", x_versions_enabled="true")).status == 204
    return pair


@pytest.mark.parametrize("is_overwritten", [False, True])
async def test_a_deletion_leaves_a_marker(versioned, is_overwritten):
    one, two = versioned.one, versioned.two
    if is_overwritten:
        await one("PUT", "c", "o", body=b"second")
        await versioned.settle()
    await one("DELETE", "c", "o")
    await versioned.settle()
    assert (await two("GET", "d", "o")).status == 404
    assert (await two("GET", "d", "o", query="version-id=null")).body == b"first"

    await one("PUT", "c", "o", body=b"third")
    await versioned.settle()
    assert (await two("GET", "d", "o")).body == b"third"


async def test_an_older_write_does_not_undo_a_deletion(versioned):
    one, two = versioned.one, versioned.two
    await one("PUT", "c", "o", body=b"second")
    await trio.sleep(0.01)
    await two("DELETE", "d", "o")
    await versioned.settle()
    assert (await two("GET", "d", "o")).status == 404


async def test_a_deletion_is_archived_in_the_history(pair, autojump_clock):
    one, two = pair.one, pair.two
    await two("PUT", "archive")
    await two("POST", "d", x_container_sync_to="", x_history_location="archive")
    await one("PUT", "c", "o", body=b"first")
    await pair.settle()
    await one("DELETE", "c", "o")
    await pair.settle()
    assert (await two("GET", "d", "o")).status == 404
    names = (await two("GET", "archive")).lines
    assert [(await two("GET", "archive", name)).body for name in names] == [b"first", b""]


async def test_a_stalled_deletion_leaves_a_newer_one_its_time(versioned):
    one, two, store = versioned.one, versioned.two, versioned.swift.memory.store
    await two("POST", "d", x_versions_enabled="false")
    container = await store.container("AUTH_test2", "d")
    await one("DELETE", "c", "o")
    async with paused(versioned.settle, store, "delete_version"):
        await trio.sleep(1)
        newer = await store.delete_object(container, "o", versioned=Versioning.SUSPENDED)
    held = await store.trace_object(container, "o", NULL_VERSION)
    assert held.modified >= newer.marker.modified


async def test_suspended_versioning_leaves_nothing_and_accepts_the_next_upload(versioned):
    one, two = versioned.one, versioned.two
    await two("POST", "d", x_versions_enabled="false")
    await one("DELETE", "c", "o")
    async with paused(versioned.settle, Receiver, "write"):
        await trio.sleep(1)
        await one("PUT", "c", "o", body=b"again")
        await trio.sleep(1)
    await versioned.settle()
    assert (await two("GET", "d", "o")).body == b"again"
    await one("DELETE", "c", "o")
    await versioned.settle()
    assert (await two("DELETE", "d")).status == 204


async def test_a_slow_request_does_not_combine_sync_with_versioning(pair, autojump_clock):
    two = pair.two
    destination = (await two("HEAD", "d"))["x-container-sync-to"]
    await two("POST", "d", x_container_sync_to="")

    async def synchronize():
        assert (await two("POST", "d", x_container_sync_to=destination)).status == 400

    async with paused(synchronize, pair.swift.memory.store.containers, "update"):
        await two("POST", "d", x_versions_enabled="true")
    assert (await two("HEAD", "d")).get("x-container-sync-to") is None
