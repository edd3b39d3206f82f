"""Reads the present state of accounts, containers and versions, without what is local to a site."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

import msgpack
from blake3 import blake3

from atoll.concurrency import gather
from storage.model.container import IMPORT, ContainerRecord
from storage.model.errors import ObjectMissingError, StoreError
from storage.model.event import WATCHED
from storage.model.imports import IMPORTED, import_salt
from storage.model.listing import Entry, Query
from storage.model.object import LOCATION_FIELD, STORED_SIZE, ObjectRecord
from storage.model.reserved import SYSTEM_ACCOUNT, bucket_of_parts, parts_name, parts_of
from storage.model.sites import KEY_CONTAINERS, Subject, is_followed, is_selected
from storage.model.timestamp import TIMESTAMP_SIZE_BYTES, ZERO
from storage.model.version_rows import VersionQuery
from storage.proxy.listings.accounts import of_clients
from storage.proxy.manifest import Manifest
from storage.s3.configuration import POINTER, Configurations
from storage.s3.errors import S3Error
from storage.sites.change_feed import ChangeFeed
from storage.sites.data_keys import data_key_of
from storage.sites.protocol import PIECE_BYTES, Listing, State, state_of
from storage.sites.site import Site
from storage.sites.stored_keys import StoredKeys

PAGE = 2000
INLINE_BYTES_MAX: Final = 128 * 1024
WHOLE_BYTES_MAX: Final = 32 * 1024 * 1024
"""The limit of `whole_state`. Both sites hold that much in memory for each such copy."""
_GONE: Final = b"\xff" * TIMESTAMP_SIZE_BYTES
"""Stands for the timestamp of a version whose container was deleted, or is not followed."""


class BucketState(NamedTuple):
    """The value of a container's state. An empty value in `values` was removed."""

    values: Mapping[str, str]
    documents: Mapping[str, bytes]
    policy: str
    written: bytes


def payload_size(record: ObjectRecord) -> int:
    """Return the number of a version's stored bytes, in whichever tier they are."""
    return int(record.system.get(STORED_SIZE, record.manifest_size_bytes or record.size_bytes))


def exported_name(container: str) -> str:
    """Return a container's name as sites exchange it: without a bucket's id, which is local."""
    bucket = bucket_of_parts(container)
    return parts_name(bucket, "") if bucket else container


