"""The keeper's duty that carries out imports, one after the other.

A run stores its progress every second, so it resumes after a crash. Every step may be repeated,
and may be done by two keepers at once.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import aclosing, suppress
from copy import deepcopy
from dataclasses import dataclass, field, replace
from typing import Final

import trio

from atoll.log import get_logger
from atoll.together import together
from storage.duties.failures import EXPECTED, isolate
from storage.importer.catalog import Catalog, Failure, Import, ImportState, Tally
from storage.importer.copier import Copier
from storage.importer.deletions import DeletionLog
from storage.importer.history import History, SourceBucket, both_sides
from storage.importer.links import import_link
from storage.importer.names import DELAYS_S, NameImporter
from storage.importer.source import CONNECTIONS_MAX, Scan, Source, SourceDownError, SourceError
from storage.importer.sources import Sources
from storage.importer.unlisted import UnlistedKeys
from storage.model.container import ContainerRecord
from storage.model.errors import ContainerMissingError, StoreError
from storage.proxy.store import Store

INTERVAL_S: Final = 1.0
SAVE_INTERVAL_S: Final = 1.0
COUNT_AFTER_S: Final = 20.0
"""Counting the source lists it once more, which is not worth it for a short run."""
AHEAD_MAX: Final = 10_000
"""How many names may be finished behind one that is still being copied."""
log = get_logger(part="import")

Count = Callable[[str, int], None]


class _SupersededError(Exception):
    """The run was cancelled, another one was started, or it must resume with a new secret."""


@dataclass(slots=True)
class _Task:
    history: History
    extra: list[bytes]
    tally: Tally = field(default_factory=Tally)
    failures: list[Failure] = field(default_factory=list)
    is_done: bool = False


class Importer:
    """Runs the imports that this node is responsible for.

    Args:
        count: counts an action of the keeper.
        gauge: gets the number of this node's imports by state.
    """

    def __init__(
        self,
        copier: Copier,
        sources: Sources,
        count: Count,
        gauge: Callable[[dict[tuple[str, ...], float]], None],
    ) -> None:
        self._copier = copier
        self._sources = sources
        self._count = count
        self._gauge = gauge

    async def run_once(self) -> None:
        """Run all waiting imports to their ends. On cancel: the next round continues."""
        store = self._copier.store
        jobs = [job for job in await Catalog(store).imports() if _leads(store, job.name)]
        self._gauge({(state,): sum(job.state is state for job in jobs) for state in ImportState})
        for job in jobs:
            if job.state is ImportState.RUNNING:
                with isolate(f"import {job.name}"), suppress(_SupersededError):
                    source = await self._sources.of(job.name)
                    await _Run(job, source, self._copier, self._count).run()


def _leads(store: Store, name: str) -> bool:
    """Tell whether this node has the first reachable one of the devices chosen for an import."""
    context = store.records.context
    replicas = [
        context.voters.replicas[one] for one in context.placement.container(store.hasher(name))
    ]
    return next((replica.is_local for replica in replicas if replica.is_reachable), False)


async def _import_name(importer: NameImporter, container: ContainerRecord, task: _Task) -> None:
    """Import a name. An internal error fails only that name; after an outage the run resumes."""
    name = task.history.name
    with isolate(f"object {container.account}/{container.name}/{name}", *EXPECTED) as attempt:
        await importer.run(task.history, task.extra, task.tally, task.failures)
    if attempt.error is not None:
        task.tally.failed += 1
        task.failures.append(Failure(container.name, name, "", _internal(attempt.error)))


def _internal(error: Exception) -> str:
    return f"internal error ({type(error).__name__}); see the keeper's log"


class _Run:
    """One run of an import, from its stored progress on."""

    def __init__(self, job: Import, source: Source, copier: Copier, count: Count) -> None:
        self._job = job
        self._progress = job.progress
        self._source = source
        self._copier = copier
        self._count = count
        self._store = copier.store
        self._catalog = Catalog(copier.store)
        self._failures: deque[Failure] = deque()
        self._is_down = False

    async def run(self) -> None:
        job, progress = self._job, self._progress
        log.info("import running", name=job.name, run=job.run)
        if (progress.bucket, progress.after) == (0, ""):
            await self._catalog.clear_failures(job.name)
        async with together() as nursery:
            nursery.start_soon(self._save_regularly)
            nursery.start_soon(self._count_source)
            while progress.bucket < len(job.buckets):
                await self._import_bucket(job.buckets[progress.bucket])
                progress.bucket, progress.after = progress.bucket + 1, ""
                progress.failed_before = progress.tally.failed
            nursery.cancel_scope.cancel()
        progress.total_bytes = progress.total_bytes if self._is_down else progress.tally.size_bytes
        state = ImportState.INCOMPLETE if progress.tally.failed else ImportState.COMPLETE
        await self._save(state)
        log.info("import ended", name=job.name, state=state.value, failed=progress.tally.failed)

    async def _bucket(self, name: str) -> SourceBucket | None:
        """Return a bucket of the run; None if it was deleted here."""
        container = await self._store.container(self._job.account, name)
        link = None if container is None else import_link(container)
        if container is None or link is None or link.name != self._job.name:
            return None
        unlisted = await UnlistedKeys(self._store).of(container)
        return SourceBucket(self._source, container, link.has_versions, DELAYS_S, unlisted)

    async def _import_bucket(self, name: str) -> None:
        progress, bucket = self._progress, await self._bucket(name)
        if bucket is None:
            return
        try:
            if self._is_down:
                raise SourceDownError("the source does not respond")
            with isolate(f"bucket {name}", *EXPECTED) as attempt:
                await self._copy_names(bucket)
            if attempt.error is not None:
                raise SourceError(_internal(attempt.error))
        except ContainerMissingError:
            return
        except SourceError as error:
            self._is_down = self._is_down or isinstance(error, SourceDownError)
            rest = f"the objects after {progress.after!r}" if progress.after else "its objects"
            self._failures.append(Failure(name, "", "", f"{rest} were not copied: {error}"))
            progress.tally.failed += 1
        if progress.tally.failed == progress.failed_before:
            self._if_current(await self._catalog.find(self._job.name))  # a later run needs the link
            with self._copier.request():
                await stop_falling_through(self._store, bucket.container, is_copied=True)

    async def _copy_names(self, bucket: SourceBucket) -> None:
        """Copy several names at once. The progress passes a name when all before it are done."""
        had_deletions = await DeletionLog(self._store).has_any(bucket.container, "")
        importer = NameImporter(bucket, self._copier, self._is_current, had_deletions=had_deletions)
        pending: deque[_Task] = deque()
        window = trio.Semaphore(AHEAD_MAX)
        send, receive = trio.open_memory_channel[_Task](CONNECTIONS_MAX * 16)

        async def copy() -> None:
            async for task in receive:
                await _import_name(importer, bucket.container, task)
                task.is_done = True
                while pending and pending[0].is_done:
                    self._commit(pending.popleft())
                    window.release()

        async def submit(task: _Task) -> None:
            if importer.is_down:
                raise SourceDownError("the source does not respond")
            await window.acquire()
            pending.append(task)
            await send.send(task)

        failure = None
        async with together() as nursery:
            for _ in range(CONNECTIONS_MAX):
                nursery.start_soon(copy)
            with send:
                try:
                    await self._list(bucket, submit)
                except SourceError as error:
                    failure = error  # the names that were listed are still copied
        self._is_down = importer.is_down
        if failure is not None:
            raise failure

    async def _list(self, bucket: SourceBucket, submit: Callable[[_Task], Awaitable[None]]) -> None:
        after = self._progress.after
        if self._job.deletes:
            async with aclosing(both_sides(self._store, bucket, after)) as names:
                async for history, extra in names:
                    await submit(_Task(history, extra))
            return
        async with aclosing(bucket.names(after)) as histories:
            async for history in histories:
                await submit(_Task(history, []))

    def _commit(self, task: _Task) -> None:
        self._progress.after = task.history.name
        self._progress.tally.add(task.tally)
        self._failures += task.failures
        self._count("imported", task.tally.copied)
        self._count("import_failed", task.tally.failed)

    async def _count_source(self) -> None:
        if self._progress.total_bytes is not None:
            return
        await trio.sleep(COUNT_AFTER_S)
        total_bytes = 0
        with suppress(SourceError):  # the copy reports it; the progress then has no total
            for name in self._job.buckets:
                if (bucket := await self._bucket(name)) is not None:
                    async with aclosing(bucket.histories(Scan(bucket.has_versions))) as histories:
                        async for history in histories:
                            total_bytes += sum(record.size_bytes for record in history.records)
            self._progress.total_bytes = total_bytes

    async def _save_regularly(self) -> None:
        while True:
            await trio.sleep(SAVE_INTERVAL_S)
            try:
                await self._save(ImportState.RUNNING)
            except StoreError as error:  # ending the run would restart its large copies
                log.warning(
                    "cannot store an import's progress", name=self._job.name, reason=str(error)
                )

    async def _is_current(self) -> bool:
        try:
            self._if_current(await self._catalog.find(self._job.name))
        except _SupersededError:
            return False
        return True

    def _if_current(self, stored: Import | None) -> Import:
        """Return the stored import, unless this run has been superseded."""
        if stored is None or (stored.run, stored.state) != (self._job.run, ImportState.RUNNING):
            raise _SupersededError
        if stored.sealed_secret != self._job.sealed_secret:
            raise _SupersededError
        return stored

    async def _save(self, state: ImportState) -> None:
        """Store the failures so far, and then the progress that has passed them."""
        progress = deepcopy(self._progress)

        def change(stored: Import | None) -> Import:
            return replace(self._if_current(stored), state=state, progress=progress)

        with self._copier.request():
            for _ in range(len(self._failures)):
                await self._catalog.add_failure(self._job, self._failures[0])
                self._failures.popleft()
            await self._catalog.change(self._job.name, change)


async def stop_falling_through(
    store: Store, container: ContainerRecord, *, is_copied: bool = False
) -> None:
    """Serve a bucket without its source from now on. Its deletions are still recorded.

    Args:
        is_copied: keep asking the source for objects that are not found here.
    """
    link = import_link(container)
    if link is not None and (link.falls_through or link.is_copied):
        values = link._replace(falls_through=False, is_copied=is_copied).values()
        with suppress(ContainerMissingError):
            await store.update_container(
                container.account, container.name, values, container.is_same_generation
            )
