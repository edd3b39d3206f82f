"""Incremental backups send little, restore cheaply and exactly, in the cluster and off-site."""

import random
from contextlib import asynccontextmanager

import pytest

from atoll.errors import OperatorError
from atoll.world.simulated import simulated_world
from storage.services.account import StoredAccount
from storage.volume import backups
from storage.volume.errors import DamagedError
from storage.volume.increments import chunks, index
from storage.volume.increments.index import BackupIndex, Entry, Layer
from storage.volume.increments.patches import decode_patch, encode_patch, live_keys, plan_patch
from storage.volume.offsite import repository
from storage.volume.offsite.bucket import EncryptedBucket
from storage.volume.offsite.model import BackupRetention, time_name
from tests.storage.memory_store import memory_store
from tests.storage.volume.offsite_rig import KEY, TARGET, Disk, install, restored

BLOCK, MIB, SERIES = 4096, 2**20, "0123456789abcdef"
CHUNK = 16 * BLOCK
pytestmark = pytest.mark.slow


class InCluster:
    def __init__(self, account):
        self.account, self.world = account, simulated_world(0)
        self.backups = backups.Backups(account, self.world)

    async def back_up(self, number, disk, stamps=None, uses_patches=True):
        writer = backups.Backups(self.account, self.world, uses_patches=uses_patches)
        await writer.make(f"b{number}", disk, len(disk.data), volume="a", stamps=stamps)

    async def restore(self, number):
        disk = Disk(bytes((await self.backups.get(f"b{number}")).size_bytes))
        await self.backups.rehearse(f"b{number}", disk)
        return disk.data

    async def keep_two(self, newest):
        await self.backups.remove(f"b{newest - 2}")

    async def sizes(self):
        return {stored.name: stored.size_bytes for stored in await self.backups._all("")}

    async def needed(self, number):
        index = (await self.backups.get(f"b{number}")).indexed()
        return {f"chunks/{name}" for name in index.objects()}

    async def damage(self, name):
        await self.backups._put(name, b"damaged")


class OffSite:
    def __init__(self, endpoint):
        self.endpoint = endpoint
        self.bucket = EncryptedBucket(simulated_world(0), TARGET, "secret", KEY)
        self.backups, self.summaries = repository.OffsiteRepository(self.bucket), {}

    async def back_up(self, number, disk, stamps=None, uses_patches=True):
        writer = repository.OffsiteRepository(self.bucket, uses_patches=uses_patches)
        self.summaries[number] = await writer.create(SERIES, time_name(number), disk.frozen(stamps))

    async def restore(self, number):
        data = await restored(self.backups, self.summaries[number])
        await self.backups.compare(self.summaries[number], Disk(data))
        return data

    async def keep_two(self, newest):
        await self.backups.prune(self.summaries[newest], BackupRetention(last=2))

    async def sizes(self):
        return {key: len(data) for key, data in self.endpoint.objects.items()}

    async def needed(self, number):
        index = await self.backups._index(self.summaries[number].id)
        return {f"p/chunks/{SERIES}/{name}" for name in index.objects()}

    async def damage(self, name):
        self.endpoint.flip(name)


@pytest.fixture(params=["cluster", "off-site"])
def archive(request, monkeypatch):
    @asynccontextmanager
    async def opened(chunk_bytes=CHUNK):
        endpoint = install(monkeypatch)
        for module in (backups, repository):
            monkeypatch.setattr(module, "CHUNK_BYTES", chunk_bytes)
        async with memory_store() as store:

            async def engine():
                return store.store

            is_local = request.param == "cluster"
            yield InCluster(StoredAccount("AUTH_a", engine)) if is_local else OffSite(endpoint)

    return opened


