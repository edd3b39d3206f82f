"""Compares a bucket with a destination of its replication rules, without reading any content.

The listings decide for most keys. Encryption and Swift's references give a replica another ETag;
then the version id or the ETag that was recorded when it was sent identifies it.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from enum import StrEnum
from typing import NamedTuple

from storage.importer.history import SourceBucket, local_versions
from storage.importer.source import NULL, Scan
from storage.model.imports import source_version
from storage.model.link import OBJECT_MANIFEST, is_link
from storage.model.object import ObjectRecord
from storage.model.version_rows import VersionEntry
from storage.proxy.engine import Engine
from storage.s3.attributes.etags import s3_etag
from storage.s3.attributes.tags import tags_of
from storage.s3.marks import REPLICATION_STATUS
from storage.s3.replication.configuration import Rule, rules_for
from storage.s3.replication.progress import replica_etags, sent_to
from storage.s3.replication.receiving import origin_of
from storage.sites.equal_pages import skip_equal
from storage.sites.listings import side_by_side


class Finding(StrEnum):
    """How a key differs."""

    MISSING = "missing at the destination"
    OUTDATED = "outdated at the destination"
    INCOMPLETE = "older versions are missing at the destination"
    CHANGED = "changed at the destination"
    ONLY_THERE = "only at the destination"


class Difference(NamedTuple):
    """A key that differs.

    Attributes:
        to_push: the local versions that would repair the destination, oldest first.
        to_pull: the remote versions that would repair this bucket, oldest first.
    """

    name: str
    finding: Finding
    to_push: Sequence[ObjectRecord] = ()
    to_pull: Sequence[ObjectRecord] = ()


class Comparison:
    """One bucket and one destination.

    Attributes:
        compared: the number of keys so far.
    """

    def __init__(
        self, engine: Engine, remote: SourceBucket, arn: str, rules: Sequence[Rule]
    ) -> None:
        self._engine = engine
        self._remote = remote
        self._arn = arn
        self._rules = [rule for rule in rules if rule.arn == arn and rule.is_enabled]
        self.compared = 0

    async def differences(self, url: str) -> AsyncGenerator[Difference]:
        """Yield the keys that differ; raises SourceError if the destination cannot be listed."""
        bucket, prefixes = self._remote.container, tuple(rule.prefix for rule in self._rules)
        after, self.compared = await skip_equal(self._engine, bucket, url, prefixes)
        local = local_versions(self._engine, bucket, after=after)
        histories = self._remote.histories(Scan(self._remote.has_versions, after=after))
        async with aclosing(side_by_side(local, histories)) as keys:
            async for name, entries, history in keys:
                if not name.startswith(prefixes):
                    continue
                self.compared += 1
                theirs = history[0].records if history else []
                if _are_listed_alike(entries, theirs):
                    continue
                records = [
                    await self._engine.object(bucket.local, name, e.version) for e in entries
                ]
                if difference := self._compare(name, list(filter(None, records)), theirs):
                    yield difference

    def _compare(
        self, name: str, stored: list[ObjectRecord], theirs: list[ObjectRecord]
    ) -> Difference | None:
        if not any(record.is_data for record in stored + theirs):
            return None
        if not stored:
            return Difference(name, Finding.ONLY_THERE, to_pull=theirs[::-1])
        ours = [record for record in stored if self._is_selected(record)]
        if not ours:
            return None
        current, *older = ours
        lost = [
            record
            for record in reversed(older)
            if self._remote.has_versions
            and record.is_data
            and (not theirs or self._is_expected(record))
            and not any(self._is_copy(record, replica) for replica in theirs)
        ]
        to_push = [*lost, current]  # S3 can only add versions on top
        if not theirs:
            return Difference(name, Finding.MISSING, to_push) if lost or current.is_data else None
        if self._is_copy(current, theirs[0]):
            return Difference(name, Finding.INCOMPLETE, to_push) if lost else None
        if not (theirs[0].is_data or stored[0].is_data):
            return None  # each side has deleted it by itself
        if any(self._is_copy(record, theirs[0]) for record in stored):
            return Difference(name, Finding.OUTDATED, to_push)
        to_pull: list[ObjectRecord] = []
        for replica in theirs:
            if replica.is_data and any(self._is_copy(record, replica) for record in stored):
                break
            to_pull.append(replica)
        return Difference(name, Finding.CHANGED, to_push, to_pull[::-1])

    def _is_expected(self, record: ObjectRecord) -> bool:
        system = record.system
        return system.get(REPLICATION_STATUS) == "PENDING" or self._arn in sent_to(system)

    def _is_selected(self, record: ObjectRecord) -> bool:
        tags = tags_of(record)
        return bool(rules_for(self._rules, record.name, tags, is_marker=not record.is_data))

    def _is_copy(self, record: ObjectRecord, replica: ObjectRecord) -> bool:
        if not (record.is_data and replica.is_data):
            return record.state == replica.state
        sent, version = sent_to(record.system).get(self._arn), source_version(replica) or NULL
        if version != NULL and version in (sent, origin_of(record).version):
            return True
        is_reference = is_link(record) or OBJECT_MANIFEST in record.system
        if record.size_bytes != replica.size_bytes and not is_reference:
            return False
        if s3_etag(record.etag, record.system) == replica.etag:
            return True
        if recorded := replica_etags(record.system).get(self._arn):
            return recorded == replica.etag
        # 0.4.0 recorded no ETag, so without versions only the size identifies such a replica.
        is_opaque = is_reference or record.is_sealed or bool(record.manifest_size_bytes)
        return is_opaque and version == NULL and sent in ("", NULL)


def _are_listed_alike(entries: list[VersionEntry], theirs: list[ObjectRecord]) -> bool:
    listed = [(entry.row.size_bytes, entry.row.etag) for entry in entries if entry.row]
    return listed == [(record.size_bytes, record.etag) for record in theirs]
