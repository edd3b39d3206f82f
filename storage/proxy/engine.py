"""The engine: what a front door may ask of the store.

A facade over its parts: `objects`, `containers`, `accounts`. All of them reach replicas through
`storage.replica.interface.Replica` and decide with `storage.proxy.agreement.quorum`.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from enum import Enum
from typing import NamedTuple, Protocol, TypeAlias

from atoll.cluster_time import ClusterTime
from atoll.features import FeatureGate
from atoll.world import World
from storage.model.account import AccountRecord
from storage.model.container import ContainerRecord
from storage.model.errors import PreconditionFailedError, StoreError, TagsRefusedError
from storage.model.listing import Entry, Query
from storage.model.object import ObjectRecord
from storage.model.policies import Policies
from storage.model.row import Counters
from storage.model.timestamp import HybridClock, Timestamp
from storage.model.version_rows import VersionEntry, VersionQuery
from storage.proxy.agreement.lease_terms import LeaseTerms
from storage.proxy.bodies import Body as Body
from storage.proxy.bodies import BytesBody as BytesBody
from storage.proxy.manifest import Manifest


class Versioning(Enum):
    """What a write does with the version that is there already; names and meanings are S3's."""

    OFF = "off"
    """Writes replace the null version, deletions remove it; others are not touched."""
    ENABLED = "Enabled"
    """Each write adds a version; a deletion adds a delete marker."""
    SUSPENDED = "Suspended"
    """Writes replace the null version; a deletion replaces it by a delete marker."""


class Deletion(NamedTuple):
    """What a deletion did.

    Attributes:
        removed: the living object that was there; None if there was none.
        marker: the delete marker that was left; None if versioning is off.
    """

    removed: ObjectRecord | None
    marker: ObjectRecord | None = None


class Condition(Protocol):
    """Judges the current record of a name before a write may replace it."""

    def __call__(self, current: ObjectRecord | None, /) -> None:
        """Return if the write may go on.

        Args:
            current: the living, unexpired object; None if there is none.

        Raises:
            PreconditionFailedError: the write may not go on. Other exceptions reach the caller too.
        """


class SeeingMarkers:
    """Wraps a `Condition` that gets a current delete marker, instead of None."""

    def __init__(self, condition: Condition) -> None:
        self._condition = condition

    def __call__(self, current: ObjectRecord | None, /) -> None:
        """See `Condition`."""
        self._condition(current)


class IfTags(NamedTuple):
    """The `Condition` of HTTP: the entity tags in If-Match and If-None-Match; "*" is any."""

    match: frozenset[str] | None = None
    none_match: frozenset[str] = frozenset()

    def __call__(self, current: ObjectRecord | None, /) -> None:
        """Raise TagsRefusedError unless the write may go on."""
        tags = () if current is None else ("*", current.etag)
        if not self.none_match.isdisjoint(tags):
            raise TagsRefusedError("If-None-Match")
        if self.match is not None and self.match.isdisjoint(tags):
            raise TagsRefusedError("If-Match", is_missing=current is None)


ContainerCondition = Callable[[ContainerRecord], bool]
ContainerCheck = Callable[[ContainerRecord], None]


def if_unchanged(write_id: bytes) -> Condition:
    """Return the condition that an object has this write id; for an empty id, that it is absent."""

    def check(current: ObjectRecord | None, /) -> None:
        if (b"" if current is None else current.write_id) != write_id:
            raise PreconditionFailedError("the object has changed")

    return check


class Shown(NamedTuple):
    """What readers see of a sealed object, whose stored bytes differ from what they read.

    Attributes:
        etag: the ETag of the object; None to use the MD5 of the stored bytes.
    """

    size_bytes: int
    etag: str | None


class Attributes(NamedTuple):
    """What a new object carries besides its bytes.

    Attributes:
        content_type: as the client gave it, or as the front door guessed.
        metadata: set by the client; names are in lower case, without the front door's prefix.
        system: lower-case names: content-encoding, content-disposition, x-delete-at (seconds since
            1970, decimal), and what a front door stores for itself.
    """

    content_type: str
    metadata: Mapping[str, str]
    system: Mapping[str, str]


class Trailer(NamedTuple):
    """What is known of a body only at its end.

    Attributes:
        system: joins the object's system metadata, as checksums do.
        shown: only for a sealed object; see `storage.proxy.payloads.sealed`.
    """

    system: Mapping[str, str]
    shown: Shown | None = None


def trailer_of(body: Body) -> Trailer:
    """Return the trailer of a body that has ended, if it has a method `trailer`.

    That method raises if the body is not what was announced. A body around another passes it on.
    """
    read: Callable[[], Trailer] | None = getattr(body, "trailer", None)
    return Trailer({}) if read is None else read()


