"""Percent-encoded names in headers do not reach the hidden containers of an account."""

from urllib.parse import quote

import pytest

from storage.model.link import OBJECT_MANIFEST
from storage.model.listing import Query
from storage.proxy.engine import Attributes
from storage.proxy.system_containers import ensure_container
from storage.swift.versions.location import FLAGS, VERSIONS
from tests.storage.memory_store import BytesBody

HIDDEN = "\0config\0c"
ARCHIVED = "001o/1"
"""A name that the archive of a container would use for a version of the object "o"."""


@pytest.fixture
async def store(swift, tester):
    store = swift.memory.store
    await tester("PUT", "c")
    hidden = await ensure_container(store, "AUTH_test", HIDDEN)
    await store.put_object(hidden, ARCHIVED, Attributes("", {}, {}), BytesBody(b"hidden"))
    return store


async def test_headers_that_name_one_are_refused(store, tester):
    for header in FLAGS:
        assert (await tester("POST", "c", **{header: quote(HIDDEN)})).status == 412
    assert (await tester("PUT", "c", "o", x_object_manifest=f"{quote(HIDDEN)}/0")).status == 400


async def test_a_stored_manifest_does_not_read_one(store, tester):
    attributes = Attributes("", {}, {OBJECT_MANIFEST: f"{quote(HIDDEN)}/0"})
    await store.put_object(await store.container("AUTH_test", "c"), "o", attributes, BytesBody(b""))
    assert (await tester("GET", "c", "o")).status == 404


@pytest.mark.parametrize(("method", "status"), [("PUT", 412), ("DELETE", 204)])
async def test_a_stored_archive_name_does_not_change_one(store, tester, method, status):
    await tester("PUT", "c", "o")
    await store.update_container("AUTH_test", "c", {VERSIONS: quote(HIDDEN)})
    assert (await tester(method, "c", "o")).status == status
    entries = await store.list_objects(await store.container("AUTH_test", HIDDEN), Query())
    assert [entry.name for entry in entries] == [ARCHIVED]
