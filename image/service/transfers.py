"""Transfers of image data. Worker processes move the data; this module directs and records it.

An upload becomes durable in these steps:

1. A location is stored as `WRITING`, and its writer renews it every few seconds.
2. A worker writes the data under the location's id, and hashes and inspects it on the way.
3. One transaction makes the location ready and the image active.

After a crash before step 3, `clean` finds the expired location and deletes it.
"""

from __future__ import annotations

from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from dataclasses import asdict, dataclass, field
from functools import partial
from typing import Final, TypeAlias

import trio

from atoll.failures import Failure, TooLargeError, UnavailableError
from atoll.fairness.limiter import urgently
from atoll.jobs.client import Jobs
from atoll.jobs.job import JobData
from atoll.log import get_logger
from atoll.object_store import PARTS_MAX, Account, ObjectStore, confirmed_time_s
from atoll.quotas import Limits
from atoll.reconciler import Report
from atoll.sql import DatabaseError
from atoll.sql.runner import TransactionRunner
from atoll.sql.transaction import SYSTEM, Caller
from atoll.together import together
from atoll.world import World
from image.jobs.bundle import Bundle
from image.jobs.ingest import check_size
from image.model import ImageRow, LocationRow
from image.protocol import CONTAINER, RELAYED, Part, StorePart
from image.service import images, locations, quotas, uploads
from image.service.images import SAVING, UPLOADING
from image.service.locations import State
from image.service.transaction import Transaction
from image.settings import CACHE, OWN_STORE, ImageSettings

CLEANUP_DEADLINE_S: Final = 30.0
RENEWAL_INTERVAL_S: Final = 5.0
RELAYED_KEEP_S: Final = 3600.0
PART_SIZE_BYTES: Final = 32 * 2**20
"""The part size, unless a client chooses one or the image needs larger parts."""

JobRunner: TypeAlias = Callable[[str, JobData], Awaitable[JobData]]
"""Runs a job on a client's data stream, and returns the job's result."""

log = get_logger(part="image")


