"""Replicates changes in buckets with replication rules to other stores.

Replicas are not sent further, so two buckets can replicate to each other without a loop. Changes of
the same object are sent to a destination one after the other, so an old version never arrives after
a newer one. Different objects are sent concurrently, so a large object delays only a few others.
After sending, the object's metadata records its version at the destination. So a repeated event
sends nothing twice, and later changes find the right version.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext, suppress
from functools import partial
from typing import NamedTuple
from zlib import crc32

import trio

from atoll.world import World, wall_s
from storage.model.container import ContainerRecord
from storage.model.errors import ObjectMissingError, PayloadLostError, SealedError
from storage.model.event import Event
from storage.model.object import NULL_VERSION, ObjectRecord
from storage.proxy.engine import Attributes, Engine
from storage.s3.attributes.tags import tags_of
from storage.s3.attributes.versions import parse_version_id
from storage.s3.configuration import Configurations, pointer_of
from storage.s3.events.task import (
    Task,
    TaskBlockedError,
    TaskDeclinedError,
    TaskHopelessError,
    TaskRefusedError,
)
from storage.s3.marks import REPLICA, REPLICATION_STATUS
from storage.s3.replication.backlog import (
    is_awaited,
    is_replaced,
    is_unsent,
    only_markers_follow,
    unsent_before,
)
from storage.s3.replication.configuration import REPLICATION, parse_replication, rules_for
from storage.s3.replication.deferred import DeferredChanges
from storage.s3.replication.parts import DEFAULT_LIMITS, PartLimits
from storage.s3.replication.progress import (
    SUPERSEDED,
    noting_failure,
    noting_sent,
    sent_to,
    with_replica_etag,
    without_outcome,
)
from storage.s3.replication.receiving import Origin, origin_of
from storage.s3.replication.references import content_to_send, with_sent_etag
from storage.s3.replication.remote import RemoteBucket
from storage.s3.replication.sending import Sender
from storage.s3.replication.targets import StoredTargets
from storage.s3.settings import S3Settings

TRACKS = 8
"""How many objects are sent to a destination concurrently."""
LANE = "replication "
"""Precedes the ARN in the name of a destination's lane."""
_MARKER = "ObjectRemoved:DeleteMarkerCreated"
"""As at AWS, delete markers of lifecycle rules are not sent: the other bucket has its own rules."""
_CREATED = "ObjectCreated:"
_CHANGES = {
    "ObjectTagging": Sender.send_tags,
    "ObjectAcl": Sender.send_acl,
    "ObjectRetention": Sender.send_retention,
    "ObjectLegalHold": Sender.send_hold,
}


class _Track(NamedTuple):
    """Sends objects to a destination, one after the other."""

    sender: Sender
    turn: trio.Lock


