"""Stores the imports of a cluster, with their progress and the versions that they could not copy.

An import is one object, replaced on the condition that it is unchanged. Only commands, which need
the cluster's data folder, create one: no API can make the cluster connect to another host.
"""

from __future__ import annotations

import json
from base64 import b64decode, b64encode
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing, suppress
from dataclasses import asdict, dataclass, field, replace
from enum import StrEnum
from typing import Any, Final, NamedTuple

from blake3 import blake3

from atoll.crypto.cluster_secret import Secret
from atoll.crypto.sealer import Sealer
from storage.importer.source import SourceAddress
from storage.model.container import ContainerRecord
from storage.model.errors import ObjectMissingError, PreconditionFailedError, UnavailableError
from storage.model.listing import Query
from storage.model.reserved import IMPORT_FAILURES, IMPORTS, SYSTEM_ACCOUNT
from storage.proxy.engine import Attributes, BytesBody, Engine, if_unchanged
from storage.proxy.system_containers import delete_prefix, ensure_container

FORMAT_VERSION: Final = 1
IMPORTS_MAX: Final = 100
ATTEMPTS_MAX: Final = 16
REASON_LENGTH_MAX: Final = 500
FAILURES_SHOWN_MAX: Final = 20
_PAGE: Final = 1000
_CONTEXT: Final = "atoll 2026 import source secret"
_SOURCE: Final = "source"


class ImportState(StrEnum):
    """The state of an import's latest run."""

    PREPARING = "preparing"
    RUNNING = "running"
    COMPLETE = "complete"
    INCOMPLETE = "incomplete"
    CANCELLED = "cancelled"


@dataclass(slots=True)
class Tally:
    """Counts versions by what a run did with them.

    Attributes:
        updated: their attributes had changed at the source.
        kept: they were written, changed or deleted here.
        deleted: they no longer exist at the source.
        size_bytes: the size of all counted versions.
    """

    copied: int = 0
    updated: int = 0
    unchanged: int = 0
    kept: int = 0
    deleted: int = 0
    failed: int = 0
    size_bytes: int = 0

    def add(self, other: Tally) -> None:
        """Add the counts of another tally."""
        for name in self.__slots__:
            setattr(self, name, getattr(self, name) + getattr(other, name))


@dataclass(slots=True)
class RunProgress:
    """How far a run has come. It resumes here after a crash.

    Attributes:
        bucket: the index of the bucket that is being copied.
        after: its names up to this one are done.
        failed_before: the failures of earlier buckets.
        total_bytes: the size of everything at the source; None until it is counted.
    """

    bucket: int = 0
    after: str = ""
    failed_before: int = 0
    total_bytes: int | None = None
    tally: Tally = field(default_factory=Tally)


@dataclass(frozen=True, slots=True, kw_only=True)
class Import:
    """An import.

    Attributes:
        sealed_secret: the source's secret; see `Catalog.seal`.
        account: the storage account that gets the buckets.
        selection: the buckets to import; none for all.
        buckets: those of the latest run.
        deletes: whether that run deletes versions that no longer exist at the source.
        containers: the ids, in hexadecimal, of all buckets that it ever prepared, by name.
        identities: the users, groups, policies and keys that it ever imported.
        run: counts the runs.
    """

    name: str
    source: SourceAddress
    sealed_secret: str = field(repr=False)
    account: str
    selection: tuple[str, ...] = ()
    buckets: tuple[str, ...] = ()
    deletes: bool = False
    containers: dict[str, str] = field(default_factory=dict)
    identities: tuple[str, ...] = ()
    run: int = 0
    state: ImportState = ImportState.PREPARING
    progress: RunProgress = field(default_factory=RunProgress)

    def view(self) -> dict[str, Any]:
        """Return what operators see of it."""
        progress = self.progress
        is_copying = self.state is ImportState.RUNNING and progress.bucket < len(self.buckets)
        return {
            "name": self.name,
            "source": self.source.url,
            "account": self.account,
            "state": self.state.value,
            "run": self.run,
            "buckets": len(self.buckets),
            "buckets_done": progress.bucket,
            "current_bucket": self.buckets[progress.bucket] if is_copying else None,
            "total_bytes": progress.total_bytes,
            **asdict(progress.tally),
        }


class Failure(NamedTuple):
    """A version that a run could not copy. Without a name, it stands for the rest of a bucket."""

    bucket: str
    name: str
    version: str
    reason: str


def encode(job: Import) -> bytes:
    """Return the stored form of an import."""
    return json.dumps({"format_version": FORMAT_VERSION, **asdict(job)}).encode()


def decode(data: bytes) -> Import:
    """Return an import from its stored form.

    Raises:
        UnavailableError: a newer version of Atoll wrote it.
    """
    fields = json.loads(data)
    if fields.pop("format_version") != FORMAT_VERSION:
        raise UnavailableError("an import was stored by a newer version of Atoll")
    job, progress = Import(**fields), fields["progress"]
    return replace(
        job,
        source=SourceAddress(**fields["source"]),
        selection=tuple(job.selection),
        buckets=tuple(job.buckets),
        identities=tuple(job.identities),
        state=ImportState(job.state),
        progress=RunProgress(**progress | {"tally": Tally(**progress["tally"])}),
    )


