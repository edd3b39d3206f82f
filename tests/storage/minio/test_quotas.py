"""`mc quota`, on the quotas that the engine enforces."""

import json
from types import SimpleNamespace

import pytest

from storage.model.quotas import CONTAINER_BYTES
from tests.distinct import distinct_bytes
from tests.storage.minio.admin_steps import add_user, admin, minio_api

GET, SET = "GET get-bucket-quota?bucket=photos", "PUT set-bucket-quota?bucket=photos"


@pytest.fixture
async def root(monkeypatch, autojump_clock):
    async with minio_api(monkeypatch) as api:
        yield api.clients["test:tester"]


async def upload(client):
    return (await client.request("PUT", "/photos/key", "", None, distinct_bytes(11))).status


@pytest.mark.parametrize("field", ["size", "quota"])
async def test_a_quota_applies_until_it_is_cleared(root, field):
    await admin(root, SET, {field: 10, "quotatype": "hard"})
    assert json.loads(await admin(root, GET))[field] == 10
    bucket = await root._s3.memory.store.container("AUTH_test", "photos")
    assert bucket.values[CONTAINER_BYTES] == "10"
    assert await upload(root) != 200
    await admin(root, SET, {field: 0})
    assert json.loads(await admin(root, GET))[field] == 0
    assert await upload(root) == 200


async def test_refusals(root):
    user, other = await add_user(root, "app", "readwrite"), root._s3.clients["other:admin"]
    for client, line, body, status in [
        (user, SET, {"size": 1}, 403),
        (user, GET, None, 403),
        (other, SET, {"size": 1}, 404),
        (root, "GET get-bucket-quota?bucket=", None, 400),
        (root, SET, {"size": -1}, 400),
        (root, SET, {"size": "1"}, 400),
        (root, SET, {"size": 1, "quotatype": "fifo"}, 400),
        (root, SET, {"size": 1, "rate": 5}, 400),
    ]:
        await admin(client, line, body, status)
    assert await upload(root) == 200


async def test_a_read_only_account_keeps_its_quota(monkeypatch, autojump_clock):
    frozen = set()
    read_only = SimpleNamespace(forbids=lambda account, is_delete: account in frozen)
    async with minio_api(monkeypatch, read_only=read_only) as api:
        root = api.clients["test:tester"]
        await admin(root, SET, {"size": 10})
        frozen.add("AUTH_test")
        for size in (20, 0):
            await admin(root, SET, {"size": size}, 405)
        assert json.loads(await admin(root, GET))["size"] == 10