async def scatter(disk, rng, count):
    for block in rng.sample(range(len(disk.data) // BLOCK), count):
        await disk.write(block * BLOCK, rng.randbytes(BLOCK))


@pytest.mark.parametrize("parent_version", [1, 2])
async def test_scattered_writes_send_only_their_blocks(archive, parent_version):
    rng = random.Random(0)
    disk = Disk(rng.randbytes(4 * MIB) + bytes(4 * MIB))
    async with archive(4 * MIB) as site:
        await site.back_up(1, disk, uses_patches=parent_version == 2)
        before = sum((await site.sizes()).values())
        await scatter(disk, rng, 80)
        await site.back_up(2, disk)
        assert sum((await site.sizes()).values()) - before < 1.05 * 80 * BLOCK
        assert await site.restore(2) == disk.data


@pytest.mark.parametrize("parent_version", [1, 2])
async def test_chunks_with_their_stamp_are_not_read(archive, parent_version):
    disk = Disk(random.Random(0).randbytes(2 * CHUNK))
    async with archive() as site:
        await site.back_up(1, disk, {0: "a", 1: "b"}, uses_patches=parent_version == 2)
        disk.reads.clear()
        await site.back_up(2, disk, {0: "changed", 1: "b"})
        assert disk.reads == [0]


@pytest.mark.parametrize("seed", [0, *(pytest.param(n, marks=pytest.mark.long) for n in (1, 2, 3))])
async def test_any_history_restores_and_leaves_no_garbage(archive, monkeypatch, seed):
    monkeypatch.setattr(index, "PAGE_BYTES", 300)
    rng = random.Random(seed)
    disk, states = Disk(rng.randbytes(4 * CHUNK + 512)), {}
    async with archive() as site:
        for number in range(1, 100 if seed else 20):
            await scatter(disk, rng, rng.choice([0, 1, 5, 20]))
            if rng.random() < 0.2:
                await disk.write(rng.randrange(2) * CHUNK, bytes(rng.choice([BLOCK, CHUNK])))
            if rng.random() < 0.3:  # a resize, or a revert to a smaller snapshot
                size = rng.randrange(3 * CHUNK, 5 * CHUNK, 512)
                disk.data = disk.data[:size].ljust(size, b"\0")
            states = {n: data for n, data in states.items() if n == number - 1}
            states[number] = bytes(disk.data)
            await site.back_up(number, disk, uses_patches=number % 17 != 1)
            await site.keep_two(number)
            assert {n: await site.restore(n) for n in states} == states
            needed = set().union(*[await site.needed(n) for n in states])
            assert {name for name in await site.sizes() if "chunks/" in name} == needed


@pytest.mark.parametrize("victim", [min, max], ids=["page", "patch"])
async def test_damage_fails_a_restore_and_is_not_built_upon(archive, monkeypatch, victim):
    monkeypatch.setattr(index, "PAGE_BYTES", 1)
    rng = random.Random(0)
    disk = Disk(rng.randbytes(CHUNK))
    async with archive() as site:
        for number in (1, 2):
            await scatter(disk, rng, 1)
            await site.back_up(number, disk)
        new = await site.needed(2) - await site.needed(1)
        await site.damage(victim(new, key=(await site.sizes()).get))
        with pytest.raises((OperatorError, DamagedError), match="is damaged"):
            await site.restore(2)
        await scatter(disk, rng, 1)
        await site.back_up(3, disk)
        assert await site.restore(3) == disk.data


class Objects(dict):
    """Implements `ChunkStore`, and counts."""

    is_remote, key, sent, fetched = True, None, 0, 0
    hash, name, has = backups._Chunks.hash, backups._Chunks.name, dict.__contains__

    async def put(self, name, data):
        self[name] = data
        self.sent += len(data)

    async def get(self, name):
        self.fetched += len(self[name])
        return self[name]


async def test_compaction_is_paid_for_by_changes_and_downloads_no_chunk(monkeypatch):
    monkeypatch.setattr(chunks, "CREDIT_BYTES", 0)
    rng, store, parent = random.Random(0), Objects(), None
    disk = Disk(rng.randbytes(MIB // 4))
    for _ in range(60):
        await scatter(disk, rng, 9)
        store.sent = store.fetched = 0
        writer = chunks.ChunkWriter(store, parent, uses_patches=True)
        await writer.add(0, "", bytes(disk.data))
        assert parent is None or store.sent <= 4 * 9 * BLOCK
        assert store.fetched < BLOCK
        parent = await writer.finish()
        assert await chunks.read_chunk(store, parent.entries[0], len(disk.data)) == disk.data
        assert store.fetched < 3 * len(disk.data)


@pytest.mark.long
async def test_the_index_of_a_large_volume_is_incremental_too():
    def entry(number):
        digest = rng.randbytes(32)
        return Entry(number, digest, rng.randbytes(16).hex(), (Layer(digest.hex()),))

    rng, store = random.Random(0), Objects()
    entries = {number: entry(number) for number in range(2**15)}
    current = await BackupIndex({}).successor(store, entries)
    for count in [1, 3000] * 20:
        entries |= {number: entry(number) for number in rng.sample(range(len(entries)), count)}
        store.sent = 0
        current = await current.successor(store, entries)
        allowed = MIB - chunks.CREDIT_BYTES + count * chunks.ENTRY_COST_BYTES
        assert store.sent + len(current.encode()) < allowed
        assert sum(len(page.numbers) for page in current.pages) < 2.5 * len(entries)
    assert (await BackupIndex.load(store, current.encode())).entries == entries


@pytest.mark.long
@pytest.mark.parametrize(("changes", "rounds"), [(1, 2500), (3, 1000), (20, 300)])
def test_layers_stay_within_their_limits_on_the_least_credit(changes, rounds):
    """One chunk of many: what it saves pays for the others, and they pay for it in turn."""
    rng, everything = random.Random(0), set(range(1024))
    layers, credit = [everything], 0
    for _ in range(rounds):
        credit += chunks.SENT_FACTOR * BLOCK * changes
        credit -= chunks.ENTRY_COST_BYTES + chunks.LAYER_COST_BYTES * len(layers)
        changed = set(rng.sample(range(1024), changes))
        patch = plan_patch(layers, changed, 1024, credit // chunks.BLOCK_COST_BYTES - changes)
        credit -= chunks.BLOCK_COST_BYTES * len(patch)
        live = live_keys(layers, everything - patch)
        layers = [*(layer for layer, keys in zip(layers, live, strict=True) if keys), patch]
        assert credit >= 0
        assert len(layers) < chunks.LAYERS_MAX
        assert sum(map(len, layers)) < 3 * 1024


async def test_golden_bytes():
    patch = b"ATOLLPAT\x01\x02\x00\x03\x00\x00\x01abcd"
    assert encode_patch({256: b"cd", 3: b"ab"}) == patch
    assert decode_patch(patch, 2) == {3: b"ab", 256: b"cd"}
    for damaged in (patch[:-1], patch + b"x", b"", patch.replace(b"T\x01", b"T\x02")):
        with pytest.raises(DamagedError):
            decode_patch(damaged, 2)
    root = (
        bytes.fromhex("28b52ffd2010810000")
        + b"\x92\x90\x91\x94\x05\xc4\x01d\xa1s\x91\x93\xa1n\x02\xc3"
    )
    loaded = await BackupIndex.load(Objects(), root)
    assert loaded.chunks() == [Entry(5, b"d", "s", (Layer("n", 2, True),))]