class Payload(Protocol):
    """An open payload. Every byte is verified before it is returned."""

    @property
    def whole(self) -> bytes | None:
        """All of the bytes if the payload is small, so that no `read` is needed; otherwise None."""

    def read(self, start: int, stop: int) -> AsyncIterator[bytes | memoryview]:
        """Yield the bytes from `start` up to `stop`. A chunk is valid only until the next one.

        Raises:
            PayloadLostError: no replica has undamaged bytes.
        """


Unseal: TypeAlias = Callable[[ObjectRecord], Callable[[Payload], Payload]]
"""Takes the record of a sealed object. Returns a function that turns its stored payload into the
one that readers see. Raises SealedError if it has no key for the object."""


OpenedPayload = AbstractAsyncContextManager[Payload]


class Lookup(NamedTuple):
    """An object and its container, each None if it does not exist; see `Engine.look_up`."""

    container: ContainerRecord | None
    record: ObjectRecord | None = None
    payload: OpenedPayload | None = None


class PreparedAmendment(NamedTuple):
    """A round of agreement in which a majority of the voters held a record when they promised."""

    record: ObjectRecord
    ballot: Timestamp
    voters: Sequence[int]


Restore = Callable[[str, str, str], Awaitable[None]]
"""See `Engine.restore`."""


