"""The bytes of images, on their way in and out. Workers move them; this orders it and keeps book.

An upload is durable in these steps:

1. A location is noted as being written, and its writer renews that every few seconds.
2. A worker writes the bytes under the location's id, and hashes and inspects them meanwhile.
3. One transaction makes the location ready and the image active.

After a crash before the third, `clean` finds the silent location and removes it.
"""

from __future__ import annotations

from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from dataclasses import asdict, dataclass
from functools import partial
from typing import Final, TypeAlias

import trio
from sqlalchemy import Connection

from atoll.failures import Failure, TooLargeError, UnavailableError
from atoll.jobs.client import Jobs
from atoll.jobs.job import Order
from atoll.json_types import Json
from atoll.log import get_logger
from atoll.object_store import PARTS_MAX, Account
from atoll.quotas import Limits
from atoll.reconciler import Report
from atoll.sql import Database, DatabaseError
from atoll.sql.transaction import Caller
from atoll.times import format_time
from atoll.together import together
from atoll.world import World, wall_s
from image.jobs.bundle import Bundle
from image.jobs.ingest import check_size
from image.service import images, locations, quotas, uploads
from image.service.images import IMAGES, SAVING, UPLOADING
from image.service.locations import State
from image.settings import CACHE, OWN_STORE, ImageSettings
from image.stores.object_store import CONTAINER, RELAYED, Part

CLEANUP_DEADLINE_S: Final = 30.0
RENEWAL_INTERVAL_S: Final = 5.0
RELAYED_KEEP_S: Final = 3600.0
PART_SIZE_BYTES: Final = 32 * 2**20
"""Unless a client chooses, or the image needs larger ones."""

Carry: TypeAlias = Callable[[str, Order], Awaitable[Order]]
"""Runs a job on the bytes of a client, and returns its result."""
StorePart: TypeAlias = Callable[[Part], Awaitable[None]]

log = get_logger(part="image")


