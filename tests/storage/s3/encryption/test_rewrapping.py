"""The engine's default encryption, and rewrapping beside other writes."""

import hashlib

import pytest
import trio

from storage.model.errors import SealedError, UnavailableError
from storage.model.object import NULL_VERSION
from storage.node.decisions import read_payload
from storage.proxy.engine import Attributes, BytesBody, Versioning
from storage.proxy.registers.recorder import Recorder
from storage.proxy.system_containers import ensure_container
from storage.s3.encryption.keyring import CLUSTER_KEY, Keyring, MasterKey
from storage.s3.encryption.node_keys import install_keys
from storage.s3.encryption.seal import Mode, ObjectAddress, Seal, seal_of
from storage.services.account import StoredAccount
from storage.volume.keys import DataKeys, metadata_for
from tests.storage.s3.s3_harness import memory_store

NEW = bytes(range(32))


class Rig:
    def __init__(self, memory, container):
        store, self.revoked = memory.store, set()
        for device in memory.devices.values():
            device.writer.revoked_keys = lambda: self.revoked
        self.store, self.container, self.secrets = store, container, [bytes(32)]
        install_keys(store, Keyring(self.secrets))
        store.encryption.is_default = True

    def rotate(self):
        self.revoked |= self.store.keys.fingerprints(CLUSTER_KEY, len(self.secrets))
        self.secrets.append(NEW)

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
        yield Rig(memory, await ensure_container(memory.store, "AUTH_test", "c"))


async def test_an_expired_version_that_is_still_readable_is_rewrapped(rig, autojump_clock):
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
async def test_a_rewrap_never_undoes_a_write(rig, expected, autojump_clock):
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


async def test_a_services_upload_outlives_the_version_that_it_began_with(rig, autojump_clock):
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
@pytest.mark.parametrize("size_bytes", [4, 4000])
async def test_a_writer_that_stalls_through_a_retirement_stores_nothing(
    rig, monkeypatch, versioned, size_bytes, autojump_clock
):
    async def stall(recorder, *arguments, **options):
        monkeypatch.undo()
        rig.rotate()
        await rig.put("a", b"acknowledged", versioned=versioned)
        rig.secrets[0] = b""
        return await recorder.store(*arguments, **options)

    monkeypatch.setattr(Recorder, "store", stall)
    with pytest.raises(UnavailableError, match="master key was replaced"):
        await rig.put("a", bytes(size_bytes), versioned=versioned)
    assert await rig.read("a") == b"acknowledged"


async def test_objects_under_a_revoked_key_are_rewrapped_and_deleted(rig, autojump_clock):
    await rig.put("a", b"data")
    await rig.put("b", b"data")
    rig.rotate()
    await rig.rewrap("a")
    await rig.store.delete_object(rig.container, "b")
    rig.secrets[0] = b""
    assert (await rig.read("a"), await rig.read("b")) == (b"data", None)


async def test_a_revoked_key_inside_an_object_is_refused(rig, autojump_clock):
    wrapped = DataKeys(rig.store.world.random, lambda: rig.secrets).wrap(NEW, "backup")
    rig.rotate()
    attributes = Attributes("", {}, metadata_for(wrapped))
    with pytest.raises(UnavailableError, match="master key was replaced"):
        await rig.store.put_object(rig.container, "list", attributes, BytesBody(wrapped.encode()))


@pytest.mark.parametrize("key", ["aws/s3", "alias/own"])
def test_kms_keys_can_be_revoked(key):
    keyring = Keyring([bytes(32), NEW], {"own": MasterKey({1: NEW, 2: NEW})})
    seal = seal_of(
        keyring.wrap(Seal(Mode.KMS, b"id", key), ObjectAddress("", "", ""), NEW).to_system()
    )
    old, new = (keyring.fingerprints(keyring.name_of(seal), version) for version in (1, 2))
    assert seal.fingerprint in new - old


def test_a_new_kms_key_may_have_the_secret_of_a_revoked_one():
    keyring = Keyring([NEW], {"a": MasterKey({1: NEW}), "b": MasterKey({1: NEW})})
    assert keyring.fingerprints("a", 1).isdisjoint(keyring.fingerprints("b", 1))