class Replicator:
    """Determines what to send because of an event, and sends it.

    Args:
        world: provides clock and network.
        engine: the store's engine.
        settings: contains the configured destinations.
        count: called with the name of an outcome and how often it occurred.
        limits: limits for parts at the other stores.
        stored: further destinations, which may change at any time.
        request: registers the write of an outcome with the epoch of the rings.
    """

    def __init__(
        self,
        world: World,
        engine: Engine,
        settings: S3Settings,
        count: Callable[[str, int], None],
        limits: PartLimits = DEFAULT_LIMITS,
        stored: StoredTargets | None = None,
        request: Callable[[], AbstractContextManager[None]] = nullcontext,
    ) -> None:
        self._clock = world.clock
        self._engine = engine
        self._count = count
        self._configurations = Configurations(engine)
        self._tracks: dict[str, list[_Track]] = {}
        self._connect = partial(RemoteBucket, world, timeout_s=settings.replication_timeout_s)
        self._new_sender = partial(Sender, world, limits=limits)
        self._deferred = DeferredChanges(engine)
        self._stored = stored
        self._request = request
        self._stored_urls: dict[str, str] = {}
        for arn, url in settings.replication_targets.items():
            self._add_target(arn, url)

    def _add_target(self, arn: str, url: str) -> None:
        senders = [self._new_sender(self._connect(url)) for _ in range(TRACKS)]
        self._tracks[arn] = [_Track(sender, trio.Lock()) for sender in senders]

    async def aclose(self) -> None:
        """Close the connections to all destinations."""
        for tracks in self._tracks.values():
            for track in tracks:
                await track.sender.aclose()

    async def refresh_targets(self) -> None:
        """Take over new and changed targets from the store."""
        for arn, url in ({} if self._stored is None else await self._stored.read()).items():
            if arn not in self._tracks:
                self._add_target(arn, url)
                self._stored_urls[arn] = url
            elif self._stored_urls.get(arn, url) != url:
                for sender, turn in self._tracks[arn]:
                    async with turn:
                        await sender.reconnect(self._connect(url))
                self._stored_urls[arn] = url

    async def require_target(self, arn: str) -> None:
        """Raise TaskBlockedError if a destination is unknown, so that its changes wait."""
        if arn not in self._tracks:
            await self.refresh_targets()
        if arn not in self._tracks:
            raise TaskBlockedError(f"there is no target {arn}")

    @property
    def has_targets(self) -> bool:
        """Whether the operator has configured any destination."""
        return bool(self._tracks)

    def knows(self, arn: str) -> bool:
        """Tell whether the operator has configured a destination."""
        return arn in self._tracks

    async def route(self, event: Event) -> list[Task]:
        """Return a task for each destination of an event's object."""
        family, is_marker = event.kind.partition(":")[0], event.kind == _MARKER
        if not (is_marker or event.kind.startswith(_CREATED) or family in _CHANGES):
            return []  # a version that was removed for good here is kept there
        bucket = await self._bucket_of(event)
        if bucket is None:
            return []
        arns = await self._event_destinations(bucket, event)
        return [
            Task(
                LANE + arn,
                partial(self._run, event, arn, arns, pointer_of(bucket, REPLICATION)),
                None if is_marker else partial(self._give_up, event),
                _track_of(event.name),
                partial(self._deferred.add, event, arn),
            )
            for arn in arns
        ]

    async def replay(self, event: Event, arn: str) -> None:
        """Send a deferred change, if the rules still ask for it; raises TaskFailedError."""
        for task in await self.route(event):
            if task.lane == LANE + arn:
                try:
                    await task.run({})
                except (TaskRefusedError, TaskHopelessError):
                    if task.give_up is not None:
                        await task.give_up()

    async def resend(
        self, bucket: ContainerRecord, records: Sequence[ObjectRecord], arn: str
    ) -> None:
        """Send versions of one key, whatever was sent before; raises TaskFailedError.

        They count as new writes, so that another Atoll does not refuse them as outdated.
        """
        sender, turn = self._tracks[arn][_track_of(records[0].name)]
        async with turn:
            for record in records:
                origin = Origin(self._engine.clock.now(), origin_of(record).version)
                if not record.is_data:
                    await sender.send_marker(record, origin)
                    continue
                arns = await self._destinations(bucket, record, tags_of(record))
                try:
                    if not await self._transfer(bucket, record, arn, arns, origin):
                        raise TaskDeclinedError("it changed meanwhile; repeat the command")
                except TaskDeclinedError:
                    if record is records[-1]:  # an older version must not stay current there
                        raise

    async def _event_destinations(self, bucket: ContainerRecord, event: Event) -> list[str]:
        if not pointer_of(bucket, REPLICATION):
            return []
        is_marker = event.kind == _MARKER
        record = await self._engine.object(bucket, event.name, _version(bucket, event))
        if record is None or record.is_data is is_marker:
            return []
        return await self._destinations(bucket, record, {} if is_marker else tags_of(record))

    async def _destinations(
        self, bucket: ContainerRecord, record: ObjectRecord, tags: Mapping[str, str]
    ) -> list[str]:
        if REPLICA in record.system:
            return []
        rules = await self._configurations.get_sound(bucket, REPLICATION, parse_replication) or ()
        matching = rules_for(rules, record.name, tags, is_marker=not record.is_data)
        return [rule.arn for rule in matching]

    async def send(
        self,
        bucket: ContainerRecord,
        name: str,
        version: bytes,
        arn: str,
        wanted: Collection[str],
        *,
        is_current: bool = False,
    ) -> bool:
        """Send a version unless it was already sent; return whether it was sent now.

        On cancel: it may have arrived or not. It may safely be sent again.

        Args:
            bucket: the bucket's container.
            version: the version to send.
            wanted: all destinations of the object.
            is_current: whether to send it only if it is still the current version.

        Raises:
            TaskFailedError: it may not have arrived.
        """
        async with self._tracks[arn][_track_of(name)].turn:
            record = await self._engine.object(bucket, name, None if is_current else version)
            if record is None or not record.is_data or record.version_id != version:
                return False  # removed for good meanwhile, or replaced
            if arn in sent_to(record.system):
                return False
            is_in_order = is_current or is_awaited(bucket, record, arn)
            if not is_in_order and await is_replaced(self._engine, bucket, record, arn):
                return False
            await self._send_earlier(bucket, record, arn)
            return await self._transfer(bucket, record, arn, wanted)

    async def _send_earlier(self, bucket: ContainerRecord, record: ObjectRecord, arn: str) -> None:
        """Send the versions that must arrive before a record; see `backlog`."""
        for version in await unsent_before(self._engine, bucket, record, arn):
            await self._catch_up(bucket, record.name, version, arn)

    async def _catch_up(self, bucket: ContainerRecord, name: str, version: bytes, arn: str) -> None:
        """Send a version whose own event has not been processed yet."""
        record = await self._engine.object(bucket, name, version)
        if record is None or not is_unsent(bucket, record, arn):
            return
        # Tags select a version only if it was written with them, and then it has a status.
        tags = tags_of(record) if REPLICATION_STATUS in record.system else {}
        if arn in (arns := await self._destinations(bucket, record, tags)):
            with suppress(TaskRefusedError, TaskHopelessError):  # its own task reports that
                await self._transfer(bucket, record, arn, arns)

    async def _transfer(
        self,
        bucket: ContainerRecord,
        record: ObjectRecord,
        arn: str,
        wanted: Collection[str],
        origin: Origin | None = None,
    ) -> bool:
        """Send a version and record the result; return whether the destination accepted it."""
        sender = self._tracks[arn][_track_of(record.name)].sender
        try:
            content = await content_to_send(self._engine, bucket, record, wall_s(self._clock))
            became, etag = await sender.send_object(content, origin)
        except (SealedError, PayloadLostError) as error:
            raise TaskRefusedError(str(error)) from error
        except ObjectMissingError as error:
            if await self._engine.object(bucket, record.name, record.version_id) is None:
                return False
            raise TaskDeclinedError("the payload moved while it was being read") from error

        def note_outcome(old: Mapping[str, str]) -> dict[str, str]:
            old = old if origin is None else without_outcome(old, arn)
            old = with_replica_etag(with_sent_etag(old, content.record), arn, etag)
            return noting_sent(old, arn, became, wanted)

        system = await self._note(bucket, record.name, record.version_id, note_outcome)
        if became == SUPERSEDED:
            self._count("replication_failed", int(sent_to(system).get(arn) == SUPERSEDED))
            return False
        self._count("replicated", 1)
        self._count("replicated_bytes", content.record.size_bytes)
        return True

    async def fail(self, bucket: ContainerRecord, name: str, version: bytes) -> None:
        """Record in an object's metadata that it cannot be sent."""
        self._count("replication_failed", 1)
        await self._note(bucket, name, version, noting_failure)

    async def _bucket_of(self, event: Event) -> ContainerRecord | None:
        """Read the bucket anew: while a task waits, it may move to another policy."""
        bucket = await self._engine.container(event.account, event.container)
        return bucket if bucket is not None and bucket.id == event.container_id else None

    async def _give_up(self, event: Event) -> None:
        if (bucket := await self._bucket_of(event)) is not None:
            await self.fail(bucket, event.name, _version(bucket, event))

    async def _run(
        self,
        event: Event,
        arn: str,
        wanted: Collection[str],
        rules_pointer: str,
        _holders: Mapping[int, int],
    ) -> None:
        if (bucket := await self._bucket_of(event)) is None:
            return
        if pointer_of(bucket, REPLICATION) != rules_pointer:  # changed while the task waited
            wanted = await self._event_destinations(bucket, event)
        if arn in wanted:
            await self.require_target(arn)
            if event.kind == _MARKER:
                await self._send_marker(bucket, event, arn)
            elif event.kind.startswith(_CREATED):
                await self.send(bucket, event.name, _version(bucket, event), arn, wanted)
            else:
                await self._send_change(bucket, event, arn)
        if (latest := await self._bucket_of(event)) is not None and latest.policy != bucket.policy:
            raise TaskDeclinedError("the bucket moved, so the version may have seemed deleted")

    async def _send_marker(self, bucket: ContainerRecord, event: Event, arn: str) -> None:
        """Send a delete marker, or the object that has replaced it.

        This is not left to the event of a later write. If that write was never acknowledged, its
        event may have been on only one device, and be lost.
        """
        sender, turn = self._tracks[arn][_track_of(event.name)]
        async with turn:
            if (marker := await self._marker_to_send(bucket, event)) is not None:
                await self._send_earlier(bucket, marker, arn)
                await sender.send_marker(marker)
                self._count("replicated", 1)
            await self._send_newer(bucket, event, arn)

    async def _marker_to_send(self, bucket: ContainerRecord, event: Event) -> ObjectRecord | None:
        """Return an event's delete marker; None if sending it could delete a newer replica."""
        current = await self._engine.current_version(bucket, event.name)
        if current is None or current.is_data:
            return None
        if current.created == event.id:
            return current
        marker = await self._engine.object(bucket, event.name, _version(bucket, event))
        if marker is None or marker.created != event.id:
            return None
        return marker if await only_markers_follow(self._engine, bucket, marker) else None

    async def _send_newer(self, bucket: ContainerRecord, marker: Event, arn: str) -> None:
        """Send the version that followed a marker, if it is unsent or its replica was deleted.

        Another node's keeper may have sent it first, and only another Atoll keeps the order. The
        deletion may also be from an earlier attempt, which failed before it came here.
        """
        newer = await self._engine.object(bucket, marker.name)
        if newer is None or not newer.is_data or newer.created < marker.id:
            return
        became = sent_to(newer.system).get(arn, SUPERSEDED)
        if became == SUPERSEDED and not is_unsent(bucket, newer, arn):
            return
        arns = await self._destinations(bucket, newer, tags_of(newer))
        sender = self._tracks[arn][_track_of(marker.name)].sender
        if arn not in arns:
            return
        if not await sender.exists(marker.name):
            await self._send_earlier(bucket, newer, arn)
            with suppress(TaskHopelessError):  # its own task reports that
                await self._transfer(bucket, newer, arn, arns)
        elif is_awaited(bucket, newer, arn):
            await self._send_earlier(bucket, newer, arn)
            await self._catch_up(bucket, newer.name, newer.version_id, arn)

    async def _send_change(self, bucket: ContainerRecord, event: Event, arn: str) -> None:
        """Send a change of a version's metadata, if the version itself is replicated."""
        read = partial(self._engine.object, bucket, event.name, _version(bucket, event))
        sender, turn = self._tracks[arn][_track_of(event.name)]
        async with turn:
            record = await read()
            if record is not None and is_unsent(bucket, record, arn):
                # Another keeper may be sending it just now, with the old metadata.
                await self._send_earlier(bucket, record, arn)
                await self._catch_up(bucket, record.name, record.version_id, arn)
                record = await read()
            became = SUPERSEDED if record is None else sent_to(record.system).get(arn, SUPERSEDED)
            if record is None or became == SUPERSEDED:
                return
            if became in ("", "null") and await is_replaced(self._engine, bucket, record, arn):
                return  # without a version id, the request would change the newer replica
            await _CHANGES[event.kind.partition(":")[0]](sender, record, became)
            latest = await read()
        if latest is not None and latest.system != record.system:
            # This request may have overwritten a later change that another keeper sent.
            raise TaskDeclinedError("the version changed while it was being sent")
        self._count("replicated", 1)

    async def _note(
        self,
        bucket: ContainerRecord,
        name: str,
        version: bytes,
        noted: Callable[[Mapping[str, str]], dict[str, str]],
    ) -> Mapping[str, str]:
        """Change a version's system metadata, and return the result."""

        def change(record: ObjectRecord) -> Attributes:
            return Attributes(record.content_type, record.metadata, noted(record.system))

        try:
            with self._request():
                return (await self._engine.amend_object(bucket, name, change, version)).system
        except ObjectMissingError:
            return {}  # deleted meanwhile, so there is nothing to record


def _version(bucket: ContainerRecord, event: Event) -> bytes:
    return parse_version_id(event.version, bucket) if event.version else NULL_VERSION


def _track_of(name: str) -> int:
    return crc32(name.encode()) % TRACKS