class Exports:
    """The `SiteReader` of this site, limited to some accounts."""

    def __init__(self, site: Site, accounts: Sequence[str]) -> None:
        self._site = site
        self._store = site.store
        self._accounts = accounts

    async def states(self, subjects: Sequence[tuple[Subject, bytes]]) -> list[State]:
        """See `SiteReader`. A subject that cannot be read does not fail the others."""
        return await self._states(subjects, INLINE_BYTES_MAX)

    async def whole_state(self, subject: Subject, created: bytes) -> State:
        """Return a state that includes a larger payload, so no overwrite can separate the two."""
        return (await self._states([(subject, created)], WHOLE_BYTES_MAX))[0]

    async def _states(
        self, subjects: Sequence[tuple[Subject, bytes]], bytes_max: int
    ) -> list[State]:
        containers: dict[tuple[str, str], ContainerRecord | None] = {}

        async def state(item: tuple[Subject, bytes]) -> State:
            subject, created = item
            try:
                if not subject.name or subject.account == SYSTEM_ACCOUNT:
                    return await self._settings(subject)
                if subject[:2] not in containers:
                    containers[subject[:2]] = await self._container(subject)
                return await self._version(containers[subject[:2]], subject, created, bytes_max)
            except (StoreError, S3Error) as error:
                return State(ZERO, error=f"{type(error).__name__}: {error}")

        return await gather(state, subjects)

    async def read(self, subject: Subject, write_id: bytes, start: int) -> bytes:
        """See `SiteReader`."""
        container = await self._container(subject)
        record = await self._store.trace_object(container, *subject[2:]) if container else None
        if container is None or record is None or not record.is_data or record.write_id != write_id:
            raise ObjectMissingError("it was replaced during the copy")
        if manifest := await self._manifest(container, record):
            return manifest[start : start + PIECE_BYTES]
        return await self._piece(container, record, start, PIECE_BYTES)

    async def children(self, parent: Subject, marker: tuple[str, bytes]) -> Listing:
        """See `SiteReader`."""
        store, following = self._store, None
        if not parent.account:
            accounts = self._accounts or await ChangeFeed(self._site).accounts()
            subjects = {name: Subject(name) for name in sorted(accounts) if name > marker[0]}
        elif not parent.container:
            entries = await self._containers(parent.account, Query(PAGE // 10, marker[0]))
            subjects = {entry.name: Subject(parent.account, entry.name) for entry in entries}
            following = (entries[-1].name, b"") if entries else None
        else:
            is_keys = parent.account == SYSTEM_ACCOUNT and parent.container in KEY_CONTAINERS
            container = await (store.container(*parent[:2]) if is_keys else self._container(parent))
            query = VersionQuery(PAGE, *marker)
            page = await store.list_versions(container, query) if container else []
            following = page[-1][:2] if len(page) == PAGE else None
            if not is_keys:
                return [
                    (name, version, (row.size_bytes, row.etag, row.created))
                    for name, version, _, _, row in page
                    if row is not None
                ], following
            subjects = {entry.name: Subject(*parent[:2], *entry[:2]) for entry in page}
        states = await gather(lambda subject: state_of(self, subject), subjects.values())
        return [
            (name, subject.version, summary(state.value))
            for (name, subject), state in zip(subjects.items(), states, strict=True)
            if state.value is not None
            or (not parent.account and await self._containers(name, Query(1)))
        ], following

    async def _containers(self, account: str, query: Query) -> list[Entry]:
        """List an account's containers, also after its deletion: it may be created again."""
        accounts = self._store.accounts
        record = await accounts.newest(self._store.hasher(account))
        return [] if record is None else await accounts.entries_of(record, of_clients(query))

    async def _container(self, subject: Subject) -> ContainerRecord | None:
        if not is_selected(self._accounts, subject.account):
            return None
        bucket = bucket_of_parts(subject.container)
        container = await self._store.container(subject.account, bucket or subject.container)
        if bucket and container:
            container = await self._store.container(subject.account, parts_of(container))
        return container.local if container else None

    async def _settings(self, subject: Subject) -> State:
        store = self._store
        if not is_followed(self._accounts, subject):
            return State(_GONE)
        if subject.account == SYSTEM_ACCOUNT:
            changed, key = await StoredKeys(self._site).read(subject)
            return State(changed, key if key and is_selected(self._accounts, key.account) else None)
        if not subject.container:
            if (account := await store.accounts.newest(store.hasher(subject.account))) is None:
                return State(ZERO)
            return State(account.latest, account.values if account.alive else None)
        container = await store.trace_container(*subject[:2])
        if container is None:
            return State(ZERO)
        return State(container.latest, await self._bucket(container) if container.alive else None)

    async def _bucket(self, container: ContainerRecord) -> BucketState:
        values, documents = {}, {}
        for name, (value, _) in container.metadata.items():
            if name.startswith(POINTER):
                kind = name.removeprefix(POINTER)
                if document := await Configurations(self._store).get(container, kind, bytes):
                    documents[kind] = document
            elif not name.startswith("x-atoll-") and name not in (IMPORT, WATCHED):
                values[name] = import_salt(container).hex() if name == IMPORTED and value else value
        policy = self._store.policies.name_of(container.policy)
        return BucketState(values, documents, policy, container.written)

    async def _version(
        self, container: ContainerRecord | None, subject: Subject, created: bytes, bytes_max: int
    ) -> State:
        if container is None:
            return State(_GONE)
        record = await self._store.trace_object(container, subject.name, subject.version)
        if record is not None and not record.is_visible:
            return State(record.changed, None, container.latest, deleted=record.created)
        if record is None or record.container_id != container.id:
            return State(ZERO, None, container.latest)  # a lost container is no deletion
        data, data_key = None, b""
        if record.is_data and record.created != created:
            data_key = data_key_of(self._site.keyring, record)
            if manifest := await self._manifest(container, record):
                record = record._replace(manifest_size_bytes=len(manifest))
            if payload_size(record) <= bytes_max:
                data = manifest or await self._piece(container, record, 0, bytes_max)
        record = record._replace(container=exported_name(record.container))
        return State(record.changed, record[:LOCATION_FIELD], container.latest, data, data_key)

    async def _manifest(self, container: ContainerRecord, record: ObjectRecord) -> bytes:
        """Return the manifest of a multipart object with exported names; empty for any other."""
        manifest = await self._store.manifest(container, record) if record.parts else None
        if manifest is None:
            return b""
        segments = [
            segment._replace(container=exported_name(segment.container))
            for segment in manifest.segments
        ]
        return Manifest(segments, manifest.inline, manifest.note).pack()

    async def _piece(
        self, container: ContainerRecord, record: ObjectRecord, start: int, bytes_max: int
    ) -> bytes:
        stop = min(start + bytes_max, payload_size(record))
        async with self._store.open_stored(container, record) as payload:
            if payload.whole is not None:
                return bytes(payload.whole[start:stop])
            return b"".join([bytes(chunk) async for chunk in payload.read(start, stop)])


def summary(value: object) -> bytes:
    """Return a digest of settings. The sites may have different storage policies."""
    if isinstance(value, BucketState):
        value = sorted(item for item in value.values.items() if item[1]), value.documents
    return blake3(msgpack.packb(value)).digest(16)
