"""The format of off-site backups: each one that is listed restores exactly, or is refused."""

from itertools import count

import pytest
import trio

from atoll.world.simulated import simulated_world
from storage.volume import backups as local_backups
from storage.volume.backups import Gap
from storage.volume.errors import DamagedError, ExistsError, MissingError, VolumeError
from storage.volume.offsite import repository
from storage.volume.offsite.bucket import EncryptedBucket, Envelope, UnreadableError
from storage.volume.offsite.model import BackupRetention, time_name
from storage.volume.offsite.repository import OffsiteRepository
from tests.storage.volume.offsite_rig import CHUNK, KEY, TARGET, Disk, content, install, restored

SERIES = "0123456789abcdef"
NEWEST_ONLY = BackupRetention(last=1)
GOLDEN = {
    (
        "p/chunks/0123456789abcdef/00000000T000000Z/9d51a1b56ead49c81"
        "a8989f1281e98001b1cddba32d7c926dcd4a91561d7402c"
    ): (
        "41544f4c4c4f46460134e6f6313315f38ecd072cd8be6f9f62ac4c09c22fb34aac5bf6d2810b921c55fb49d2"
        "8f2a8559d3cbd6b590d50f0f4ba873f664205e50"
    ),
    ("p/indexes/0123456789abcdef/19700101T000001Z"): (
        "41544f4c4c4f46460134e6f6313315f38e8206e7e35594aa6b342f5d0a0868b19c6f11122a3d89f0593a4a54"
        "5afcb0ffa64db59234cb593e4bb6c8b7b9a284a983b3e7e3e9a6faf3acc63a47ad371a6dbfa96e62780499e1"
        "51ea83740dd32af626482dfce6b59cfc43ed36ead2ddddb0e3cd965ff9ff42bbd32ad3616f01b4138e5096ff"
    ),
    ("p/backups/0123456789abcdef/19700101T000001Z"): (
        "41544f4c4c4f46460134e6f6313315f38e3a5e4842fab428f762e6e28284fc088af4b5199227c7dbf7e31c35"
        "e5c3bd01e22df8a670e23fc0871919eab1ea9e9dd8e0fea3e2f42e0a5392afc5269f76dc4269bb2cffa04a15"
        "36e2688073a5428dad50e654aaf7e42d13f2da0f54a19468cea70809748bb7b9ced57908819701b1242ff0d9"
        "6f676e4fdfd04addc2b31b08e59d5dec4ba133973f039a891bb53c2ba69d9bed8735fd24077fc8a21287466d"
        "81287c388aa7d3065930c73e896b13a513660b083f955baf51d99482587814771c1084a5a8f94e6efec2fdd6"
        "005fd38664793fe3b87b03824b15e8378872fd536291"
    ),
}


@pytest.fixture
def endpoint(monkeypatch):
    assert repository.CHUNK_BYTES == local_backups.CHUNK_BYTES == 4 * 2**20
    return install(monkeypatch)


def connect(key=KEY):
    return OffsiteRepository(EncryptedBucket(simulated_world(0), TARGET, "secret", key))


async def back_up(time_s, *numbers, **options):
    volume = Disk(content(*numbers)).frozen()
    return await connect().create(SERIES, time_name(time_s), volume, **options)


async def contents():
    listing = await connect().list_backups()
    assert not listing.unreadable
    return [await restored(connect(), backup) for backup in listing.backups]


async def test_version_1_stays_readable(endpoint):
    endpoint.objects.update({key: bytes.fromhex(data) for key, data in GOLDEN.items()})
    backup = await connect().find("disk")
    assert await restored(connect(), backup) == content(0, 7)
    await connect().compare(backup, Disk(content(0, 7)))
    with pytest.raises(DamagedError, match="other bytes at offset 0"):
        await connect().compare(backup, Disk(content(1, 7)))


def test_objects_are_compressed_and_encrypted():
    packed = Envelope(KEY, simulated_world(0)).pack("name", b"confidential" * 1000)
    assert len(packed) < 100
    assert b"confidential" not in packed


async def test_only_changed_chunks_are_read_and_stored(endpoint):
    first, second = Disk(content(1, 0, 2, 2) + b"end"), Disk(content(1, 0, 3, 2) + b"end")
    await connect().create(SERIES, time_name(1), first.frozen({0: "a", 2: "b", 3: "c"}))
    assert len(endpoint.keys("p/chunks/")) == 3
    backup = await connect().create(SERIES, time_name(2), second.frozen({0: "a", 2: "x", 3: "c"}))
    assert (second.reads, backup.new_bytes) == ([1, 2, 4], CHUNK)
    assert len(endpoint.keys("p/chunks/")) == 4
    assert await contents() == [first.data, second.data]


