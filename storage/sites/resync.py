"""Repairs the differences between a bucket and a destination, by adding versions to one side.

Replication's sender pushes, and the importer's copier pulls.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass

from storage.importer.copier import Copier
from storage.importer.history import SourceBucket
from storage.importer.names import DELAYS_S
from storage.importer.s3_source import S3Source
from storage.importer.source import SourceAddress
from storage.model.container import ContainerRecord
from storage.model.errors import PreconditionFailedError
from storage.model.imports import IMPORTED, source_version
from storage.model.object import ObjectRecord
from storage.model.timestamp import ZERO, Timestamp
from storage.proxy.engine import Engine
from storage.s3.replication.progress import noting_sent, with_replica_etag
from storage.s3.replication.remote import parse_target
from storage.s3.replication.replicator import Replicator


@asynccontextmanager
async def open_destination(
    engine: Engine, bucket: ContainerRecord, url: str
) -> AsyncIterator[SourceBucket]:
    """Open a destination for reading, as if the bucket were imported from it."""
    endpoint, name = parse_target(url)
    address = SourceAddress(
        kind="s3", url=endpoint.url, user=endpoint.access_key, region=endpoint.region
    )
    source = S3Source(engine.world, address, endpoint.secret)
    # The mark admits version ids of any form. It is not stored.
    marked = bucket._replace(metadata={IMPORTED: ("yes", ZERO), **bucket.metadata})
    try:
        has_versions = await source.has_versions(name)
        yield SourceBucket(source, marked, has_versions, DELAYS_S[:4], remote_name=name)
    finally:
        await source.aclose()


@dataclass(frozen=True, slots=True)
class Resync:
    """Repairs one key at a time. On cancel: the next comparison finds what is left."""

    replicator: Replicator
    copier: Copier
    remote: SourceBucket
    arn: str

    async def push(self, records: Sequence[ObjectRecord], started: Timestamp) -> None:
        """Send versions, so that the last one is current at the destination.

        Raises:
            TaskFailedError: one may not have arrived.
            PreconditionFailedError: a client has written the key since `started`.
        """
        store, name = self.copier.store, records[0].name
        bucket = self.remote.container.local
        before = await store.current_version(bucket, name)
        is_outdated = before is not None and before.created > max(started, records[-1].created)
        if not is_outdated:
            await self.replicator.resend(bucket, records, self.arn)
        after = await store.current_version(bucket, name)
        if is_outdated or (before and before.write_id) != (after and after.write_id):
            raise PreconditionFailedError("it was written meanwhile; repeat the command")

    async def pull(self, records: Sequence[ObjectRecord], started: Timestamp) -> None:
        """Copy remote versions, with their times, behind those written since `started`."""
        store, bucket = self.copier.store, self.remote.container
        for position, remote in enumerate(records, int.from_bytes(started[:8]) + 1):
            local = remote._replace(
                container=bucket.name,
                write_id=store.clock.now(),
                created=Timestamp(position.to_bytes(8) + started[8:]),
                is_null=False,
            )
            etags = with_replica_etag({}, self.arn, remote.etag)
            marks = noting_sent(etags, self.arn, source_version(remote), [self.arn])
            await self.copier.copy(self.remote.source, remote, ZERO, local, marks)
