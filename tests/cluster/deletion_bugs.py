"""Deletion bugs of earlier releases, which `test_cluster_trash.py` plants in real processes.

Each removes a check, and adds the stall or fault that makes it matter for one bucket. The test and
the processes signal to each other through files.
"""

import os
from contextlib import ExitStack, asynccontextmanager, suppress
from contextvars import ContextVar
from pathlib import Path

import trio

from storage.fleet.container_mover import ContainerMover
from storage.model.errors import OutcomeUnknownError
from storage.model.waiting_list import WaitingList
from storage.proxy import hidden_containers
from storage.proxy.erasure.repair import Repairs
from storage.proxy.garbage import HiddenObject, OrphanCollector
from storage.proxy.multipart.multipart import Multipart
from storage.proxy.multipart.part_reclaim import PartReclaimer
from storage.proxy.objects.policy_migration import NameMigration
from storage.proxy.objects.tier_objects import TierObjects
from storage.proxy.registers.writes import Writes
from storage.proxy.store import Store
from storage.reaper import reaper
from storage.reconstructor.balance import Balance
from storage.reconstructor.reconstructor import Reconstructor
from storage.s3 import buckets
from storage.simulation.patches import Patch
from storage.simulation.repair_bugs import clear_targets

SIGNALS = Path(os.environ["SIGNALS"])
planted = ExitStack()


def replaces(owner, name):
    return lambda function: planted.enter_context(Patch(owner, name, function).applied())


def is_set(signal):
    return (SIGNALS / signal).exists()


def set_once(signal):
    with suppress(FileExistsError):
        (SIGNALS / signal).mkdir()
        return True
    return False


async def stall(name):
    set_once(f"{name} stalled")
    while not is_set(f"{name} resumed"):
        await trio.sleep(0.1)


# An overtaken mover clears the old policy after the bucket has moved back.

overtaken = []


@replaces(NameMigration, "confirm_stage")
async def confirm_nothing(real, *_):
    pass


@replaces(ContainerMover, "_clear")
async def remember_stage(real, mover, container):
    if container.name == "mover" and set_once("mover stalled"):
        overtaken.append(container)
    await real(mover, container)


@replaces(ContainerMover, "run_once")
async def resume_overtaken(real, mover):
    if overtaken and is_set("mover resumed"):
        await mover._clear(overtaken.pop())
        set_once("mover done")
    await real(mover)


# A reaper does not confirm that its account is still deleted.


@replaces(reaper, "_is_deleted")
async def trust_one_device(real, *_):
    return True


@replaces(reaper, "_reap_container")
async def reap_late(real, store, account, container):
    if container.name == "reaper" and set_once("reaper stalled"):
        await stall("reaper")
        await real(store, account, container)
        set_once("reaper done")
    return 0


# An abort relies on the listing, which lacks the object of a completion that failed.


@replaces(Multipart, "_put")
async def fail_after_storing(real, multipart, bucket, *rest, **options):
    record = await real(multipart, bucket, *rest, **options)
    if bucket.name == "abort":
        raise OutcomeUnknownError("the record is stored, but its rows are not")
    return record


@replaces(PartReclaimer, "_versions")
async def miss_unlisted(real, reclaimer, bucket, key):
    return [] if bucket.name == "abort" else await real(reclaimer, bucket, key)


@replaces(Store, "all_copies")
async def ask_no_voter(real, store, bucket, key):
    return [] if bucket.name == "abort" else await real(store, bucket, key)


@replaces(Multipart, "abort")
async def reclaim_at_once(real, multipart, bucket, key, upload_id, *rest, **options):
    await real(multipart, bucket, key, upload_id, *rest, **options)
    await multipart.reclaim_parts(bucket.account, bucket.name, key, upload_id)


# A writer points to a tier object although it stalled for so long that the sweeper took it.


@replaces(TierObjects, "committing")
@asynccontextmanager
async def commit_after_sweep(real, tiers, account, target, *rest):
    if target.owner_container == "tier":
        candidate = HiddenObject(await tiers.container(account, target), target.name, None)
        await tiers._collector.collect([candidate], lambda: tiers.is_unused(account, target))
    async with real(tiers, account, target, *rest):
        yield


# DeleteBucket purges the hidden containers by name, whichever bucket has them by then.

is_purging = ContextVar("is_purging", default=False)


@replaces(buckets, "purge_bucket")
async def purge_by_name(real, engine, bucket):
    await stall("purge")
    token = is_purging.set(True)
    await real(engine, await engine.container(bucket.account, bucket.name))
    is_purging.reset(token)


@replaces(hidden_containers, "is_owner_deleted")
async def find_no_owner(real, *arguments):
    return is_purging.get() or await real(*arguments)


# A keeper whose clock is two hours ahead takes a running upload's fragments for orphans.


@replaces(WaitingList, "__init__")
def skip_wait(real, waiting, clock, _wait_s):
    real(waiting, clock, 0)


@replaces(OrphanCollector, "is_abandoned")
def trust_fast_clock(real, *arguments):
    return (is_set("clock stalled") and not is_set("clock resumed")) or real(*arguments)


@replaces(Writes, "send")
async def send_late(real, writes, target, *rest, **options):
    if target.container.name == "clock":
        await stall("clock")
    await real(writes, target, *rest, **options)


# A repair first clears its targets, although the fragments have arrived there since it looked.


def is_repair_due():
    return is_set("repair due") and not is_set("repair done")


@replaces(Balance, "is_balanced")
async def suspect_all(real, *arguments):
    return not is_repair_due() and await real(*arguments)


@replaces(Reconstructor, "_find_short")
async def miss_fragments(real, reconstructor, policy, own, group):
    missed = [entry for entry in group if entry[1].container == "repair" and is_repair_due()]
    return missed or await real(reconstructor, policy, own, group)


@replaces(Repairs, "_make")
async def clear_outdated_targets(real, repairs, name, record, fragments, targets):
    if record.container != "repair" or not set_once("repair started"):
        return await real(repairs, name, record, fragments, targets)
    targets = dict(enumerate(repairs._placement.fragments(name.policy, name.hash)))
    made = await clear_targets(real, repairs, name, record, fragments, targets)
    assert not made, "no fragments should be left to rebuild from"
    set_once("repair done")
    return made
