"""A copy of an object onto itself undoes no write that is acknowledged meanwhile."""

import json

import pytest

from tests.storage.pauses import paused
from tests.storage.swift.swift_harness import swift_api

OLD = b"old" * 30_000
MANIFEST = json.dumps([{"path": "c/data"}]).encode()
KINDS = {
    "plain": {"body": OLD},
    "link": {"x_symlink_target": "c/data"},
    "dynamic": {"x_object_manifest": "c/data"},
    "static": {"body": MANIFEST, "query": "multipart-manifest=put"},
}


@pytest.fixture
async def api(autojump_clock):
    async with swift_api(devices=4, replicas=3) as api:
        c = api.client("test:tester")
        await c("PUT", "c")
        await c("PUT", "c", "data", body=OLD)
        yield api


def paused_request(api, status, *arguments, **options):
    async def run():
        assert (await api.client("test:tester")(*arguments, **options)).status == status

    return paused(run, api.memory.store.records.recorder, "store")


@pytest.mark.parametrize("query", ["", "symlink=get&multipart-manifest=get", "version-id=null"])
@pytest.mark.parametrize("kind", KINDS)
async def test_an_overwrite_is_kept(api, kind, query):
    c = api.client("test:tester")
    assert (await c("PUT", "c", "k", **KINDS[kind])).status == 201
    async with paused_request(api, 201, "COPY", "c", "k", destination="c/k", query=query):
        await c("PUT", "c", "k", body=b"new")
    assert (await c("GET", "c", "k")).body == b"new"


async def test_a_copy_of_a_link_onto_its_target_keeps_an_overwrite(api):
    c = api.client("test:tester")
    await c("PUT", "c", "k", **KINDS["link"])
    async with paused_request(api, 201, "COPY", "c", "k", destination="c/data"):
        await c("PUT", "c", "data", body=b"new")
    assert (await c("GET", "c", "data")).body == b"new"


async def test_a_deleted_object_stays_deleted(api):
    c = api.client("test:tester")
    async with paused_request(api, 404, "PUT", "c", "data", x_copy_from="c/data"):
        await c("DELETE", "c", "data")
    assert (await c("GET", "c", "data")).status == 404


async def test_a_copy_that_is_always_overtaken_can_be_retried(api, monkeypatch):
    c, store = api.client("test:tester"), api.memory.store
    put = store.put_object

    async def overtaken(container, name, attributes, body, **options):
        await store.amend_object(container, name, lambda _: attributes)
        return await put(container, name, attributes, body, **options)

    monkeypatch.setattr(store, "put_object", overtaken)
    assert (await c("COPY", "c", "data", destination="c/data")).status == 503
    assert (await c("GET", "c", "data")).body == OLD
