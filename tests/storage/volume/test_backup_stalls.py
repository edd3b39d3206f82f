"""A backup or a removal may stall at any request, for any time, and no backup loses a chunk."""

import random
from contextlib import asynccontextmanager, suppress
from functools import partial
from itertools import count

import pytest
import trio

import storage.volume.backups
from atoll.errors import OperatorError
from atoll.failures import ConflictError, UnavailableError
from atoll.object_store import ConditionError
from storage.model.lock import HOLD
from storage.proxy.engine import Attributes
from storage.services.account import StoredAccount
from storage.volume.backup_fence import BATCH_MAX
from storage.volume.backup_lease import MAKING, REMOVING
from storage.volume.backups import CONTAINER, Backups
from tests.storage.memory_store import memory_store
from tests.storage.proxy.test_full_devices import fill
from tests.storage.volume.offsite_rig import Disk

CHUNK_BYTES = 4096
DATA = random.Random(0).randbytes(2 * CHUNK_BYTES)
STALL_S = 200
pytestmark = pytest.mark.slow


class StallingAccount:
    """Runs `meanwhile` before the request with this number, after all leases have expired."""

    def __init__(self, account, number, meanwhile):
        self.has_stalled = False
        self._account, self._number, self._meanwhile = account, number, meanwhile
        self._requests = count()

    def __getattr__(self, name):
        async def request(*arguments, **options):
            is_release = name == "delete" and arguments[1].startswith((MAKING, REMOVING))
            if not is_release and next(self._requests) == self._number:
                self.has_stalled = True
                await trio.sleep(STALL_S)
                await self._meanwhile()
            return await method(*arguments, **options)

        method = getattr(self._account, name)
        return request if name in ("write", "delete", "stat", "list") else method


class Site:
    def __init__(self, store, is_alone, account="AUTH_a"):
        async def engine():
            return store.store

        self.account = StoredAccount(account, engine)
        self._world, self._is_alone = store.world, is_alone
        self.backups = self.through(self.account)

    def through(self, account, **options):
        options = {"uses_patches": True, "uses_fencing": True} | options
        return Backups(account, self._world, is_alone=self._is_alone, **options)

    async def back_up(self, name, data=DATA, account=None):
        await self.through(account or self.account).make(name, Disk(data), len(data), volume="a")

    async def restore(self, name):
        disk = Disk(bytes(len(DATA)))
        await self.backups.restore(await self.backups.get(name), disk)
        return disk.data

    async def check(self, acknowledged):
        """Restore every backup, also those of failed commands; then nothing may be left."""
        names = await self.backups.proofs()
        assert acknowledged.keys() <= names.keys()
        for name in names:
            assert await self.restore(name) == acknowledged.get(name, DATA)
        for name in (*names, "none"):
            await self.backups.remove(name)
        assert await self.backups._all("") == []


@pytest.fixture(params=[False, True], ids=["commands", "cinder"])
def opened(request, monkeypatch):
    @asynccontextmanager
    async def open_site():
        async with memory_store() as store:
            yield Site(store, request.param)

    monkeypatch.setattr(storage.volume.backups, "CHUNK_BYTES", CHUNK_BYTES)
    return open_site


async def stall_everywhere(opened, command, meanwhile):
    """Run a command once for each of its requests, and stall it there.

    Both are called with a site that has the backup "old", and return what they have backed up.
    """
    for number in count():
        async with opened() as site:
            await site.back_up("old")
            acknowledged = {}

            async def interrupt(site=site, acknowledged=acknowledged):
                acknowledged.update(await meanwhile(site))

            stalling = StallingAccount(site.account, number, interrupt)
            with suppress(OperatorError):
                made = await command(site, stalling)
                assert acknowledged.keys().isdisjoint(made)
                acknowledged.update(made)
            await site.check(acknowledged)
            if not stalling.has_stalled:
                break
    assert number > 10


async def remove_old(site, account=None):
    await site.through(account or site.account).remove("old")
    return {}


async def back_up_new(site, account=None):
    await site.back_up("new", DATA, account)
    return {"new": DATA}


@pytest.mark.sample(opened=[True])
async def test_a_stalled_removal_spares_the_chunks_of_a_new_backup(opened, autojump_clock):
    await stall_everywhere(opened, remove_old, back_up_new)


@pytest.mark.sample(opened=[True])
async def test_a_stalled_backup_is_complete_or_absent(opened, autojump_clock):
    await stall_everywhere(opened, back_up_new, remove_old)


@pytest.mark.long
async def test_a_stalled_removal_outlasts_other_removals(opened, autojump_clock):
    async def remove_and_back_up(site):
        return await remove_old(site) | await back_up_new(site)

    await stall_everywhere(opened, remove_old, remove_and_back_up)


@pytest.mark.long
async def test_a_stalled_backup_does_not_replace_another_of_its_name(opened, autojump_clock):
    async def overtake(site):
        if await site.backups.exists("new"):
            return {}
        await site.back_up("new", DATA[::-1])
        return {"new": DATA[::-1]}

    await stall_everywhere(opened, back_up_new, overtake)