@dataclass(frozen=True, slots=True, kw_only=True)
class Data:
    """What images consist of.

    Attributes:
        database: of images.
        account: of the service, in the object store.
        world: clock and random numbers.
        settings: the operator's.
        host: this machine's name.
        limits: returns the quotas of a project.
    """

    database: Database
    account: Account
    jobs: Jobs
    world: World
    settings: ImageSettings
    host: str
    limits: Callable[[str], Awaitable[Limits]]

    def now(self) -> str:
        """Return the time as the API shows it."""
        return format_time(wall_s(self.world.clock))

    def new_location(self, image_id: str, store: str) -> Json:
        """Return a location that is in no table yet."""
        return {"id": self.world.random.randbytes(16).hex(), "image_id": image_id, "store": store}

    def inspection(self, image: Json, algorithm: str) -> Order:
        """Return the part of an order that has all found out which `uploads.judge` needs."""
        unpacked_max = self.settings.unpacked_bytes_max if uploads.is_disk(image) else 0
        return {"algorithms": ["md5", algorithm], "unpacked_max": unpacked_max}

    def preferred(self, found: Sequence[Json]) -> list[Json]:
        """Return locations in the order in which they are read."""
        ranks = {name: rank for rank, name in enumerate((CACHE, *self.settings.all_stores))}
        return sorted(found, key=lambda one: ranks.get(one["store"], len(ranks)))

    def stored(self, image: Json, found: Sequence[Json]) -> Order:
        """Return what a worker needs to read an image from some locations."""
        names = [(one["store"], one.get("url") or one["id"]) for one in self.preferred(found)]
        hashed = {"algorithm": image["os_hash_algo"], "hash": image["os_hash_value"]}
        return {"locations": names, "size": image["size"], **hashed}

    async def upload(self, asker: Caller, image_id: str, chunks: AsyncIterable[bytes]) -> None:
        """Take in a small disk that this process has; see `receive`."""
        await self._receive_disk(asker, image_id, partial(self.jobs.feed, chunks=chunks))

    async def copy_object(self, asker: Caller, image_id: str, bucket: str, name: str) -> None:
        """Take in a disk from a bucket of the asker's project; see `receive`."""
        path = (asker.project_id, bucket, name)
        await self._receive_disk(asker, image_id, self.jobs.run, object=path)

    async def copy_bundle(self, asker: Caller, image_id: str, bucket: str, bundle: Bundle) -> None:
        """Take in a disk from a bundle in a bucket of the asker's project; see `receive`."""
        if bundle.size_bytes > (size_bytes_max := self.settings.unpacked_bytes_max):
            raise TooLargeError(f"The bundle unpacks to more than {size_bytes_max} bytes.")
        told = {"bundle": (asker.project_id, bucket, asdict(bundle)), "size": bundle.size_bytes}
        await self._receive_disk(asker, image_id, self.jobs.run, **told)

    async def assemble(
        self, asker: Caller, image_id: str, size_bytes: int, store_part: StorePart
    ) -> None:
        """Take in a disk whose host writes it to the object store; see `receive`.

        A part that comes late is refused there, because the upload has ended.
        """

        async def join(name: str, job: str, order: Order) -> Order:
            multipart = self.account.multipart(CONTAINER, name)
            upload_id = await multipart.begin()
            step = max(PART_SIZE_BYTES, -(-size_bytes // PARTS_MAX))
            for number, at in enumerate(range(0, size_bytes, step), 1):
                await store_part(Part(name, upload_id, number, at, min(at + step, size_bytes)))
            await multipart.complete(upload_id)
            stored = {"locations": [(OWN_STORE, name)], "size": size_bytes}
            return await self.jobs.run(job, {**order, "stored": stored})

        async def carry(job: str, order: Order) -> Order:
            check_size(size_bytes, order["size_max"])
            store, name = order["target"]
            if store == OWN_STORE:
                return await join(name, job, {**order, "target": None})
            async with self._scratch(image_id) as name:
                return await join(name, job, order)

        await self._receive_disk(asker, image_id, carry, size=size_bytes)

    async def _receive_disk(
        self, asker: Caller, image_id: str, carry: Carry, **told: object
    ) -> None:
        """It is never taken for an archive, whatever a guest has written to its first sector."""
        image = await self.database.read(images.get_own, asker, image_id)
        await self.receive(image, carry, {**told, "unpacked_max": 0}, self.settings.default_store)

    @asynccontextmanager
    async def _scratch(self, image_id: str) -> AsyncIterator[str]:
        """Yield a name in the object store, whose bytes are removed afterwards."""
        location = self.new_location(image_id, OWN_STORE)
        await self.database.write(locations.add, location, self.now())
        try:
            async with self._writing(location):
                yield location["id"]
        finally:
            await self._abandon(location)

    async def receive(self, image: Json, carry: Carry, told: Order, store: str) -> None:
        """Take in the bytes of an image. On cancel: it is queued again, and its bytes are removed.

        Args:
            image: a queued one.
            carry: brings the bytes.
            told: more for the order, such as the size that was announced.
            store: that they go to.

        Raises:
            ConflictError: it has bytes, somebody else brings them, or it was deleted meanwhile.
            InvalidError: they broke off, are not what they are said to be, or are unsafe.
            TooLargeError: they are over a limit or a quota.
        """
        location, algorithm = self.new_location(image["id"], store), self.settings.hash_algorithm
        limits = await self.limits(image["owner"])

        def settle(connection: Connection, taken: Order, now: str) -> None:
            uploads.written(connection, location["id"], State.READY, taken["size"], now)
            quotas.check(connection, limits, image["owner"], quotas.SIZE)
            present = IMAGES.get(connection, image["id"])
            columns = uploads.judge(present, taken, algorithm, self.settings.size_bytes_max)
            uploads.activate(connection, image["id"], columns, now)

        room = await self.database.write(uploads.claim, location, SAVING, limits, self.now())
        order = {**self.inspection(image, algorithm), **told}
        await self.write(location, carry, order, room, settle)

    async def stage(self, image: Json, carry: Carry, told: Order) -> None:
        """Keep the bytes of an image for an import, which inspects them; see `receive`."""
        location = self.new_location(image["id"], OWN_STORE)
        limits = await self.limits(image["owner"])

        def settle(connection: Connection, taken: Order, now: str) -> None:
            uploads.written(connection, location["id"], State.STAGED, taken["size"], now)
            quotas.check(connection, limits, image["owner"], quotas.STAGE)

        room = await self.database.write(uploads.claim, location, UPLOADING, limits, self.now())
        await self.write(location, carry, told, room, settle)

    async def write(
        self,
        location: Json,
        carry: Carry,
        order: Order,
        room_bytes: int,
        settle: Callable[[Connection, Order, str], None],
    ) -> Order:
        """Fill a location that is noted as being written, and commit what `settle` makes of that.

        On cancel, and after an error: the location is removed.
        """
        target = (location["store"], location["id"])
        size_max = min(room_bytes, self.settings.size_bytes_max)
        async with self.undoing(location):
            async with self._writing(location):
                taken = await carry("image.take", {**order, "target": target, "size_max": size_max})
            await self.database.write(settle, taken, self.now())
        return taken

    @asynccontextmanager
    async def undoing(self, location: Json) -> AsyncIterator[None]:
        """Remove a location, unless the block ends well."""
        try:
            yield
        except BaseException:
            await self._abandon(location)
            raise

    async def _abandon(self, location: Json) -> None:
        with trio.move_on_after(CLEANUP_DEADLINE_S, shield=True), suppress(DatabaseError):
            await self.database.write(uploads.abandon, location, self.now())
            await self.remove(location["image_id"])

    def _writing(self, location: Json) -> AbstractAsyncContextManager[None]:
        def renew(connection: Connection, now: str) -> bool:
            return locations.move(connection, location["id"], State.WRITING, State.WRITING, now)

        return self.holding(renew)

    @asynccontextmanager
    async def holding(self, renew: Callable[[Connection, str], bool]) -> AsyncIterator[None]:
        """Renew a claim while the block runs.

        Raises:
            GoneError: the claim is lost; the block is cancelled.
        """

        async def keep() -> None:
            while True:
                await trio.sleep(RENEWAL_INTERVAL_S)
                with suppress(DatabaseError):  # the claim outlasts a short outage
                    if not await self.database.write(renew, self.now()):
                        raise uploads.GoneError

        async with together() as nursery:
            nursery.start_soon(keep)
            yield
            nursery.cancel_scope.cancel()

    async def remove(self, image_id: str = "") -> int:
        """Remove discarded bytes, of one image or of all; return how many locations are left.

        What a store does not remove now is left to `clean`. On cancel: so is the rest.
        """
        found = await self.database.read(locations.garbage, self.host, image_id)
        left, silent = len(found), set()
        for one in found:
            if one["store"] in silent:
                continue
            try:
                await self._remove(one)
                left -= 1
            except Failure as failure:
                silent.add(one["store"])
                log.warning("bytes wait for removal", store=one["store"], reason=str(failure))
        return left

    async def _remove(self, location: Json) -> None:
        with trio.move_on_after(CLEANUP_DEADLINE_S) as patience:
            order = {"store": location["store"], "name": location["id"]}
            await self.jobs.run("image.remove", order)
        if patience.cancelled_caught:
            raise UnavailableError("It does not answer.")
        await self.database.write(locations.forget, location["id"])

    async def clean(self) -> Report:
        """Give up uploads that died with their process or were forgotten, and remove garbage."""
        lost = await self.database.write(uploads.expire, self.settings.staged_keep_s, self.now())
        waiting = await self.remove()
        for piece in await self.account.list(RELAYED) if self.settings.stores else ():
            if piece.modified_s < wall_s(self.world.clock) - RELAYED_KEEP_S:  # its host died
                await self.account.delete(RELAYED, piece.name)
        return {"uploads_given_up": lost, "removals_waiting": waiting}
