"""A backup does not take its parent from a minority of a target that prefers availability."""

import trio

from storage.volume import backups
from storage.volume.offsite import repository
from storage.volume.offsite.model import BackupRetention, time_name
from tests.storage.minority import AVAILABLE, only_dead, serve_readers
from tests.storage.s3.s3_harness import s3_api
from tests.storage.volume.offsite_rig import CHUNK, Disk, content
from tests.storage.volume.test_offsite_versions import SERIES, Target


async def back_up(target, number):
    async with target.connect() as stored:
        backup = await stored.create(SERIES, time_name(number), Disk(content(number)).frozen())
        await stored.prune(backup, BackupRetention(last=10))


async def test_backups_that_a_lone_replica_has_missed_are_kept(monkeypatch, autojump_clock):
    for module in (backups, repository):
        monkeypatch.setattr(module, "CHUNK_BYTES", CHUNK)
    async with s3_api(**AVAILABLE) as s3, trio.open_nursery() as nursery:
        nursery.start_soon(serve_readers, s3)
        target = Target(s3, monkeypatch)
        await target.call("CreateBucket")
        await back_up(target, 1)
        await trio.sleep(2)
        only_dead(s3, 0)
        await back_up(target, 2)
        await back_up(target, 3)
        only_dead(s3, 1, 2)
        await trio.sleep(1)
        async with trio.open_nursery() as outage:
            outage.start_soon(back_up, target, 4)
            await trio.sleep(2)
            only_dead(s3)
        assert await target.contents() == [content(number) for number in (1, 2, 3, 4)]
        nursery.cancel_scope.cancel()
