"""The open segments of all volumes for `atoll durability` and `fsck`, with or without a cloud."""

from __future__ import annotations

from functools import partial
from typing import Final

import trio

from atoll.failures import Failure, NotFoundError
from atoll.object_store import Account
from atoll.world import World
from storage.ledger.copy_count import OpenSegmentCounts
from storage.ledger.opened import Opened
from storage.model.path import PathHasher
from storage.model.reserved import SYSTEM_ACCOUNT, VOLUMES
from storage.model.timestamp import HybridClock, process_id
from storage.proxy.agreement.voters import Voters
from storage.proxy.engine import Engine
from storage.proxy.settings import EngineSettings
from storage.proxy.store import Store
from storage.services.account import StoredAccount
from storage.volume.catalog.catalog import REGISTERS
from storage.volume.catalog.documents import decode
from storage.volume.catalog.register import Copy, Register
from storage.volume.cluster import NO_DEVICE
from storage.volume.errors import DamagedError, UnreachableError
from storage.volume.segments.audit import Audit
from storage.volume.segments.files import SegmentFiles
from storage.volume.segments.layout import Layout
from storage.volume.waiting import gather

REPAIR_S_MAX: Final = 3.0
SLOT: Final = 4094
"""Surveys may share a slot in timestamps, because they create no payloads."""


async def survey(world: World, opened: Opened, *, reads_blocks: bool) -> OpenSegmentCounts:
    """Count the copies of all open segments. Those on other machines count if these answer."""
    counts, layout, account = OpenSegmentCounts(), Layout(), _account(world, opened)
    devices = {one: SegmentFiles(world, root, layout, 0) for one, root in opened.roots.items()}

    async def read(copy: Copy, offset: int, size_bytes: int) -> bytearray:
        if copy.site.device not in devices:
            raise UnreachableError(f"device {copy.site.device} cannot be read")
        return await devices[copy.site.device].read(copy.name, offset, size_bytes)

    elsewhere = {NO_DEVICE, *opened.replicas} - devices.keys() - opened.reasons.keys()
    wanted = min(opened.placement.copies_of_objects(0)[0], len(opened.replicas))
    audit = Audit(layout, read, wanted, reads_blocks, lambda one: one.site.device in elsewhere)

    async def count(name: str) -> None:
        try:
            for copies in await audit.run(partial(_register, account, name)):
                counts.take(name.removeprefix(REGISTERS), copies, wanted)
        except (Failure, DamagedError) as error:
            counts.unknown = str(error)

    async with trio.open_nursery() as nursery:
        for client in opened.clients.values():  # a read completes a write that is under way
            nursery.start_soon(client.run)
        try:
            last = ""
            while page := await account.list(VOLUMES, prefix=REGISTERS, after=last):
                await gather(count, [one.name for one in page])
                last = page[-1].name
        except Failure as error:
            counts.unknown = str(error)
        nursery.cancel_scope.cancel()
    return counts


def _account(world: World, opened: Opened) -> Account:
    process = process_id(opened.node.number, SLOT, world.random.randrange(256))
    hasher = PathHasher(bytes.fromhex(opened.cluster.hash_salt))
    clock, voters = HybridClock(world.clock, process), Voters(opened.replicas, REPAIR_S_MAX)
    store = Store(world, clock, hasher, opened.placement, voters, EngineSettings())

    async def engine() -> Engine:
        return store

    return StoredAccount(SYSTEM_ACCOUNT, engine)


async def _register(account: Account, name: str) -> Register | None:
    try:
        async with account.read(VOLUMES, name) as found:
            return decode(Register, name, b"".join([bytes(one) async for one in found.chunks]))
    except NotFoundError:
        return None
