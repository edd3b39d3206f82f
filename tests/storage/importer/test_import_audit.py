"""Imports and `atoll key` record their changes in the node's log, and for the services."""

import json
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
import trio
from click.testing import CliRunner

from atoll import log
from atoll.audit_record import BATCHES, QUEUE, decode_batch
from atoll.data_folder import DataFolder
from atoll.world import real_world
from storage.auth.cli import key_group
from storage.auth.command_audit import open_command_audit
from storage.data_folder import StorageFolder
from storage.fleet import container_cli
from storage.importer.buckets import prepare_account
from storage.importer.source import Settings
from storage.model.listing import Query
from storage.model.path import RESERVED_PREFIX
from storage.node.running import keep_quiet
from storage.placement.epochs import Epochs
from tests.storage.importer.migration import BUCKET
from tests.storage.importer.test_import_identities import archive, policy, service_account, start


@pytest.fixture
async def running(both, tmp_path, monkeypatch):
    store = both.operations.store
    monkeypatch.setattr(log, "_output", log._output)
    monkeypatch.setenv("SUDO_USER", "ann")
    keep_quiet(store.world)
    node = SimpleNamespace(store=store, epochs=Epochs(), secret=bytes(32))
    yield SimpleNamespace(world=store.world, data=tmp_path, node=node)
    log._output.file._file.close()


async def take_records(running, command, project="test"):
    """Return the records since the last call, which the log and the queue must both have."""
    store, path, queued = running.node.store, DataFolder(running.data).log, []
    logged = [json.loads(line) for line in path.read_text().splitlines()]
    path.write_text("")
    container = await store.container(RESERVED_PREFIX + QUEUE, BATCHES)
    for entry in await store.list_objects(container, Query()):
        batch = await store.object(container, entry.name)
        async with store.open(container, batch) as payload:
            queued += decode_batch(b"".join([it async for it in payload.read(0, batch.size_bytes)]))
        await store.delete_object(container, entry.name)
    assert sorted({one.request_id for one in queued}) == sorted(one["request_id"] for one in logged)
    assert all((one.user_name, one.project_id) == (f"ann ({command})", project) for one in queued)
    return {f"{one.operation} {one.target}" for one in queued}


async def test_an_import_records_what_it_changes(both, running, autojump_clock, capfd):
    audit = open_command_audit(running, "atoll import")
    both.operations = replace(both.operations, audit=audit)

    async def run(**changes):
        await start(both, archive(**changes))
        await both.copy()
        return await take_records(running, "atoll import")

    await both.create()
    assert await run() >= {
        "iam:CreateUser UserName=bob",
        "iam:CreateAccessKey UserName=bob&AccessKeyId=wide",
        "iam:AddUserToGroup UserName=carol&GroupName=devs",
        f"storage:create_bucket AUTH_test/{BUCKET}",
    }
    assert await run() == set()
    await both.old.call("PutBucketPolicy", Policy=json.dumps(policy("s3:*", BUCKET, Principal="*")))
    assert await run() == {f"storage:configure_bucket AUTH_test/{BUCKET}?policy"}
    records = await run(
        users={"bob": {"secretKey": "hidden", "status": "enabled"}},
        svcaccts={"wide": service_account("bob", sessionPolicy=policy("s3:GetObject"))},
        policies={"read": policy("s3:GetObject", "other/*")},
    )
    await prepare_account(running.node.store, "AUTH_test", Settings({"key": "hidden"}, []), audit)
    records |= await take_records(running, "atoll import")
    assert records >= {
        "iam:UpdateAccessKey AccessKeyId=bob&SecretAccessKey",
        "iam:UpdateAccessKey AccessKeyId=wide&Policy&Expiration",
        "iam:UpdateAccessKey UserName=carol&AccessKeyId=carol&Status=Inactive",
        "iam:PutUserPolicy UserName=carol&PolicyName=disabled-at-source",
        "iam:RemoveUserFromGroup UserName=carol&GroupName=devs",
        "iam:CreatePolicyVersion PolicyName=read&VersionId=v1",
        "storage:configure_account AUTH_test?key",
    }
    assert "hidden" not in str(records)
    assert capfd.readouterr().err == ""


async def test_the_move_of_a_services_container_is_recorded(running, monkeypatch):
    monkeypatch.setattr(container_cli, "_follow", AsyncMock())
    name = running.node.store.policies.name_of(0)
    await container_cli.carry_out(running, f"{RESERVED_PREFIX}volume", "c", name, as_json=True)
    expected = f"storage:move_container volume/c?policy={name}"
    assert await take_records(running, "atoll", project="") == {expected}


async def test_the_key_command_records_what_it_changes(running, monkeypatch):
    users = StorageFolder(running.data).users
    users.touch(0o600)
    users.write_text('[[user]]\nname = "test:root"\nkey = "operator-secret"\n')
    running.world = real_world()
    monkeypatch.setattr(
        "storage.node.running.run_on_cloud", lambda _, work: trio.from_thread.run(work, running)
    )
    created = await trio.to_thread.run_sync(CliRunner().invoke, key_group, ["create"])
    key = created.output.split()[0].partition("=")[2]
    target = f"UserName=test:root&AccessKeyId={key}"
    for expected in ({f"iam:CreateAccessKey {target}"}, {f"iam:DeleteAccessKey {target}"}, set()):
        assert await take_records(running, "atoll key") == expected
        await trio.to_thread.run_sync(CliRunner().invoke, key_group, ["delete", key])
