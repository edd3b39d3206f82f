"""The engine's default encryption, and rewrapping beside other writes."""

import hashlib

import pytest
import trio

from storage.model.errors import SealedError
from storage.model.object import NULL_VERSION
from storage.node.decisions import read_payload
from storage.proxy.engine import Attributes, BytesBody, Versioning
from storage.proxy.system_containers import ensure_container
from storage.s3.encryption.keyring import Keyring
from storage.s3.encryption.node_keys import install_keys
from storage.s3.encryption.payload import EncryptedBody
from storage.s3.encryption.seal import seal_of
from storage.services.account import StoredAccount
from tests.storage.s3.s3_harness import memory_store

NEW = bytes(range(32))


class Rig:
    def __init__(self, store, container):
        self.store, self.container, self.secrets = store, container, [bytes(32)]
        install_keys(store, Keyring(self.secrets))
        store.encryption.is_default = True

    async def put(self, name, data, system=None, **options):
        attributes = Attributes("", {}, system or {})
        return await self.store.put_object(
            self.container, name, attributes, BytesBody(data), **options
        )

    async def read(self, name, version=None):
        record = await self.store.object(self.container, name, version)
        return record and await read_payload(self.store, self.container, record)

    async def rewrap(self, name, version=NULL_VERSION):
        await self.store.reseal(self.container, name, version, self.store.keys.rewrap)


@pytest.fixture(params=[1, 3])
async def rig(request, autojump_clock):
    async with memory_store(devices=request.param, replicas=request.param) as memory:
        await trio.testing.wait_all_tasks_blocked()
        yield Rig(memory.store, await ensure_container(memory.store, "AUTH_test", "c"))


async def test_an_expired_version_that_is_still_readable_is_rewrapped(rig):
    old = await rig.put("a", b"old", {"x-delete-at": "1"}, versioned=Versioning.ENABLED)
    await rig.put("a", b"new", versioned=Versioning.ENABLED)
    rig.secrets.append(NEW)
    await rig.rewrap("a", old.version_id)
    rig.secrets[0] = b""
    assert await rig.read("a", old.version_id) == b"old"
    with pytest.raises(SealedError):
        await rig.read("a")


@pytest.mark.slow
@pytest.mark.parametrize("expected", [b"new", None])
async def test_a_rewrap_never_undoes_a_write(rig, expected):
    async def after(steps, action, *arguments):
        for _ in range(steps):
            await trio.lowlevel.checkpoint()
        await action(*arguments)

    for lead in range(-12, 48, 3):
        await rig.put("a", b"old")
        rig.secrets.append(NEW)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(after, -lead, rig.rewrap, "a")
            if expected:
                await after(lead, rig.put, "a", expected)
            else:
                await after(lead, rig.store.delete_object, rig.container, "a")
        assert await rig.read("a") == expected


async def test_a_services_upload_outlives_the_version_that_it_began_with(rig):
    async def engine():
        return rig.store

    async def chunks():
        yield b"first"
        rig.secrets[:] = b"", NEW
        yield b"second"

    stored = await StoredAccount("AUTH_test", engine).write("c", "a", chunks(), with_sha256=True)
    assert stored.sha256 == hashlib.sha256(b"firstsecond").hexdigest()
    assert stored.etag == hashlib.md5(b"firstsecond", usedforsecurity=False).hexdigest()
    assert seal_of((await rig.store.object(rig.container, "a")).system).key_version == 2
    assert await rig.read("a") == b"firstsecond"


@pytest.mark.parametrize("versioned", [Versioning.OFF, Versioning.ENABLED])
async def test_a_commit_that_a_count_has_missed_is_rewrapped(rig, monkeypatch, versioned):
    def trailer(body):
        """Retire the key after the seal is final."""
        result = final(body)
        rig.secrets[:] = b"", NEW
        return result

    final = EncryptedBody.trailer
    monkeypatch.setattr(EncryptedBody, "trailer", trailer)
    await rig.put("a", b"data", versioned=versioned)
    assert await rig.read("a") == b"data"
