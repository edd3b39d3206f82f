"""A fragment is stored alike on a local device, on another node, and on an older node."""

from contextlib import asynccontextmanager
from dataclasses import replace

import pytest
import trio
import trio.testing
from blake3 import blake3

from atoll.world import DiskError, DiskFullError
from storage.model.fragments import FRAGMENT_VERSION, Fragment
from storage.replica import reads
from storage.replica.interface import ReplicaFailedError, UploadMode
from storage.rpc.service import ReplicaService
from tests.distinct import distinct_bytes
from tests.storage.rpc.replica_pair import DEADLINE_S, replica_pair
from tests.storage.rpc.rpc_pair import SETTINGS
from tests.storage.storage_samples import Samples, at

ARCHIVE = distinct_bytes(100_000)
FRAGMENT = Fragment(FRAGMENT_VERSION, 0, Samples.name_hash("o"), at(5), 2, 2, 1, 2**19, 200_000)


@pytest.fixture(params=["local", "remote", "older"])
def opened(request, monkeypatch, autojump_clock):
    create = ReplicaService._create_payload

    async def create_without_mode(self, session, arguments, data):
        assert len(arguments) == 3
        return await create(self, session, arguments, data)

    if request.param == "older":
        monkeypatch.setattr(ReplicaService, "_create_payload", create_without_mode)
        monkeypatch.setattr(ReplicaService, "_put_fragment", None)

    @asynccontextmanager
    async def open_device():
        async with replica_pair() as seen:
            if request.param == "older":
                connection = await seen.pair.peer.bulk(DEADLINE_S)
                connection.hello = connection.hello._replace(features=frozenset())
            yield (seen.local if request.param == "local" else seen.remote), seen

    return open_device


async def entries(seen):
    return await seen.local.read(reads.FRAGMENTS, FRAGMENT.prefix, FRAGMENT.write_id)


async def test_the_fragment_is_indexed_and_readable(opened, autojump_clock):
    async with opened() as (replica, seen):
        await replica.put_fragment(FRAGMENT, {}, ARCHIVE, DEADLINE_S)
        assert [entry._replace(checksum=b"") for entry in await entries(seen)] == [FRAGMENT]
        stored = await seen.local.open_fragment(FRAGMENT.prefix, FRAGMENT.write_id, FRAGMENT.number)
        assert await stored.read_blocks(0, 2) == ARCHIVE
        stored.close()


async def test_a_full_disk_is_reported_as_full(opened, autojump_clock):
    async with opened() as (replica, seen):
        seen.device.payloads.disk.size_bytes = len(ARCHIVE) // 2
        with pytest.raises(DiskFullError):
            await replica.put_fragment(FRAGMENT, {}, ARCHIVE, DEADLINE_S)
        assert not await entries(seen)
        assert not seen.device.payloads.has(FRAGMENT.file_name)


@pytest.mark.parametrize("step", ["create", "write", "sync", "link"])
async def test_a_fragment_whose_file_failed_is_not_indexed(opened, step, autojump_clock):
    def fail(operation, path):
        if operation == step:
            raise DiskError(operation, path, "broken")

    async with opened() as (replica, seen):
        seen.device.payloads.disk.before = fail
        with pytest.raises((DiskError, ReplicaFailedError), match="broken"):
            await replica.put_fragment(FRAGMENT, {}, ARCHIVE, DEADLINE_S)
        assert not await entries(seen)


async def test_cancelling_abandons_the_upload(opened, monkeypatch, autojump_clock):
    abandoned = trio.Event()

    class Hanging:
        abandon = staticmethod(abandoned.set)

        async def write(self, *_):
            await trio.sleep_forever()

        publish = write

    async def create(*_):
        return Hanging()

    async with opened() as (replica, seen):
        monkeypatch.setattr(seen.local, "create_payload", create)
        with trio.move_on_after(1) as scope:
            await replica.put_fragment(FRAGMENT, {}, ARCHIVE, DEADLINE_S)
        assert scope.cancelled_caught
        with trio.fail_after(1):
            await abandoned.wait()


@pytest.mark.parametrize("mode", UploadMode)
async def test_a_device_hashes_only_on_request(mode):
    async with replica_pair() as seen:
        upload = await seen.remote.create_payload(at(9), mode)
        await upload.write(ARCHIVE[:70_000])
        _, digest = await upload.publish({}, ARCHIVE[70_000:])
        upload.abandon()
        assert digest == (blake3(ARCHIVE).digest() if mode is UploadMode.HASHED else b"")


async def test_data_may_be_longer_than_a_message():
    data = ARCHIVE * (SETTINGS.message_bytes_max // len(ARCHIVE) + 1)
    async with replica_pair() as seen:
        upload = await seen.remote.create_payload(at(9))
        await upload.write(data)
        _, digest = await upload.publish({})
        upload.abandon()
        assert digest == blake3(data).digest()


async def test_cancelled_creations_leave_no_upload_on_the_other_node(autojump_clock):
    async with replica_pair(settings=replace(SETTINGS, held_max=2)) as seen:
        (await seen.remote.create_payload(at(5))).abandon()
        for _ in range(3):
            with trio.move_on_after(0):
                await seen.remote.create_payload(at(5))
            await trio.testing.wait_all_tasks_blocked()
        await seen.remote.create_payload(at(5))