async def test_a_crash_before_any_request_leaves_only_complete_backups(endpoint):
    old, new = (1, 2, 3), (1, 4, 5, 6, 7, 8, 9)
    for step in count():
        endpoint.objects.clear()
        await back_up(1, *old)
        endpoint.puts.clear()
        with trio.CancelScope() as crash:

            async def before(_key, steps=iter(range(100)), step=step, crash=crash):  # noqa: B008
                if next(steps) == step:
                    crash.cancel()
                await trio.lowlevel.checkpoint()

            endpoint.before = before
            await connect().prune(await back_up(2, *new), NEWEST_ONLY)
        endpoint.before = None
        both = [content(*old), content(*new)]
        assert await contents() in (both[:1], both, both[1:])
        await connect().prune(await back_up(3, *new), NEWEST_ONLY)
        assert await contents() == both[1:]
        assert len(endpoint.objects) == len(new) + 2, "nothing is left over"
        assert sum("chunks/" in key for key in endpoint.puts) == 6, "nothing is uploaded twice"
        if not crash.cancelled_caught:
            break
    assert step == 12


async def test_a_delayed_pruning_spares_later_backups(endpoint):
    await back_up(1, 1)
    stale = await back_up(2, 2)

    async def prune_before_the_summary(key):
        if key.endswith(f"backups/{SERIES}/{time_name(3)}"):
            await connect().prune(stale, NEWEST_ONLY)

    endpoint.before = prune_before_the_summary
    await back_up(3, 1, 2, 3)  # needs the content of a chunk that has just become garbage
    await connect().prune(stale, NEWEST_ONLY)
    assert await contents() == [content(2), content(1, 2, 3)]


async def test_a_backup_that_was_overtaken_is_not_listed(endpoint):
    await back_up(1, 1)

    async def overtake(key):
        if key.endswith(f"backups/{SERIES}/{time_name(2)}"):
            await connect().prune(await back_up(3, 3), BackupRetention(last=5))

    endpoint.before = overtake
    await back_up(2, 2)
    assert await contents() == [content(1), content(3)]
    with pytest.raises(ExistsError, match="later backup"):
        await back_up(2, 2)


async def test_any_damaged_missing_or_swapped_object_is_refused_by_name(endpoint):
    backup = await back_up(1, 1, 2)
    intact = dict(endpoint.objects)
    for key, data in intact.items():
        other = next(value for value in intact.values() if value != data)
        flipped = [data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :] for at in (0, 8, 9, 20, 40)]
        for damaged in (None, b"", data[:20], data[:-1], other, *flipped):
            endpoint.objects = {**intact, key: damaged}
            if damaged is None:
                del endpoint.objects[key]
            with pytest.raises(UnreadableError, match=key.removeprefix("p/")):
                await restored(connect(), await connect().find(backup.id))


async def test_a_partial_restore_names_its_gaps_and_a_full_backup_avoids_them(endpoint):
    await back_up(1, 1)
    backup = await back_up(2, 1, 2)
    endpoint.flip(key := endpoint.keys("p/chunks/")[0])
    disk, reason = Disk(content(0, 0)), f"{key[2:]} is damaged: its authentication failed"
    assert await connect().restore(backup, disk, is_partial=True) == [Gap(0, CHUNK, reason)]
    assert disk.data == content(0, 2)
    assert await restored(connect(), await back_up(3, 1, 2, is_full=True)) == content(1, 2)


async def test_a_missing_chunk_is_stored_again(endpoint):
    await back_up(1, 1)
    del endpoint.objects[endpoint.keys("p/chunks/")[0]]
    assert await restored(connect(), await back_up(2, 1)) == content(1)


async def test_keys_are_checked_even_without_the_marker(endpoint):
    with pytest.raises(MissingError, match="has no backups"):
        await connect().check_key()
    await connect().initialize()
    await back_up(1, 1)
    for _ in range(2):
        await connect().check_key()
        with pytest.raises(UnreadableError, match="wrong key"):
            await connect(bytes(32)).check_key()
        with pytest.raises(ExistsError):
            await connect(bytes(32)).initialize()
        endpoint.objects.pop("p/repository", None)


async def test_a_name_never_silently_means_an_older_or_another_backup(endpoint):
    older, newer = await back_up(1, 1), await back_up(2, 2)
    assert await connect().find("disk") == newer
    endpoint.flip(f"p/backups/{newer.id}")
    with pytest.raises(UnreadableError, match=f"newest readable backup is {older.id}"):
        await connect().find("disk")
    await connect().create("f" * 16, time_name(3), Disk(content(3)).frozen())
    with pytest.raises(VolumeError, match="several series"):
        await connect().find("disk")


async def test_an_unreadable_index_stops_pruning_until_its_backup_is_forgotten(endpoint):
    older, retention = await back_up(1, 1), BackupRetention(last=2)
    endpoint.flip(f"p/indexes/{older.id}")
    newer = await back_up(2, 2)
    with pytest.raises(UnreadableError, match="no chunks were pruned"):
        await connect().prune(newer, retention)
    assert len(endpoint.keys("p/chunks/")) == 2
    with pytest.raises(VolumeError, match="newest"):
        await connect().forget(newer.id)
    await connect().forget(older.id)
    await connect().prune(newer, retention)
    assert len(endpoint.objects) == 3
    await connect().forget_series(SERIES)
    assert not endpoint.objects