class Engine(Protocol):
    """What a front door may ask. The front door validates names.

    Every method raises UnavailableError if too few replicas answer. Methods that write also raise
    StoreFullError, and OutcomeUnknownError if the write may or may not have happened.
    """

    world: World
    clock: HybridClock
    time: ClusterTime
    features: FeatureGate
    lease_terms: LeaseTerms

    @property
    def policies(self) -> Policies:
        """The storage policies of the cluster, as they are now."""

    # accounts

    async def check_writable(self, account: str) -> None:
        """Raise ReadOnlyError if clients write an account at another site, as all writes do."""

    async def account(
        self, account: str, *, with_refunds: bool = True
    ) -> tuple[AccountRecord, Counters] | None:
        """Return an account with its counters (rows: containers), or None; see `counters`."""

    async def account_record(self, account: str) -> AccountRecord | None:
        """Return an account without its counters, which would need a read of every device."""

    async def request_account(self, account: str) -> AccountRecord | None:
        """Return an account's record with the quotas that apply to the current request."""

    async def counters_by_policy(self, record: AccountRecord) -> Mapping[int, Counters]:
        """Return an account's counters by storage policy. This reads all of its containers."""

    async def update_account(self, account: str, values: Mapping[str, str]) -> None:
        """Merge metadata into an account; create it if needed. Empty values remove their names."""

    async def delete_account(self, account: str) -> None:
        """Mark an account deleted; the reaper removes what it holds.

        Raises:
            AccountMissingError: there is none.
        """

    async def list_containers(self, account: str, query: Query) -> list[Entry]:
        """List containers. In each row, `objects` and `size_bytes` are the container's.

        Raises:
            AccountMissingError: there is none.
        """

    # containers

    async def container(self, account: str, container: str) -> ContainerRecord | None:
        """Return a living container's configuration, or None."""

    async def trace_container(self, account: str, container: str) -> ContainerRecord | None:
        """Return a container's record as a majority has it, even if the container is deleted."""

    async def recent_container(self, account: str, container: str) -> ContainerRecord | None:
        """Return what `container` does, from a cache: for requests about objects.

        A change to the container may be missing only until the change is acknowledged.
        """

    async def request_container(self, account: str, container: str) -> ContainerRecord | None:
        """Return what `recent_container` does, or did when the current request arrived."""

    def needs_lookup(self, container: ContainerRecord, *, with_account: bool) -> bool:
        """Tell whether the current request must renew the lease on a container or its account."""

    def has_peers(self) -> bool:
        """Tell whether any device is on another node."""

    def has_replicas(self, container: ContainerRecord) -> bool:
        """Tell whether several devices hold a container."""

    async def counters(self, container: ContainerRecord, *, with_refunds: bool = True) -> Counters:
        """Return a container's exact counters. Refunds may take seconds, and change only bytes."""

    async def version_counters(self, container: ContainerRecord) -> Counters:
        """Return the exact counters of a container's versions and delete markers.

        They cover everything that was written while versioning was on, current versions included.
        Delete markers do not count as objects, nor do they have bytes.
        """

    async def create_container(
        self,
        account: str,
        container: str,
        values: Mapping[str, str],
        policy: int | None = None,
        check_existing: ContainerCheck | None = None,
    ) -> bool:
        """Create a container (and its account), or merge metadata into the existing one.

        Args:
            account: its name.
            container: its name.
            values: metadata.
            policy: number of the storage policy for a new container; None for the default.
            check_existing: gets the record of an existing container, and raises to leave it as is.

        Returns:
            Whether it was created.
        """

    async def update_container(
        self,
        account: str,
        container: str,
        values: Mapping[str, str],
        only_if: ContainerCondition | None = None,
    ) -> None:
        """Merge metadata into a container. An empty value removes its name.

        Args:
            only_if: gets the record that would be replaced, and may raise its own error. A caller
                that decided on an earlier record needs it, because other requests may have changed
                the container, or replaced it with a new one.

        Raises:
            ContainerMissingError: there is none, or `only_if` refused its current record.
        """

    async def delete_container(
        self, account: str, container: str, only_if: ContainerCondition | None = None
    ) -> None:
        """Delete an empty container.

        Args:
            only_if: judges the record that would be deleted. A caller that decided on an earlier
                record needs it, because the name may belong to a new container by now.

        Raises:
            ContainerMissingError: there is none, or `only_if` refused it.
            ContainerNotEmptyError: it has objects, older versions or delete markers.
        """

    async def list_objects(self, container: ContainerRecord, query: Query) -> list[Entry]:
        """List a container's objects."""

    # objects

    async def object(
        self, container: ContainerRecord, name: str, version: bytes | None = None
    ) -> ObjectRecord | None:
        """Return the current record of a living, unexpired object, or None.

        Args:
            version: a write id or `NULL_VERSION`, to get that version, which may be a delete
                marker.
        """

    async def look_up(
        self, account: str, container: str, name: str, *, with_payload: bool = False
    ) -> Lookup:
        """Do `request_container`, and `object` or `get_object`, usually in one round trip."""

    async def prefetch_versions(self, container: ContainerRecord, name: str) -> None:
        """Do the read of the current request's versioned write. The container may be outdated."""

    async def trace_object(
        self, container: ContainerRecord, name: str, version: bytes
    ) -> ObjectRecord | None:
        """Return a version or its tombstone, even from before the container was created anew."""

    async def all_copies(self, container: ContainerRecord, name: str) -> list[ObjectRecord]:
        """Return a name's records on all voters, even those of failed writes, which may still win.

        Raises:
            UnavailableError: a voter does not answer.
        """

    async def ensure_listed(self, container: ContainerRecord, record: ObjectRecord) -> None:
        """Write a version's listing rows if they are missing, unless the container is deleted."""

    async def current_version(self, container: ContainerRecord, name: str) -> ObjectRecord | None:
        """Return what `object` returns, or the delete marker that hides the older versions."""

    async def get_object(
        self, container: ContainerRecord, name: str, version: bytes | None = None
    ) -> tuple[ObjectRecord, OpenedPayload] | None:
        """Return the record as `object` does, and its payload as `open` does; cheaper than both.

        If the version asked for is a delete marker, its payload cannot be opened.
        """

    def open(
        self, container: ContainerRecord, record: ObjectRecord, unseal: Unseal | None = None
    ) -> OpenedPayload:
        """Open an object's payload. If one replica is damaged, another is read.

        The record must come from `object`. If the object was replaced since and its bytes are gone,
        ObjectMissingError tells the caller to look it up again.

        `unseal` has the key of a sealed object, if that is not one of the store's own keys.

        Raises:
            PayloadLostError: on entry or while reading: no replica has undamaged bytes.
            ObjectMissingError: on entry.
            SealedError: on entry, or at the start of a segment: there is no key.
        """

    async def manifest(self, container: ContainerRecord, record: ObjectRecord) -> Manifest | None:
        """Return the segments of a composite; None for a plain object.

        Raises:
            PayloadLostError: no replica has an undamaged manifest.
            ObjectMissingError: the object was replaced since, as with `open`.
        """

    async def put_object(
        self,
        container: ContainerRecord,
        name: str,
        attributes: Attributes,
        body: Body,
        *,
        size_bytes: int | None = None,
        etag: str | None = None,
        condition: Condition | None = None,
        versioned: Versioning = Versioning.OFF,
        write_id: Timestamp | None = None,
    ) -> ObjectRecord:
        """Store an object. When this returns, the object is durable and listed.

        Args:
            attributes: see `Attributes`.
            body: read to its end, and then its `Trailer`.
            size_bytes: announced length, if any.
            etag: MD5 in hexadecimal that the payload must have.
            condition: judged before the body is read, and again, atomically, with the write.
            versioned: see `Versioning`.
            write_id: a new timestamp of `clock`, if the caller needs the version's id in advance.

        On cancel: the outcome is unknown, but an object is never stored in part.

        Raises:
            PreconditionFailedError: the condition refused.
            EtagMismatchError: the payload has another MD5; nothing was stored.
            BodyIncompleteError: the body broke off; nothing was stored.
            BodyTooLargeError: nothing was stored.
            ContainerMissingError: the container was deleted meanwhile; nothing was stored.
            LockedError: the null version that it would replace is locked; nothing was stored.
            QuotaExceededError: a quota of the container or account is used up; nothing was stored.
        """

    async def put_composite(
        self,
        container: ContainerRecord,
        name: str,
        attributes: Attributes,
        manifest: bytes,
        *,
        size_bytes: int,
        etag: str,
        condition: Condition | None = None,
        versioned: Versioning = Versioning.OFF,
        write_id: Timestamp | None = None,
    ) -> ObjectRecord:
        """Store an object that is composed of others. Its payload is a manifest that names them.

        The manifest is stored, verified and repaired like any payload, in the index or in a file.
        The object's record has `manifest_size_bytes`. If its system metadata has `x-atoll-parts`,
        the keeper removes these parts some time after the last record that names them is gone.

        Args:
            attributes: see `Attributes`.
            manifest: at least one byte.
            size_bytes: the size of the object as its readers see it.
            etag: the ETag of the object as its readers see it.
            condition: see `put_object`.
            versioned: see `Versioning`.

        Raises:
            PreconditionFailedError: the condition refused.
            ContainerMissingError: the container was deleted meanwhile; nothing was stored.
            LockedError: the null version that it would replace is locked; nothing was stored.
            QuotaExceededError: a quota of the container or account is used up; nothing was stored.
        """

    async def prepare_amendment(
        self, container: ContainerRecord, record: ObjectRecord
    ) -> PreparedAmendment | None:
        """Start a round of agreement, so that one later `amend_object` takes one round trip.

        Only for reserved containers, which have no versions. Use the result in the same request.

        Returns:
            None if that failed or is not needed. `amend_object` then starts its own round.
        """

    async def amend_object(
        self,
        container: ContainerRecord,
        name: str,
        change: Callable[[ObjectRecord], Attributes],
        version: bytes | None = None,
        *,
        bypass_governance: bool = False,
        prepared: PreparedAmendment | None = None,
    ) -> ObjectRecord:
        """Replace content type, metadata and system metadata; the payload stays.

        Args:
            change: takes the present record and returns its new attributes, or raises to change
                nothing. It is called again if another change came between.
            version: a write id or `NULL_VERSION`; by default the current version.
            bypass_governance: whether a retention of mode GOVERNANCE may be weakened.

        Raises:
            ObjectMissingError: there is none.
            VersionMissingError: there is no such version, or it is a delete marker.
            LockedError: the change would weaken object lock.
        """

    async def delete_object(
        self,
        container: ContainerRecord,
        name: str,
        condition: Condition | None = None,
        *,
        versioned: Versioning = Versioning.OFF,
        marked: Mapping[str, str] | None = None,
        is_exact: bool = True,
    ) -> Deletion:
        """Delete an object for good, or hide it behind a delete marker; see `Versioning`.

        With versioning on or suspended, a delete marker is written even if there is no object.
        `marked` is the marker's system metadata.

        If `is_exact` is false, an unconditional deletion costs no more than a PUT. The name is
        deleted just as surely, but `removed` may be None, or a record that was gone already.

        Raises:
            ObjectMissingError: there is none, and versioning is off.
            PreconditionFailedError: the condition refused.
            ContainerMissingError: the container was deleted meanwhile.
            LockedError: the null version that would be lost is locked.
        """

    async def delete_objects(
        self, container: ContainerRecord, names: Sequence[str], *, is_exact: bool = True
    ) -> list[Deletion | StoreError]:
        """Delete objects for good, each independently of the others. The container has no versions.

        On cancel: some are deleted.

        Returns:
            For each name, what `delete_object` would return or raise.
        """

    async def restore(self, account: str, container: str, name: str) -> None:
        """Look in the trash for a missing object that something refers to; then read it again."""

    # versions

    async def delete_version(
        self,
        container: ContainerRecord,
        name: str,
        version: bytes,
        condition: Condition | None = None,
        *,
        bypass_governance: bool = False,
        marked: Mapping[str, str] | None = None,
    ) -> ObjectRecord:
        """Delete one version or delete marker for good; return its record.

        Args:
            version: a write id or `NULL_VERSION`.
            condition: judged on that version, even if it is a delete marker.
            bypass_governance: whether to ignore a retention of mode GOVERNANCE.
            marked: system metadata for the tombstone.

        Raises:
            VersionMissingError: there is no such version.
            PreconditionFailedError: the condition refused.
            LockedError: object lock protects it.
            ContainerMissingError: the container was deleted meanwhile.
        """

    async def list_versions(
        self, container: ContainerRecord, query: VersionQuery
    ) -> list[VersionEntry]:
        """List versions and delete markers by name, the newest of each name first."""
