"""The running metering service: handles usage notifications, polls, and evaluates alarms."""

from __future__ import annotations

import math
from bisect import bisect_left
from collections.abc import Callable, Mapping, Sequence
from typing import Concatenate, Final, ParamSpec, TypeVar
from weakref import WeakValueDictionary

import trio
from sqlalchemy import Connection

from atoll.bus import Message
from atoll.control.settings import ControlSettings
from atoll.errors import RefusedError
from atoll.failures import Failure, InvalidError, NotFoundError, TooManyError
from atoll.gil import yielding
from atoll.log import get_logger
from atoll.object_store import Transfer, confirmed_time_s
from atoll.reconciler import Report
from atoll.sql import DatabaseError
from atoll.sql.runner import TransactionRunner
from atoll.sql.transaction import SYSTEM, Caller
from atoll.usage import Usage
from atoll.web import ServiceContext
from atoll.world import Moment, moment, wall_ms
from identity.facade import Identity
from metering.service import (
    alarms,
    anchors,
    bills,
    counters,
    ledger,
    policies,
    polling,
    prices,
    rollups,
    samples,
    types,
)
from metering.service.alarm_actions import Dispatcher
from metering.service.alarm_events import event_of
from metering.service.alarm_targets import Targets
from metering.service.counters import DAY_MS, Counter
from metering.service.ledger import HOUR_MS
from metering.service.polling import MissedChange
from metering.service.transaction import Transaction, chunks
from metering.settings import MeteringSettings
from metering.sources import Source, account_usage, meters_of, sample_load
from metering.usage.costs import Cost
from metering.usage.readings import Signer
from metering.usage.timeline import Change

DELIVERY_S: Final = 3.0
"""How long a poll waits for notifications in transit before it treats them as lost."""
CHANGES_MAX: Final = 100
"""Changes from a poll to record in one transaction."""
QUERIES_AT_ONCE_MAX: Final = 2
"""Each running query competes for the GIL with all other requests of the control process."""
QUERY_WAIT_S: Final = 30.0
ALARM_TIME_S: Final = 5.0
"""The time for one project's alarms in each run, so that they do not hold up other projects'."""
QUOTAS: Final[Mapping[str, int]] = {
    "metrics": 10_000,
    "resources": 10_000,
    "resource_types": 100,
    "alarms": 100,
}
"""The default quotas of a project."""

P = ParamSpec("P")
T = TypeVar("T")

log = get_logger()


