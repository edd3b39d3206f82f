"""Container sync into a container with versioning destroys no version."""

import pytest
import trio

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
