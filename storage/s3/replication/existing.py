"""Sends objects from before the buckets' rules, if these ask for ExistingObjectReplication.

It is a reconciler. The store records the progress for each bucket, so a restarted keeper continues
from there. When the rules change, the bucket is started over, and objects that were already sent
are skipped. Only the current version of each name is sent.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from typing import NamedTuple
from urllib.parse import quote, unquote

from atoll.log import get_logger
from storage.duties.failures import isolate
from storage.model.container import ContainerRecord
from storage.model.listing import Query
from storage.model.object import ObjectRecord
from storage.model.reserved import SYSTEM_ACCOUNT
from storage.proxy.engine import Attributes, BytesBody, Engine
from storage.proxy.system_containers import ensure_container
from storage.s3.attributes.tags import tags_of
from storage.s3.configuration import Configurations, pointer_of
from storage.s3.configured_buckets import configured_buckets
from storage.s3.events.task import (
    TaskBlockedError,
    TaskFailedError,
    TaskHopelessError,
    TaskRefusedError,
    isolate_task,
)
from storage.s3.marks import REPLICA, REPLICATION_STATUS
from storage.s3.replication.configuration import (
    REPLICATION,
    Rule,
    parse_replication,
    rules_for,
)
from storage.s3.replication.replicator import Replicator

PAGE = 256
LEFT_MAX = 16
"""How many objects of a bucket may be waiting for a retry while others are sent."""
_PROGRESS = "replication"
log = get_logger(part="replication")


class _Progress(NamedTuple):
    """The progress within a bucket.

    Attributes:
        marker: the name after which to continue; None at the end.
        left: earlier names that the other store has not accepted yet.
    """

    marker: str | None
    left: tuple[str, ...]


@dataclass(slots=True)
class ExistingReport:
    """The result of one run.

    Attributes:
        sent: number of sent objects.
        failed: number of objects that the other store refuses.
        waiting: number of buckets with objects that the other store has not accepted yet.
    """

    sent: int = 0
    failed: int = 0
    waiting: int = 0


class ExistingObjects:
    """Sends objects from before the rules.

    Args:
        engine: the store.
        replicator: sends the objects.
    """

    def __init__(self, engine: Engine, replicator: Replicator) -> None:
        self._engine = engine
        self._replicator = replicator
        self._configurations = Configurations(engine)

    async def run_once(self) -> ExistingReport:
        """Process all buckets to their ends. On cancel: the next run continues."""
        report = ExistingReport()
        async with aclosing(configured_buckets(self._engine, REPLICATION)) as buckets:
            async for bucket in buckets:
                with isolate(f"bucket {bucket.name}"):
                    rules = await self._configurations.get_sound(
                        bucket, REPLICATION, parse_replication
                    )
                    if any(rule.is_enabled and rule.sends_existing for rule in rules or ()):
                        await self._go_through(bucket, rules or (), report)
        return report

    async def _go_through(
        self, bucket: ContainerRecord, rules: tuple[Rule, ...], report: ExistingReport
    ) -> None:
        place = await self._place(bucket)
        left: list[str] = []
        async with aclosing(self._batches(bucket, place)) as batches:
            async for names, marker in batches:
                for name in names:
                    if not await self._configurations.is_current(bucket, REPLICATION):
                        return
                    try:
                        with isolate_task(f"object {bucket.account}/{bucket.name}/{name}"):
                            await self._send(bucket, name, rules, report)
                    except TaskFailedError as error:
                        reason = str(error)
                        log.warning(
                            "cannot replicate an object; will retry",
                            bucket=bucket.name,
                            object=name,
                            reason=reason,
                        )
                        if isinstance(error, TaskBlockedError) or len(left) >= LEFT_MAX:
                            report.waiting += 1
                            return
                        left.append(name)
                if (marker, tuple(left)) != place:
                    place = _Progress(marker, tuple(left))
                    await self._keep(bucket, place)
        report.waiting += bool(left)

    async def _batches(
        self, bucket: ContainerRecord, place: _Progress
    ) -> AsyncGenerator[tuple[Sequence[str], str | None]]:
        """Yield batches of names to send, each with the name after which to continue."""
        if place.left:
            yield place.left, place.marker
        marker = place.marker
        while marker is not None:
            page = await self._engine.list_objects(bucket, Query(limit=PAGE, marker=marker))
            marker = page[-1].name if len(page) == PAGE else None
            yield [entry.name for entry in page], marker

    async def _send(
        self,
        bucket: ContainerRecord,
        name: str,
        rules: tuple[Rule, ...],
        report: ExistingReport,
    ) -> None:
        """Send an object to the destinations that do not have it yet.

        Raises:
            TaskFailedError: the other store does not answer.
        """
        record = await self._engine.object(bucket, name)
        if record is None or REPLICA in record.system or _is_told_of(bucket, record):
            return
        found = rules_for(rules, name, tags_of(record), is_marker=False)
        wanted = [rule.arn for rule in found]
        for rule in found:
            if not rule.sends_existing:
                continue
            await self._replicator.require_target(rule.arn)
            try:
                report.sent += await self._replicator.send(
                    bucket, name, record.version_id, rule.arn, wanted, is_current=True
                )
            except (TaskRefusedError, TaskHopelessError) as error:
                log.error(
                    "giving up on replicating an object",
                    bucket=bucket.name,
                    object=name,
                    reason=str(error),
                )
                await self._replicator.fail(bucket, name, record.version_id)
                report.failed += 1

    async def _place(self, bucket: ContainerRecord) -> _Progress:
        """Return the progress in a bucket with its current rules."""
        record = await self._progress(bucket)
        if record is None or record.system.get("rules") != _rules_of(bucket):
            return _Progress("", ())
        marker = None if record.system.get("ended") else record.system.get("marker", "")
        return _Progress(marker, tuple(map(unquote, record.system.get("left", "").split())))

    async def _keep(self, bucket: ContainerRecord, place: _Progress) -> None:
        container = await ensure_container(self._engine, SYSTEM_ACCOUNT, _PROGRESS)
        facts = {"rules": _rules_of(bucket), "marker": place.marker or ""}
        if place.marker is None:
            facts["ended"] = "yes"
        if place.left:
            facts["left"] = " ".join(map(quote, place.left))
        attributes = Attributes("", {}, facts)
        await self._engine.put_object(container, bucket.name, attributes, BytesBody(), size_bytes=0)

    async def _progress(self, bucket: ContainerRecord) -> ObjectRecord | None:
        container = await self._engine.container(SYSTEM_ACCOUNT, _PROGRESS)
        return None if container is None else await self._engine.object(container, bucket.name)


def _is_told_of(bucket: ContainerRecord, record: ObjectRecord) -> bool:
    """Tell whether an event causes the object, and its earlier versions, to be sent."""
    is_pending = record.system.get(REPLICATION_STATUS) == "PENDING"
    return is_pending and record.created.hex() > pointer_of(bucket, REPLICATION)


def _rules_of(bucket: ContainerRecord) -> str:
    """Return a text that identifies a bucket's rules, and the bucket itself if it is recreated."""
    return f"{bucket.id.hex()} {pointer_of(bucket, REPLICATION)}"