@dataclass(frozen=True, slots=True, kw_only=True)
class Data:
    """Moves image data between clients and stores.

    Attributes:
        account: the service's account in the object store.
        host: this machine's name.
        limits: returns a project's quotas.
        stopping: set when the services stop. The workers usually stop at the same time.
    """

    runner: TransactionRunner[Transaction]
    store: ObjectStore
    account: Account
    jobs: Jobs
    world: World
    settings: ImageSettings
    host: str
    limits: Callable[[str], Awaitable[Limits]]
    stopping: trio.Event = field(default_factory=trio.Event)

    def new_location(self, image_id: str, store: str) -> LocationRow:
        """Return a location with a new id, which is not stored yet."""
        return locations.new(self.world.random.randbytes(16).hex(), image_id, store)

    def inspection(self, image: ImageRow, algorithm: str) -> JobData:
        """Return the job parameters that compute everything that `uploads.validate` needs."""
        unpacked_max = self.settings.unpacked_bytes_max if uploads.is_disk(image) else 0
        return {"algorithms": ["md5", algorithm], "unpacked_max": unpacked_max}

    def preferred(self, rows: Sequence[LocationRow]) -> list[LocationRow]:
        """Sort locations into the order in which they are tried for reading."""
        ranks = {name: rank for rank, name in enumerate((CACHE, *self.settings.all_stores))}
        return sorted(rows, key=lambda one: ranks.get(one["store"], len(ranks)))

    def stored(self, image: ImageRow, rows: Sequence[LocationRow]) -> JobData:
        """Return the job parameters for reading an image from some locations."""
        names = [(one["store"], one["url"] or one["id"]) for one in self.preferred(rows)]
        hashed = {"algorithm": image["os_hash_algo"], "hash": image["os_hash_value"]}
        return {"locations": names, "size": image["size"], **hashed}

    async def upload(self, caller: Caller, image_id: str, chunks: AsyncIterable[bytes]) -> None:
        """Upload a small disk from this process; see `receive`."""
        await self._receive_disk(caller, image_id, partial(self.jobs.feed, chunks=chunks))

    async def copy_object(self, caller: Caller, image_id: str, bucket: str, name: str) -> None:
        """Upload a disk from a bucket of the caller's project; see `receive`."""
        path = (caller.project_id, bucket, name)
        await self._receive_disk(caller, image_id, self.jobs.run, object=path)

    async def copy_bundle(self, caller: Caller, image_id: str, bucket: str, bundle: Bundle) -> None:
        """Upload a disk from an EC2 bundle in a bucket of the caller's project; see `receive`."""
        if bundle.size_bytes > (size_bytes_max := self.settings.unpacked_bytes_max):
            raise TooLargeError(f"The bundle unpacks to more than {size_bytes_max} bytes.")
        params = {"bundle": (caller.project_id, bucket, asdict(bundle)), "size": bundle.size_bytes}
        await self._receive_disk(caller, image_id, self.jobs.run, **params)

    async def assemble(
        self, caller: Caller, image_id: str, size_bytes: int, store_part: StorePart
    ) -> None:
        """Upload a disk whose host writes it to the object store in parts; see `receive`.

        The object store rejects a part that arrives late, because the upload has ended.
        """

        async def join(name: str, job: str, args: JobData) -> JobData:
            multipart = self.account.multipart(CONTAINER, name)
            upload_id = await multipart.begin()
            step = max(PART_SIZE_BYTES, -(-size_bytes // PARTS_MAX))
            for number, at in enumerate(range(0, size_bytes, step), 1):
                await store_part(Part(name, upload_id, number, at, min(at + step, size_bytes)))
            await multipart.complete(upload_id)
            stored = {"locations": [(OWN_STORE, name)], "size": size_bytes}
            return await self.jobs.run(job, {**args, "stored": stored})

        async def run_job(job: str, args: JobData) -> JobData:
            check_size(size_bytes, args["size_max"])
            store, name = args["target"]
            if store == OWN_STORE:
                return await join(name, job, {**args, "target": None})
            async with self._scratch(image_id) as name:
                return await join(name, job, args)

        await self._receive_disk(caller, image_id, run_job, size=size_bytes)

    async def _receive_disk(
        self, caller: Caller, image_id: str, run_job: JobRunner, **params: object
    ) -> None:
        """Upload a disk without unpacking it, even if a guest made it look like an archive."""
        image = await self.runner.read(caller, images.get_own, image_id)
        await self.receive(
            image, run_job, {**params, "unpacked_max": 0}, self.settings.default_store
        )

    @asynccontextmanager
    async def _scratch(self, image_id: str) -> AsyncIterator[str]:
        """Yield a temporary name in the object store, and discard its data afterwards."""
        location = self.new_location(image_id, OWN_STORE)
        await self.runner.write(SYSTEM, locations.add, location)
        try:
            async with self._writing(location):
                yield location["id"]
        finally:
            await self._abandon(location)

    async def receive(
        self, image: ImageRow, run_job: JobRunner, params: JobData, store: str
    ) -> None:
        """Upload a queued image's data to a store. On cancel: the image is queued again.

        Args:
            run_job: delivers the data.
            params: further job parameters, such as the announced size.

        Raises:
            ConflictError: the image has data, another upload is running, or it was deleted.
            InvalidError: the data is truncated or unsafe, or does not match its format or hash.
            TooLargeError: it exceeds a limit or a quota.
        """
        location, algorithm = self.new_location(image["id"], store), self.settings.hash_algorithm
        limits = await self.limits(image["owner"])

        def commit(tx: Transaction, result: JobData) -> None:
            uploads.written(tx, location["id"], State.READY, result["size"])
            quotas.check(tx, limits, image["owner"], quotas.SIZE)
            present = images.row(tx, image["id"])
            columns = uploads.validate(present, result, algorithm, self.settings.size_bytes_max)
            uploads.activate(tx, image["id"], columns)

        remaining = await self.runner.write(SYSTEM, uploads.claim, location, SAVING, limits)
        args = {**self.inspection(image, algorithm), **params}
        await self.write(location, run_job, args, remaining, commit)

    async def stage(self, image: ImageRow, run_job: JobRunner, params: JobData) -> None:
        """Stage an image's data for an import, which will inspect it; see `receive`."""
        location = self.new_location(image["id"], OWN_STORE)
        limits = await self.limits(image["owner"])

        def commit(tx: Transaction, result: JobData) -> None:
            uploads.written(tx, location["id"], State.STAGED, result["size"])
            quotas.check(tx, limits, image["owner"], quotas.STAGE)

        remaining = await self.runner.write(SYSTEM, uploads.claim, location, UPLOADING, limits)
        await self.write(location, run_job, params, remaining, commit)

    async def write(
        self,
        location: LocationRow,
        run_job: JobRunner,
        args: JobData,
        quota_bytes: int,
        commit: Callable[[Transaction, JobData], None],
    ) -> JobData:
        """Fill a location in the state `WRITING`, then run `commit` in a transaction.

        On cancel, and after an error: the location is discarded; see `undoing`.
        """
        target = (location["store"], location["id"])
        size_max = min(quota_bytes, self.settings.size_bytes_max)
        async with self.undoing(location):
            async with self._writing(location):
                result = await run_job(
                    "image.take", {**args, "target": target, "size_max": size_max}
                )
            await self.runner.write(SYSTEM, commit, result)
        return result

    @asynccontextmanager
    async def undoing(self, location: LocationRow) -> AsyncIterator[None]:
        """Discard a location if the block fails or is cancelled.

        On cancel, or while the services stop, its data is left for `clean` to delete.
        """
        try:
            yield
        except BaseException:
            await self._abandon(location)
            raise

    async def _abandon(self, location: LocationRow) -> None:
        with trio.move_on_after(CLEANUP_DEADLINE_S, shield=True) as scope, suppress(DatabaseError):
            await self.runner.write(SYSTEM, uploads.abandon, location)
            scope.shield = False  # deleting waits for a worker, which must not delay a shutdown
            await self.remove(location["image_id"])

    def _writing(self, location: LocationRow) -> AbstractAsyncContextManager[None]:
        def renew(tx: Transaction) -> bool:
            return locations.move(tx, location["id"], State.WRITING, State.WRITING)

        return self.holding(renew)

    @asynccontextmanager
    async def holding(self, renew: Callable[[Transaction], bool]) -> AsyncIterator[None]:
        """Renew a lease while the block runs. If it is lost, cancel and raise GoneError."""

        async def keep() -> None:
            while True:
                await trio.sleep(RENEWAL_INTERVAL_S)
                with urgently(), suppress(DatabaseError):  # the lease outlasts a short outage
                    if not await self.runner.write(SYSTEM, renew):
                        raise uploads.GoneError

        async with together() as nursery:
            nursery.start_soon(keep)
            yield
            nursery.cancel_scope.cancel()

    async def remove(self, image_id: str = "") -> int:
        """Delete the garbage of one image, or of all; return how many locations remain.

        `clean` retries what a store fails to delete, and what a cancellation or shutdown leaves.
        """
        garbage = await self.runner.read(SYSTEM, locations.garbage, self.host, image_id)
        left, failed_stores = len(garbage), set()
        for location in garbage:
            if location["store"] in failed_stores or self.stopping.is_set():
                continue
            try:
                await self._remove(location)
                left -= 1
            except Failure as failure:
                failed_stores.add(location["store"])
                log.warning(
                    "image data cannot be deleted yet", store=location["store"], reason=str(failure)
                )
        return left

    async def _remove(self, location: LocationRow) -> None:
        with trio.move_on_after(CLEANUP_DEADLINE_S) as scope:
            args = {"store": location["store"], "name": location["id"]}
            await self.jobs.run("image.remove", args)
        if scope.cancelled_caught:
            raise UnavailableError("The store does not respond.")
        await self.runner.write(SYSTEM, locations.forget, location["id"])

    async def clean(self) -> Report:
        """Abandon the uploads of dead processes and expired staged data, and delete garbage."""
        now_s = await confirmed_time_s(self.store, self.world.clock)
        lost = await self.runner.write(SYSTEM, uploads.expire, now_s, self.settings.staged_keep_s)
        waiting = await self.remove()
        for piece in await self.account.list(RELAYED) if self.settings.stores else ():
            if piece.modified_s < now_s - RELAYED_KEEP_S:  # its host died
                await self.account.delete(RELAYED, piece.name)
        return {"uploads_given_up": lost, "removals_waiting": waiting}
