"""A slow change of a container's settings is checked against the record that it replaces."""

import pytest

from storage.s3.marks import OBJECT_LOCK, ON, VERSIONING
from tests.storage.pauses import paused
from tests.storage.swift.swift_harness import swift_api

ACCOUNT = "AUTH_test"


@pytest.fixture(params=[1, 3])
async def api(request, autojump_clock):
    async with swift_api(devices=4, replicas=request.param) as api:
        yield api


def refused_later(api, method, status, **headers):
    async def run():
        assert (await api.client("test:tester")(method, "c", **headers)).status == status

    return paused(run, api.memory.store.containers, "create" if method == "PUT" else "update")


@pytest.mark.parametrize(("method", "exists"), [("POST", True), ("PUT", True), ("PUT", False)])
async def test_versioning_is_not_suspended_under_object_lock(api, method, exists):
    store = api.memory.store
    if exists:
        await store.create_container(ACCOUNT, "c", {VERSIONING: ON})
    async with refused_later(api, method, 409, x_versions_enabled="false"):
        await store.create_container(ACCOUNT, "c", {VERSIONING: ON, OBJECT_LOCK: ON})
    assert (await store.container(ACCOUNT, "c")).values[VERSIONING] == ON


@pytest.mark.parametrize("method", ["POST", "PUT"])
async def test_an_archive_is_not_combined_with_versioning(api, method):
    c = api.client("test:tester")
    await c("PUT", "c")
    async with refused_later(api, method, 400, x_versions_location="archive"):
        await c("POST", "c", x_versions_enabled="true")
    assert (await c("HEAD", "c")).get("x-versions-location") is None


async def test_a_post_does_not_publish_a_new_container_of_the_same_name(api):
    c = api.client("test:tester")
    await c("PUT", "c")
    async with refused_later(api, "POST", 404, x_container_read=".r:*"):
        await c("DELETE", "c")
        await c("PUT", "c")
    assert (await c("HEAD", "c")).get("x-container-read") is None
