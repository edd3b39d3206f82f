"""Metering as a service of the cloud: hears what projects use, looks after it, and counts."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

import trio
from sqlalchemy import Connection

from atoll.bus import Message
from atoll.failures import Failure, InvalidError
from atoll.log import get_logger
from atoll.reconciler import Report
from atoll.sql import DatabaseError
from atoll.sql.runner import TransactionRunner
from atoll.sql.transaction import SYSTEM, Caller
from atoll.usage import Usage
from atoll.web import ServiceContext
from atoll.world import Moment, moment
from identity.facade import Identity
from metering.service import alarms, anchors, counters, ledger, policies, polling, rollups, types
from metering.service.alarm_actions import call_all
from metering.service.counters import DAY_MS, Counter
from metering.service.ledger import HOUR_MS
from metering.service.polling import News
from metering.service.transaction import Transaction, chunks
from metering.settings import MeteringSettings
from metering.sources import Source
from metering.usage.costs import Cost, costs
from metering.usage.readings import Signer
from metering.usage.timeline import Change

THINGS_MAX: Final = 250
"""Things that are counted in one transaction, so that others need not wait long for theirs."""
DELIVERY_S: Final = 3.0
"""How long notifications may be under way before what they tell counts as lost."""
NEWS_MAX: Final = 100
"""Changes that are learned in one transaction."""
QUOTAS: Final[Mapping[str, int]] = {
    "metrics": 10_000,
    "resources": 10_000,
    "resource_types": 100,
    "alarms": 100,
}
"""What a project may make until an operator says else."""

log = get_logger()


class Metering(TransactionRunner[Transaction]):
    """What projects use.

    Attributes:
        sources: what is counted, by type.
    """

    def __init__(
        self, context: ServiceContext, signer: Signer, sources: Mapping[str, Source]
    ) -> None:
        """Count what projects use.

        Args:
            signer: seals what is counted.
            sources: what is counted, by type.
        """
        super().__init__(context.database)
        self.sources = sources
        self.settings = context.config[MeteringSettings]
        self._context = context
        self._signer = signer
        self._identity = context.service(Identity)
        meters = [pair for source in sources.values() for pair in source.meters.items()]
        self._meters = dict(meters)

    def new_transaction(self, connection: Connection, caller: Caller) -> Transaction:
        """Return a transaction on a connection."""
        world = self._context.world
        now = moment(world.clock)
        return Transaction(connection=connection, random=world.random, moment=now, caller=caller)

    async def quotas(self, project_id: str) -> Mapping[str, int]:
        """Return how much a project may make; a token for none has no limits."""
        if not project_id:
            return {}
        return {**QUOTAS, **await self._identity.quotas("metric", project_id)}

    async def prepare(self) -> None:
        """Have what a new cloud has: archive policies, and the types of what is counted."""

        def run(transaction: Transaction) -> None:
            policies.prepare(transaction)
            types.prepare(transaction, types.GENERIC, ())
            for kind, source in self.sources.items():
                types.prepare(transaction, kind, source.attributes)

        await self.write(SYSTEM, run)

    async def hear(self, message: Message) -> None:
        """Count what a service tells. The same message may come again, late, or out of order."""
        usage, told = _read(message)
        if usage.kind not in self.sources or not usage.project_id:
            return  # what has no project is the cloud's own

        def run(transaction: Transaction) -> None:
            now = anchors.advance(transaction)
            at_ms = anchors.place(transaction, now, told)
            if at_ms < now.axis_ms - self.settings.keep_days * DAY_MS:
                log.warning("this is told too late to be counted", kind=usage.kind, id=usage.id)
                return
            change = Change(at_ms, at_ms, usage.project_id, dict(usage.amounts))
            self._counter(transaction).learn(usage, change)

        await self.write(SYSTEM, run)

    async def look(self) -> Report:
        """Compare what is counted with what there is, and make good what nobody told."""
        news = 0
        for kind, source in self.sources.items():
            try:
                news += await self._look_at(kind, source)
            except (Failure, DatabaseError) as error:
                log.warning("metering cannot look", kind=kind, reason=str(error))
        return {"types": len(self.sources), "not_told": news}

    async def count(self) -> Report:
        """Count all that is there until the last full hour."""
        batches, after = 0, ""
        if not await self.read(SYSTEM, counters.is_due):
            return {"transactions": 0}

        def run(transaction: Transaction) -> str:
            counter = self._counter(transaction)
            hour_ms = transaction.moment.wall_ms // HOUR_MS * HOUR_MS
            return counter.count(counter.now.seen_ms(hour_ms), after, THINGS_MAX)

        while True:
            after = await self.write(SYSTEM, run)
            batches += 1
            if not after:
                return {"transactions": batches}

    async def clean(self) -> Report:
        """Drop what is older than it is to be kept, in short transactions."""
        after, dropped = "", 0

        def drop_periods(transaction: Transaction) -> str:
            kept = dict(policies.get(transaction, policies.USAGE)["definition"])
            now_s = transaction.moment.wall_ms // 1000
            return rollups.drop_old(transaction.connection, policies.USAGE, kept, now_s, after)

        def drop_things(transaction: Transaction) -> int:
            return counters.drop_over(transaction, self._oldest_ms(transaction))

        def drop_batches(transaction: Transaction) -> int:
            return ledger.drop_old(transaction.connection, self._oldest_ms(transaction))

        while after := await self.write(SYSTEM, drop_periods):
            pass
        for drop in (drop_things, drop_batches):
            while count := await self.write(SYSTEM, drop):
                dropped += count
        return {"dropped": dropped}

    async def judge_alarms(self) -> Report:
        """Judge all alarms, and make the calls that are due."""
        count = 0
        for alarm_id in await self.read(SYSTEM, alarms.enabled_ids):
            try:
                acting = await self.read(SYSTEM, alarms.judge_one, alarm_id)
                if acting is not None:
                    hosts = self.settings.alarm_hosts
                    await self.write(SYSTEM, alarms.act, *acting, hosts)
                    count += 1
            except DatabaseError as error:  # one that asks for too much holds up no other
                log.warning("an alarm cannot be judged", alarm=alarm_id, reason=str(error))
        called = await call_all(self._context.database, self._context.world)
        return {"acting": count, "calls_answered": called}

    async def costs(self, month: str, project_id: str | None = None) -> list[Cost]:
        """Return what one project used in a month, or all, until now, and what it costs.

        Args:
            month: "2026-12", in UTC.
            project_id: None for all.
        """
        found = await self.read(SYSTEM, counters.used, month, project_id)
        return costs(found, self._meters, self.settings.prices)

    async def _look_at(self, kind: str, source: Source) -> int:
        """Return how many changes of things of a type nobody had told."""
        if not await self._find_news(kind, source):
            return 0
        await trio.sleep(DELIVERY_S)  # what is told meanwhile is no news
        news = await self._find_news(kind, source)

        def learn(transaction: Transaction, some: Sequence[News]) -> None:
            counter = self._counter(transaction)
            for usage, change in some:
                counter.learn(usage, change)

        for some in chunks(news, NEWS_MAX):  # an old cloud may have many when it is first counted
            await self.write(SYSTEM, learn, some)
        return len(news)

    async def _find_news(self, kind: str, source: Source) -> list[News]:
        seen = [usage for usage in await source.look(self._context) if usage.project_id]
        news = await self.read(SYSTEM, polling.find_news, kind, seen)
        if seen and not news:
            await self.write(SYSTEM, polling.note_look, kind)
        return news

    def _oldest_ms(self, transaction: Transaction) -> int:
        """Return since when things and readings are kept."""
        return transaction.moment.wall_ms - self.settings.keep_days * DAY_MS

    def _counter(self, transaction: Transaction) -> Counter:
        units = {name: meter.unit for name, meter in self._meters.items()}
        return Counter(transaction, self._signer, anchors.advance(transaction), units)


def _read(message: Message) -> tuple[Usage, Moment]:
    """Return what a notification tells.

    Raises:
        InvalidError: it is not what `atoll.usage` sends.
    """
    body = message.body
    try:
        usage = Usage(**{name: body[name] for name in Usage.__slots__})
        told = Moment(**body["moment"])
        is_whole = all(type(amount) is int and amount >= 0 for amount in usage.amounts.values())
    except (KeyError, TypeError, AttributeError) as error:
        raise InvalidError(f"{message.subject}: this is no usage: {error!r}") from error
    if not is_whole:
        raise InvalidError(f"{message.subject}: amounts are whole numbers from 0 on")
    return usage, told
