"""Identity acknowledges a change only after the store's grants on the old roster have ended."""

from unittest.mock import AsyncMock

import pytest

from identity.service.authenticator import Authenticator
from storage.proxy.agreement import lease_notice


@pytest.fixture
def waits(monkeypatch):
    """Counts the waits for leases. An announcement lasts for the whole test."""
    monkeypatch.setattr(lease_notice, "TICK_S", 1e12)
    monkeypatch.setattr(lease_notice, "run_out", waiting := AsyncMock())
    return waiting


async def test_only_changes_that_can_end_a_grant_wait_for_grants(cloud, waits):
    admin = cloud.admin
    project = await admin.make("/v3/projects", "project", name="work")
    user = await admin.make("/v3/users", "user", name="ann", password="secret")
    role = (await admin.get("/v3/roles?name=member"))["roles"][0]
    assignment = f"/v3/projects/{project['id']}/users/{user['id']}/roles/{role['id']}"
    await admin.do("PUT", assignment)
    assert waits.await_count == 0  # no worker has announced a lease

    assert cloud.workers.begin_lease()
    keys = f"/v3/users/{user['id']}/credentials/OS-EC2"
    created = await admin.do("POST", keys, {"tenant_id": project["id"]}, 201)
    key = created.json["credential"]["access"]
    await admin.make("/v3/users", "user", name="bob", password="secret")
    assert await cloud.workers.find(key)
    assert waits.await_count == 0

    for method, path, body in (
        ("DELETE", f"{keys}/{key}", None),
        ("DELETE", assignment, None),
        ("PATCH", f"/v3/users/{user['id']}", {"user": {"enabled": False}}),
        ("PATCH", f"/v3/projects/{project['id']}", {"project": {"enabled": False}}),
    ):
        waits.reset_mock()
        await admin.do(method, path, body, 200 if body else 204)
        assert waits.await_count == 1, path


@pytest.mark.parametrize("kind", ["key", "role", "user", "project", "disabling"])
async def test_a_repeated_change_finishes_one_that_was_cut_off(cloud, waits, monkeypatch, kind):
    admin = cloud.admin
    project = (await admin.make("/v3/projects", "project", name="work"))["id"]
    user = (await admin.make("/v3/users", "user", name="ann", password="secret"))["id"]
    role = (await admin.get("/v3/roles?name=member"))["roles"][0]["id"]
    await admin.do("PUT", assignment := f"/v3/projects/{project}/users/{user}/roles/{role}")
    keys = f"/v3/users/{user}/credentials/OS-EC2"
    key = (await admin.do("POST", keys, {"tenant_id": project}, 201)).json["credential"]["access"]
    method, path, body = {
        "key": ("DELETE", f"{keys}/{key}", None),
        "role": ("DELETE", assignment, None),
        "user": ("DELETE", f"/v3/users/{user}", None),
        "project": ("DELETE", f"/v3/projects/{project}", None),
        "disabling": ("PATCH", f"/v3/users/{user}", {"user": {"enabled": False}}),
    }[kind]
    assert cloud.workers.begin_lease()
    with monkeypatch.context() as patch:  # it is committed, and nothing else happens
        patch.setattr(Authenticator, "publish", AsyncMock())
        patch.setattr(Authenticator, "publish_change", AsyncMock())
        await admin.do(method, path, body, 200 if body else 204)

    waits.reset_mock()
    found_keys = []

    async def find_key(_term_s):
        found_keys.append(await cloud.workers.find(key))

    waits.side_effect = find_key
    await admin.do(method, path, body, 200 if body else 404)
    assert found_keys == [None]