async def interrupt_removal(site, monkeypatch, **options):
    """Return the deletion of a chunk that has timed out, and may still arrive."""
    late, delete = [], site.account.delete

    async def time_out(container, name, **how):
        if not name.startswith("chunks/"):
            return await delete(container, name, **how)
        late.append(partial(delete, container, name, **how))
        raise UnavailableError("The store does not answer.")

    await site.back_up("old")
    with monkeypatch.context() as patch:
        patch.setattr(site.account, "delete", time_out)
        with pytest.raises(UnavailableError):
            await site.through(site.account, **options).remove("old")
    return late[0]


async def test_a_deletion_that_arrives_after_its_command_has_failed(opened, monkeypatch):
    async with opened() as site:
        delete = await interrupt_removal(site, monkeypatch)
        acknowledged = await back_up_new(site)
        with pytest.raises(ConditionError):
            await delete()
        await site.check(acknowledged)


async def test_no_batch_is_recorded_while_older_releases_may_reuse_it(opened, monkeypatch):
    async with opened() as site:
        await interrupt_removal(site, monkeypatch, uses_fencing=False)
        assert await site.backups._get("fence") == b"ATOLLFNC\x01\x90"


async def test_a_backup_from_before_the_activation_notices_a_removal(opened, monkeypatch):
    """It has no reservation, so the removal cannot know about it."""

    async def remove_and_write(container, name, *arguments, **options):
        if name == "volumes/new":
            await Backups(site.account, site._world, is_alone=True, uses_fencing=True).remove("old")
        return await write(container, name, *arguments, **options)

    async with opened() as site:
        await site.back_up("old")
        write = site.account.write
        monkeypatch.setattr(site.account, "write", remove_and_write)
        with pytest.raises(OperatorError, match="removed"):
            await site.through(site.account, uses_fencing=False).make("new", Disk(DATA), len(DATA))
        await site.check({})


async def test_a_removal_succeeds_if_another_takes_the_backup_that_it_reads(opened, monkeypatch):
    async def remove_and_get(name):
        await site.through(site.account).remove(name)
        return await get(name)

    async with opened() as site:
        await site.back_up("old")
        await site.back_up("other", DATA[::-1])
        get = site.backups.get
        monkeypatch.setattr(site.backups, "get", remove_and_get)
        await site.backups.remove("old")
        assert await site.backups._all("") == []


async def set_legal_hold(site, name, is_on):
    engine = await site.account._engine()
    attributes = Attributes("", {}, {HOLD: "ON"} if is_on else {})
    await engine.amend_object(
        await engine.container("AUTH_a", CONTAINER), name, lambda _: attributes
    )


async def test_a_refused_removal_is_not_left_to_the_next_command(opened):
    async with opened() as site:
        await site.back_up("old")
        await set_legal_hold(site, "volumes/old", True)
        with pytest.raises(ConflictError):
            await remove_old(site)
        acknowledged = await back_up_new(site)
        await set_legal_hold(site, "volumes/old", False)
        await site.check(acknowledged | {"old": DATA})


async def test_a_locked_chunk_in_a_batch_is_reported_with_the_remedy(opened):
    async with opened() as site:
        await site.back_up("old")
        await set_legal_hold(site, (await site.backups._all("chunks/"))[0].name, True)
        with pytest.raises(ConflictError):
            await remove_old(site)
        with pytest.raises(OperatorError, match="delete the object fence"):
            await back_up_new(site)
        await site.account.delete(CONTAINER, "fence")
        await back_up_new(site)
        assert await site.restore("new") == DATA


async def test_cinder_can_remove_a_backup_from_a_full_store(autojump_clock, monkeypatch):
    monkeypatch.setattr(storage.volume.backups, "CHUNK_BYTES", CHUNK_BYTES)
    async with memory_store() as store:
        site = Site(store, True, "\0volume-project")
        await site.back_up("old")
        await site.back_up("large", random.Random(1).randbytes(BATCH_MAX * CHUNK_BYTES))
        fill(store, len(store.devices))
        with pytest.raises(UnavailableError, match="full"):
            await site.back_up("new", DATA[::-1])
        await site.backups.remove("large")
        await site.check({"old": DATA})


async def test_golden_bytes(opened):
    async with opened() as site:
        await site.back_up("old")
        assert await site.backups._get("fence") == b"ATOLLFNC\x01\xc0"
        await site.backups._put("x", b"garbage")
        write_id = (await site.account.stat(CONTAINER, "x")).write_id.encode()
        text = bytes([0xA0 + len(write_id)] if len(write_id) < 32 else [0xD9, len(write_id)])
        await site.backups._put("fence", b"ATOLLFNC\x01\x91\x92\xa1x" + text + write_id)
        await back_up_new(site)
        assert await site.account.stat(CONTAINER, "x") is None
        await site.backups._put("fence", b"ATOLLFNC\x02\xc0")
        with pytest.raises(OperatorError, match="not a fence of version 1"):
            await remove_old(site)


async def test_a_chunk_that_is_only_listed_is_stored(opened, monkeypatch):
    async def list_failed_writes(container, *, prefix, after):
        is_chunks = prefix == "chunks/" and not after
        return chunks if is_chunks else await real(container, prefix=prefix, after=after)

    async with opened() as site:
        await site.back_up("old")
        chunks, real = await site.backups._all("chunks/"), site.account.list
        await remove_old(site)
        with monkeypatch.context() as patch:
            patch.setattr(site.account, "list", list_failed_writes)
            acknowledged = await back_up_new(site)
        await site.check(acknowledged)