class Metering(TransactionRunner[Transaction]):
    """The metering service.

    Attributes:
        sources: the metered resource types by name.
    """

    def __init__(
        self, context: ServiceContext, signer: Signer, sources: Mapping[str, Source]
    ) -> None:
        super().__init__(context.database)
        self.sources = sources
        self.settings = context.config[MeteringSettings]
        self.targets = Targets(
            self.settings.alarm_hosts, _orchestration_url(context), context.has_moving_url
        )
        self.dispatcher = Dispatcher(context, self.targets)
        self._context = context
        self._signer = signer
        self._identity = context.service(Identity)
        self._meters = meters_of(sources)
        self.billing = bills.Billing(self.settings, self._meters)
        self._named_projects: set[str] = set()
        self._price_problems: list[str] = []
        self._turns = trio.Semaphore(QUERIES_AT_ONCE_MAX)
        self._project_turns: WeakValueDictionary[str, trio.Lock] = WeakValueDictionary()
        self._next_alarms: dict[str, str] = {}

    def new_transaction(self, connection: Connection, caller: Caller) -> Transaction:
        """Return a transaction on a connection."""
        world = self._context.world
        now = moment(world.clock)
        return Transaction(connection=connection, random=world.random, moment=now, caller=caller)

    async def query(
        self,
        caller: Caller,
        function: Callable[Concatenate[Transaction, P], T],
        /,
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> T:
        """Like `read`, for functions that may compute for long.

        Each project runs one at a time, so one with many expensive requests delays mostly itself.

        Raises:
            TooManyError: the query could not start within `QUERY_WAIT_S`.
        """
        own_turn = self._project_turns.setdefault(caller.project_id, trio.Lock())
        with trio.move_on_after(QUERY_WAIT_S) as waiting:
            async with own_turn, self._turns:
                waiting.deadline = math.inf
                with yielding():
                    return await self.read(caller, function, *args, **kwargs)
        message = f"Other metering queries kept this one waiting for {QUERY_WAIT_S:g} s."
        raise TooManyError(f"{message} Send fewer at once.", QUERY_WAIT_S)

    async def quotas(self, project_id: str) -> Mapping[str, int]:
        """Return a project's quotas. A token without a project has none."""
        if not project_id:
            return {}
        return {**QUOTAS, **await self._identity.quotas("metric", project_id)}

    async def is_label(self, project_id: object) -> bool:
        """Return whether a resource's `project_id` names no project of this cloud."""
        if not isinstance(project_id, str) or not project_id:
            return False
        try:
            await self._identity.check_project(project_id)
        except NotFoundError:
            return True
        return False

    async def prepare(self) -> None:
        """Create the default archive policies and the metered types, and store edited prices.

        Raises:
            RefusedError: a new or edited price names an unknown metric.
        """

        def run(tx: Transaction) -> list[str]:
            try:  # first, because a cloud without archive policies counts as new
                prices.apply_settings(tx, self.settings, self._meters)
            except InvalidError as error:
                raise RefusedError(f"metering.prices: {error}") from error
            policies.prepare(tx)
            types.prepare(tx, types.GENERIC, ())
            if "instance" in self.sources:
                samples.prepare(tx, self.settings.guest_interval_s)
            for kind, source in self.sources.items():
                types.prepare(tx, kind, source.attributes)
            return prices.unknown_metrics(tx, prices.stored(tx.connection), self._meters)

        self._price_problems = await self.write(SYSTEM, run)
        for problem in self._price_problems:
            log.warning("a price in metering.prices has no effect", reason=problem)

    async def handle_notification(self, message: Message) -> None:
        """Record a usage notification. It may be a duplicate, late or out of order."""
        usage, sent_at = _read(message)
        if usage.kind not in self.sources or not usage.project_id:
            return  # resources without a project belong to the cloud
        if usage.project_id not in self._named_projects:
            await self._record_names()
            self._named_projects.add(usage.project_id)

        def run(tx: Transaction) -> None:
            now = anchors.advance(tx)
            at_ms = anchors.to_axis(tx, now, sent_at)
            if at_ms < now.axis_ms - self.settings.keep_days * DAY_MS:
                log.warning("usage notification is too old", kind=usage.kind, id=usage.id)
                return
            change = Change(at_ms, at_ms, usage.project_id, dict(usage.amounts))
            self._counter(tx).record(usage, change)

        await self.write(SYSTEM, run)

    async def poll(self) -> Report:
        """Poll the services, and record the changes for which no notification arrived."""
        missed = 0
        await self._record_names()
        for kind, source in self.sources.items():
            try:
                missed += await self._poll_type(kind, source)
            except (Failure, DatabaseError) as error:
                log.warning("metering poll failed", kind=kind, reason=str(error))
        problems = {"price_problems": self._price_problems} if self._price_problems else {}
        return {"types": len(self.sources), "not_told": missed, **problems}

    async def sample_guests(self) -> Report:
        """Sample the load of all running servers, and store it at the start of this interval."""
        interval_ms = self.settings.guest_interval_s * 1000
        at_ms = wall_ms(self._context.world.clock) // interval_ms * interval_ms
        loads = list(await sample_load(self._context))
        for chunk in chunks(loads, CHANGES_MAX):
            await self.write(SYSTEM, samples.record, chunk, at_ms, self.settings.guest_interval_s)
        return {"guests": len(loads)}

    async def count(self) -> Report:
        """Write the usage of all existing resources to the ledger, up to the last full hour."""
        batches, after = 0, ""
        size = await self.read(SYSTEM, counters.batch_size)
        if not size:
            return {"transactions": 0}

        def run(tx: Transaction) -> str:
            counter = self._counter(tx)
            hour_ms = tx.moment.wall_ms // HOUR_MS * HOUR_MS
            return counter.count(counter.now.from_wall_ms(hour_ms), after, size)

        while True:
            after = await self.write(SYSTEM, run)
            batches += 1
            if not after:
                return {"transactions": batches}

    async def clean(self) -> Report:
        """Delete data whose retention time has passed, in short transactions."""
        after, dropped = "", 0
        now_s = int(await confirmed_time_s(self._context.store, self._context.world.clock))
        oldest_ms = 1000 * now_s - self.settings.keep_days * DAY_MS

        def drop_periods(tx: Transaction, policy: str) -> str:
            if policy == samples.POLICY and "instance" not in self.sources:
                return ""
            kept = policies.retention(policies.get(tx, policy))
            return rollups.drop_old(tx.connection, policy, kept, now_s, after)

        def drop_resources(tx: Transaction) -> int:
            return counters.drop_over(tx, oldest_ms)

        def drop_batches(tx: Transaction) -> int:
            return ledger.drop_old(tx.connection, oldest_ms)

        def drop_history(tx: Transaction) -> int:
            return alarms.drop_old_history(tx, oldest_ms)

        for policy in (policies.USAGE, samples.POLICY):
            while after := await self.write(SYSTEM, drop_periods, policy):
                pass
        for drop in (drop_resources, samples.drop_orphans, drop_batches, drop_history):
            while count := await self.write(SYSTEM, drop):
                dropped += count
        return {"dropped": dropped}

    async def evaluate_alarms(self) -> Report:
        """Evaluate the enabled alarms on measures, and queue their actions.

        A project that uses up `ALARM_TIME_S` continues with its next alarm in the next run.
        """
        count, clock = 0, self._context.world.clock
        deferred, self._next_alarms = self._next_alarms, {}
        for project_id, ids in (await self.read(SYSTEM, alarms.enabled_ids)).items():
            start = bisect_left(ids, deferred.get(project_id, ""))
            deadline_s = clock.monotonic_s() + ALARM_TIME_S
            for alarm_id in (*ids[start:], *ids[:start]):
                if clock.monotonic_s() > deadline_s:
                    log.warning("alarms deferred to the next run", project_id=project_id)
                    self._next_alarms[project_id] = alarm_id
                    break
                count += await self._evaluate_alarm(alarm_id)
        self.dispatcher.wake()  # also for retries
        return {"acting": count}

    async def handle_event(self, message: Message) -> None:
        """Trigger the event alarms that match a notification."""
        event = event_of(message)
        if not event.project_id:
            return
        if await self.read(SYSTEM, alarms.matching, event):
            await self.write(SYSTEM, alarms.trigger, event)
            self.dispatcher.wake()

    async def costs(self, month: str, project_id: str | None = None) -> list[Cost]:
        """Return the usage and costs of a month so far.

        Args:
            month: such as "2026-12", in UTC.
            project_id: None for all projects.
        """
        return (await self.read(SYSTEM, self.billing.bill, month, project_id)).lines

    async def end_account(self, project_id: str) -> None:
        """End the usage of a deleted project's account, with the transfers since the last poll."""
        if "swift_account" not in self.sources:
            return
        transfers = await self._context.store.transfers()
        usage = account_usage(project_id, transfers.get(project_id, Transfer()))

        def run(tx: Transaction) -> None:
            counter = self._counter(tx)
            now_ms = counter.now.axis_ms
            if project_id in transfers or polling.is_tallied(tx, usage):
                counter.record(usage, Change(now_ms, now_ms, project_id, {}))

        await self.write(SYSTEM, run)

    async def _record_names(self) -> None:
        await self.write(SYSTEM, bills.record_names, await self._identity.project_names())

    async def _evaluate_alarm(self, alarm_id: str) -> bool:
        """Evaluate one alarm; return whether its actions were due."""
        try:
            with yielding():
                transition = await self.read(SYSTEM, alarms.evaluate, alarm_id)
            if transition is not None:
                await self.write(SYSTEM, alarms.act, *transition)
                self.dispatcher.wake()
        except (Failure, DatabaseError) as error:  # one failing alarm must not block the others
            log.warning("alarm evaluation failed", alarm=alarm_id, reason=str(error))
            return False
        return transition is not None

    async def _poll_type(self, kind: str, source: Source) -> int:
        """Poll one resource type; return the number of changes that no notification reported."""
        if not await self._find_missed(kind, source):
            return 0
        await trio.sleep(DELIVERY_S)  # let notifications in transit arrive
        missed = await self._find_missed(kind, source)

        def record(tx: Transaction, chunk: Sequence[MissedChange]) -> None:
            counter = self._counter(tx)
            for usage, change in chunk:
                counter.record(usage, change)

        for chunk in chunks(missed, CHANGES_MAX):  # the first poll of an existing cloud finds many
            await self.write(SYSTEM, record, chunk)
        # Also for the unchanged resources: one that disappears is billed until it was last seen.
        await self.write(SYSTEM, polling.record_poll, kind)
        return len(missed)

    async def _find_missed(self, kind: str, source: Source) -> list[MissedChange]:
        usages = [usage for usage in await source.look(self._context) if usage.project_id]
        missed = await self.read(SYSTEM, polling.find_missed, kind, usages)
        if usages and not missed:
            await self.write(SYSTEM, polling.record_poll, kind)
        return missed

    def _counter(self, tx: Transaction) -> Counter:
        units = {name: meter.unit for name, meter in self._meters.items()}
        return Counter(tx, self._signer, anchors.advance(tx), units)


def _orchestration_url(context: ServiceContext) -> str:
    """Return the base of the signal URLs that stacks show; empty without that service."""
    url, public_url = (
        context.urls.get("orchestration", ""),
        context.config[ControlSettings].public_url,
    )
    return f"{public_url}/orchestration" if url and public_url else url


def _read(message: Message) -> tuple[Usage, Moment]:
    """Return the usage in a notification, and the moment at which it was sent.

    Raises:
        InvalidError: the message does not have the format of `atoll.usage`.
    """
    body = message.body
    try:
        usage = Usage(**{name: body[name] for name in Usage.__slots__})
        sent_at = Moment(**body["moment"])
        is_whole = all(type(amount) is int and amount >= 0 for amount in usage.amounts.values())
    except (KeyError, TypeError, AttributeError) as error:
        raise InvalidError(f"{message.subject}: invalid usage notification: {error!r}") from error
    if not is_whole:
        raise InvalidError(f"{message.subject}: amounts must be non-negative integers")
    return usage, sent_at