class Catalog:
    """The imports of a cluster."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine

    def seal(self, cluster_secret: Secret, name: str, secret: str) -> str:
        """Encrypt the secret of an import's source."""
        sealer = Sealer(cluster_secret, _CONTEXT, self._engine.world.random)
        return b64encode(sealer.seal(secret.encode(), name.encode())).decode("ascii")

    def unseal(self, cluster_secret: Secret, job: Import) -> str:
        """Return the secret of an import's source."""
        sealer = Sealer(cluster_secret, _CONTEXT, self._engine.world.random)
        return sealer.open(b64decode(job.sealed_secret), job.name.encode()).decode()

    async def imports(self) -> list[Import]:
        """Return all imports, by name."""
        container = await self._engine.container(SYSTEM_ACCOUNT, IMPORTS)
        entries = [] if container is None else await self._engine.list_objects(container, Query())
        jobs = [await self.find(entry.name) for entry in entries]
        return [job for job in jobs if job is not None]

    async def views(self) -> list[dict[str, Any]]:
        """Return what operators see of all imports, each with its first failures."""
        views = []
        for job in await self.imports():
            first: list[dict[str, str]] = []
            async with aclosing(self.failures(job)) as failures:
                while len(first) < FAILURES_SHOWN_MAX and (failure := await anext(failures, None)):
                    first.append(failure._asdict())
            views.append({**job.view(), "failures": first})
        return views

    async def find(self, name: str) -> Import | None:
        """Return an import, or None."""
        return (await self._read(name))[0]

    async def source_revision(self, name: str) -> str:
        """Return a text that changes with an import's address or secret; cheaper than `find`."""
        container = await self._engine.recent_container(SYSTEM_ACCOUNT, IMPORTS)
        record = None if container is None else await self._engine.object(container, name)
        return "" if record is None else record.system[_SOURCE]

    async def change(self, name: str, change: Callable[[Import | None], Import]) -> Import:
        """Create or replace an import with a function of its present state, and return it."""
        container = await ensure_container(self._engine, SYSTEM_ACCOUNT, IMPORTS)
        for _ in range(ATTEMPTS_MAX):
            stored, write_id = await self._read(name)
            job = change(stored)
            with suppress(PreconditionFailedError):
                await self._write(container, job, write_id)
                return job
        raise UnavailableError(f"import {name} is being changed by others")

    async def delete(self, name: str) -> None:
        """Delete an import and its failures; idempotent."""
        await self.clear_failures(name)
        container = await ensure_container(self._engine, SYSTEM_ACCOUNT, IMPORTS)
        with suppress(ObjectMissingError):
            await self._engine.delete_object(container, name)

    async def add_failure(self, job: Import, failure: Failure) -> None:
        """Record a failure of the latest run. Its reason is the content type, to be listed."""
        container = await ensure_container(self._engine, SYSTEM_ACCOUNT, IMPORT_FAILURES)
        key = f"{job.name}/{job.run}/{json.dumps(failure[:3])}"
        attributes = Attributes(failure.reason[:REASON_LENGTH_MAX], {}, {})
        await self._engine.put_object(container, key, attributes, BytesBody(), size_bytes=0)

    async def failures(self, job: Import) -> AsyncGenerator[Failure]:
        """Yield the failures of the latest run."""
        container = await self._engine.container(SYSTEM_ACCOUNT, IMPORT_FAILURES)
        query = Query(_PAGE, prefix=f"{job.name}/{job.run}/")
        while container and (page := await self._engine.list_objects(container, query)):
            for key, row in page:
                bucket, name, version = json.loads(key.removeprefix(query.prefix))
                yield Failure(bucket, name, version, "" if row is None else row.content_type)
            query = query._replace(marker=page[-1].name)

    async def clear_failures(self, name: str) -> None:
        """Forget the failures of all runs of an import."""
        container = await self._engine.container(SYSTEM_ACCOUNT, IMPORT_FAILURES)
        if container is not None:
            await delete_prefix(self._engine, container, f"{name}/")

    async def _read(self, name: str) -> tuple[Import | None, bytes]:
        container = await self._engine.container(SYSTEM_ACCOUNT, IMPORTS)
        for _ in range(ATTEMPTS_MAX):
            stored = None if container is None else await self._engine.get_object(container, name)
            if stored is None:
                return None, b""
            record, opening = stored
            with suppress(ObjectMissingError):  # it was replaced meanwhile
                async with opening as payload:
                    pieces = [bytes(piece) async for piece in payload.read(0, record.size_bytes)]
                return decode(b"".join(pieces)), record.write_id
        raise UnavailableError(f"import {name} is being changed by others")

    async def _write(self, container: ContainerRecord, job: Import, replaces: bytes) -> None:
        data = encode(job)
        revision = blake3(json.dumps([asdict(job.source), job.sealed_secret]).encode()).hexdigest()
        attributes = Attributes("application/json", {}, {_SOURCE: revision})
        await self._engine.put_object(
            container,
            job.name,
            attributes,
            BytesBody(data),
            size_bytes=len(data),
            condition=if_unchanged(replaces),
        )
