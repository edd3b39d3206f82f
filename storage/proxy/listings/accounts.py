"""Accounts, and the reports that tell them what their containers hold.

When a row or the container changes, the container's replica owes its account a report. It notes
this debt in its outbox, by the container's name. Whoever reads an account first collects the
reports that are owed to it, so its counters are exact. The updater delivers the rest.
"""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from functools import partial, reduce

import trio

from atoll.concurrency import gather
from atoll.features import FeatureGate
from storage.model.account import RECORD_VERSION, AccountRecord, merge_accounts
from storage.model.collections import Collections
from storage.model.container import ContainerRecord
from storage.model.errors import (
    AccountMissingError,
    OutcomeUnknownError,
    StoreFullError,
    UnavailableError,
)
from storage.model.features import KEPT_LISTINGS
from storage.model.listing import LIMIT_MAX, Entry, Query
from storage.model.metadata import stamp
from storage.model.mutation import ClearOutbox, Mutation, PutAccount, PutRow, Status, WithdrawRow
from storage.model.path import RESERVED_PREFIX, collection_id
from storage.model.quotas import ACCOUNT_QUOTAS
from storage.model.reserved import SYSTEM_ACCOUNT, bucket_of_payloads
from storage.model.row import MODIFIED, TIER_BYTES, Counters, Row
from storage.model.shards import is_shard, root_name
from storage.model.timestamp import ZERO, ClockDriftError, Timestamp, milliseconds
from storage.proxy.agreement.busy_leases import BusyLeases
from storage.proxy.agreement.capacity import NEW_DATA, Capacity
from storage.proxy.agreement.coalescing import Coalescing
from storage.proxy.agreement.commits import Votes
from storage.proxy.agreement.lease_notice import Leased
from storage.proxy.agreement.lease_terms import LeaseTerms
from storage.proxy.agreement.leases import Leases, run_out
from storage.proxy.agreement.quorum import Verdict, in_majority, majority
from storage.proxy.agreement.request_scope import request_time
from storage.proxy.agreement.voters import Voters
from storage.proxy.listings.containers import Containers
from storage.proxy.listings.listings import Owner, exact_counters, list_merged
from storage.proxy.registers.records import Records
from storage.replica import reads
from storage.replica.reads import Debt

DEBTS_PAGE = 256
RECOUNTED_MAX = 32
"""Bounds the cost of refusing a write to an account with many containers."""
SHARD_REST_MS = 13_000
"""A shard must rest this much longer, because each report counts all shards of its container."""
_LAST_RESERVED = RESERVED_PREFIX + "\U0010ffff"


class Accounts:
    """The accounts of a store."""

    def __init__(
        self,
        records: Records,
        containers: Containers,
        lease_terms: LeaseTerms,
        features: Callable[[], FeatureGate],
    ) -> None:
        context = records.context
        self._features = features
        self._clock = context.clock
        self._hasher = context.hasher
        self._placement = context.placement
        self._voters = context.voters
        self._registers = records.containers
        self._containers = containers
        self._settings = context.settings
        self._questions = Coalescing(self._newest)
        self._leases = Leases(self.find)
        self._lease_terms = lease_terms
        self._busy: BusyLeases[str, AccountRecord] = BusyLeases(
            lease_terms, Leased.ACCOUNTS, lambda _: True
        )

    async def find(self, account: str) -> AccountRecord | None:
        """Return a living account's record, or None."""
        record = await self.newest(self._hasher(account))
        return record if record is not None and record.alive else None

    async def leased(self, account: str) -> AccountRecord | None:
        """Return a living account's record from a lease of the current request, or None.

        For quotas: each upload needs it, and a change of quotas is acknowledged only once all
        processes know it.
        """
        at = request_time()
        record = self._busy.valid(account, at) or self._leases.valid(account, at)
        if record is not None:
            return record
        if len(self._placement.account(self._hasher(account))) == 1:
            return await self._busy.read(account, partial(self.find, account))
        return await self._leases.record(account, at)

    def is_expired(self, account: str, at: float) -> bool:
        """Tell whether the lease on an account had expired at a time."""
        return self._leases.expired(account, at) is not None

    async def newest(self, name_hash: bytes) -> AccountRecord | None:
        """Return what a majority knows of an account, even if it is deleted.

        Raises:
            UnavailableError: too few replicas answer, or accept a record that only some hold.
        """
        numbers = self._placement.account(name_hash)
        if len(numbers) == 1:
            return await self._voters.look_up(numbers[0], reads.ACCOUNT, name_hash)
        return await self._questions.ask(name_hash)  # every upload asks for quotas

    async def _newest(self, name_hash: bytes) -> AccountRecord | None:
        numbers = self._placement.account(name_hash)
        found = await self._voters.read(
            numbers, lambda replica: replica.read(reads.ACCOUNT, name_hash)
        )
        first, *others = found.values()
        if all(other == first for other in others):
            return first
        known = [record for record in found.values() if record is not None]
        newest = reduce(merge_accounts, known)
        lagging = [number for number, record in found.items() if record != newest]
        if lagging:
            ask = PutAccount(name_hash, newest)
            votes = await self._voters.write({number: [ask] for number in lagging}, lagging)
            needed = majority(len(numbers))
            if len(found) - len(lagging) + len(votes.accepted_by()) < needed:
                # As for containers, full devices must not make the account unreadable.
                holder = in_majority(found, needed)
                if holder is None or not votes.refused_by(Status.FULL):
                    raise UnavailableError("too few replicas take what one of them knows")
                return found[holder]
        return newest

    async def summary(self, account: str) -> tuple[AccountRecord, Counters] | None:
        """Return an account with its exact counters, or None."""
        record = await self.find(account)
        if record is None:
            return None
        await self._collect(self._hasher(account))
        return record, await exact_counters(self._voters, *self._rows(record))

    async def entries(self, account: str, query: Query) -> list[Entry]:
        """List an account's containers."""
        record = await self.find(account)
        if record is None:
            raise AccountMissingError(account)
        return await self.entries_of(record, of_clients(query))

    async def entries_of(self, record: AccountRecord, query: Query) -> list[Entry]:
        """List the containers of an account, even a deleted one, with the system's containers."""
        await self._collect(self._hasher(record.name))
        return await list_merged(self._voters, *self._rows(record), query)

    async def counters_by_policy(
        self, record: AccountRecord, *, confirmed_only: bool = False
    ) -> dict[int, Counters]:
        """Return an account's counters by storage policy. Their digests are meaningless.

        Objects count in the policy of their container, and bytes in the policy that stores them.

        Args:
            confirmed_only: whether to leave out what only a minority has. Reports include that, so
                the `RECOUNTED_MAX` containers with the latest reports are counted again.
        """
        counters: dict[int, Counters] = {}
        latest: list[tuple[str, Row]] = []
        marker, recounted = "", RECOUNTED_MAX if confirmed_only else 0
        while True:
            page = await self.entries_of(record, Query(marker=marker))
            latest += [(name, row) for name, row in page if row is not None]
            latest.sort(key=lambda pair: pair[1].timestamp, reverse=True)
            for name, row in latest[recounted:]:
                _add_report(counters, name, row)
            del latest[recounted:]
            if len(page) < LIMIT_MAX:
                break
            marker = page[-1].name

        async def recount(name: str) -> None:
            if container := await self._containers.find(record.name, name):
                report = await self._row_of(container, ZERO, confirmed_only=True)
                _add_report(counters, name, report)

        await gather(recount, [name for name, _ in latest])
        return counters

    def _rows(self, record: AccountRecord) -> tuple[Sequence[int], Owner]:
        name_hash = self._hasher(record.name)
        return self._placement.account(name_hash), Owner(name_hash, name_hash, record.id)

    async def update(self, account: str, values: Mapping[str, str]) -> None:
        """Merge metadata into an account or create it. On return, new quotas hold everywhere."""
        held = await self._prepare_update(account)
        now = self._now(held)
        if held is not None and held.alive:
            record = held._replace(changed=now, metadata=stamp(values, now))
        else:
            generation = 1 if held is None else held.generation + 1
            own_id = collection_id(self._hasher(account), generation)
            if held is not None and self._keeps_listings():
                own_id = held.id  # its rows list the containers that were not reaped yet
            record = AccountRecord(
                RECORD_VERSION, account, own_id, generation, now, now, ZERO, stamp(values, now)
            )
        await self._write(record)
        if held is not None and any(name.startswith(ACCOUNT_QUOTAS) for name in values):
            await self._let_leases_run_out(account)

    def _keeps_listings(self) -> bool:
        return self._features().is_active(KEPT_LISTINGS)

    async def _let_leases_run_out(self, account: str) -> None:
        if len(self._placement.account(self._hasher(account))) > 1:
            await run_out()
        else:
            await self._lease_terms.run_out(Leased.ACCOUNTS)

    async def _prepare_update(self, account: str) -> AccountRecord | None:
        """Return an account's newest record; raise StoreFullError if it cannot be replaced."""
        name_hash, capacity = self._hasher(account), Capacity(self._voters)
        numbers = self._placement.account(name_hash)
        held = await capacity.probe_during(numbers, partial(self.newest, name_hash))
        if account != SYSTEM_ACCOUNT:
            probe = PutAccount(name_hash, held) if held is not None and held.alive else NEW_DATA
            await capacity.recheck(numbers, len(numbers), probe)
        return held

    async def ensure(self, account: str) -> None:
        """Create an account unless it is there."""
        if await self.find(account) is None:
            await self.update(account, {})

    async def delete(
        self, account: str, confirm: Callable[[], Awaitable[None]] | None = None
    ) -> None:
        """Mark an account deleted, after collecting the reports that 0.4.0 would then refuse.

        Args:
            confirm: may raise to prevent it. Any update after this call undoes the deletion.
        """
        held = await self.find(account)
        if held is None:
            raise AccountMissingError(account)
        await self._collect(self._hasher(account))
        deleted = held._replace(deleted=self._now(held))
        if confirm is not None:
            await confirm()
        await self._write(deleted)
        await self._let_leases_run_out(account)  # until all processes refuse new objects

    def _now(self, held: AccountRecord | None) -> Timestamp:
        """Draw a timestamp that is newer than that of the present record."""
        if held is not None:
            self._clock.observe(held.latest)
        return self._clock.now()

    async def _write(self, record: AccountRecord) -> None:
        name_hash = self._hasher(record.name)
        numbers = self._placement.account(name_hash)
        ask = PutAccount(name_hash, record)
        votes = await self._voters.write({number: [ask] for number in numbers}, numbers)
        if votes.verdict is Verdict.ENOUGH:
            return
        if votes.is_surely_nowhere(numbers):
            full = votes.refusal is Status.FULL
            raise (StoreFullError if full else UnavailableError)("too few devices took it")
        raise OutcomeUnknownError("too few devices confirmed it")

    # reports

    async def collect(self, devices: Collection[int] | None = None, *, rest_s: float = 0) -> int:
        """Deliver the reports that devices owe; return how many.

        Args:
            devices: the devices that owe them; by default all.
            rest_s: skip containers that were written to more recently than this. While rows arrive,
                the replicas differ, and a report has to count the rows of all of them.

        Raises:
            StoreError: a report could not be delivered; all others were.
        """
        return await self._collect(b"", devices, rest_s)

    async def _collect(
        self, account_hash: bytes, devices: Collection[int] | None = None, rest_s: float = 0
    ) -> int:
        """Deliver all reports that are owed to an account, or to any account; return how many.

        Raises:
            StoreError: a report could not be delivered, or so many devices did not answer that a
                report may be missed; all others were delivered.
        """
        delivered = 0
        failures: list[Exception] = []
        are_needed = self._may_hide_reports if account_hash else None
        outboxes = _OutboxPass(self._voters, account_hash, devices, are_needed)
        latest_ms = self._clock.latest_ms - rest_s * 1000 if rest_s else math.inf
        while not outboxes.is_complete:
            owing = await outboxes.next_page(latest_ms)
            cleared: list[bytes] = []
            async with trio.open_nursery() as nursery:
                for debts in owing.values():
                    nursery.start_soon(self._try_report, debts, cleared, failures)
            delivered += len(cleared)
            if len(failures) >= DEBTS_PAGE:
                break
        if failures:
            raise failures[0]
        silent = outboxes.silent
        if devices is None and silent and self._may_hide_reports(silent):
            raise UnavailableError(f"{len(silent)} devices did not report their pending updates")
        return delivered

    def _may_hide_reports(self, silent: set[int]) -> bool:
        """Return whether the silent devices may be the only ones that accepted some write.

        During a ring change, that write may be from before a voter joined.
        """
        voters = self._placement.voters_of_collections(Collections.CONTAINERS)
        copies = self._placement.copies_of_collections(Collections.CONTAINERS)
        return any(
            len(silent.intersection(group)) >= majority(min(len(group), count))
            for group, count in set(zip(voters, copies, strict=True))
        )

    async def _try_report(
        self,
        debts: Sequence[tuple[int, Debt]],
        cleared: list[bytes],
        failures: list[Exception],
    ) -> None:
        try:
            if await self._report(debts):
                cleared.append(debts[0][1].key)
        except Exception as error:  # raised once the other reports are delivered
            error.add_note(f"container {debts[0][1].account}/{_bucket_of(debts[0][1])}")
            failures.append(error)

    async def _report(self, debts: Sequence[tuple[int, Debt]]) -> bool:
        """Tell an account what a container holds, then clear the debts that have not changed since.

        Returns:
            Whether any debt was cleared.
        """
        await self._send_report(debts[0][1].account, _bucket_of(debts[0][1]))
        by_key: dict[bytes, dict[int, list[Mutation]]] = {}
        for number, owed in debts:
            group: list[Mutation] = [ClearOutbox(owed.key, owed.stamp)]
            if self._voters.latencies.commits.is_straggler(number, trio.current_time()):
                self._voters.offer(number, group)  # a debt that stays is only reported again
            else:
                by_key.setdefault(owed.key, {})[number] = group
        return any(await gather(self._clear, by_key.values()))

    async def repair_row(self, account: AccountRecord, name: str) -> None:
        """Report a container of a deleted account again, if any voter's row is wrong or missing."""
        record = await self._registers.newest(self._hasher(account.name, name))
        if record is None or (record.alive and not self._keeps_listings()):
            return
        right = await self._row_of(record, ZERO)
        rows = await self._voters.read(
            self._placement.account(self._hasher(account.name)),
            lambda replica: replica.read(reads.ROW, account.id, name),
            everyone=True,
        )
        if any(row is None or row._replace(timestamp=ZERO) != right for row in rows.values()):
            await self._send_report(account.name, name)

    async def _row_of(
        self, record: ContainerRecord, now: Timestamp, *, confirmed_only: bool = False
    ) -> Row:
        """Return a container's report. Shards, parts and tier objects count in their bucket."""
        if not record.alive:
            return Row(now, deleted=True, objects=0, policy=record.policy)
        held, tiers = await self._containers.counters_with_tiers(
            record, confirmed_only=confirmed_only
        )
        extra = {f"{TIER_BYTES}{policy}": str(size) for policy, size in tiers.items() if size}
        extra = {MODIFIED: record.modified.hex(), **extra}
        return Row(now, False, held.objects, held.size_bytes, policy=record.policy, extra=extra)

    async def _send_report(self, account_name: str, name: str) -> None:
        """Write a container's row in its account.

        The timestamp is drawn before the counters are read. So a report with a greater timestamp
        has seen at least as much.
        """
        account_hash, container_hash = self._hasher(account_name), self._hasher(account_name, name)
        for _ in range(self._settings.attempts_max):
            now = self._clock.now()
            record = await self._registers.newest(container_hash)
            account = await self.newest(account_hash)
            if record is None or account is None:
                return
            if record.alive and not account.alive and not self._keeps_listings():
                return
            ask = PutRow(
                account_hash, account_hash, account.id, name, await self._row_of(record, now)
            )
            numbers = self._placement.account(account_hash)
            votes = await self._voters.write({number: [ask] for number in numbers}, numbers)
            newest = votes.newest_detail()
            try:
                self._clock.observe(newest or ZERO)
            except ClockDriftError:
                await self._take_back(ask, newest, votes)
                continue
            if votes.verdict is not Verdict.ENOUGH:
                raise UnavailableError("too few devices took the report")
            if newest <= now:
                return
        raise UnavailableError("too many reports at once")

    async def _clear(self, groups: dict[int, list[Mutation]]) -> bool:
        return bool((await self._voters.write(groups, list(groups))).accepted_by())

    async def _take_back(self, ask: PutRow, timestamp: bytes, votes: Votes) -> None:
        """Remove a report with a future timestamp, written by a node whose clock was ahead.

        Raises:
            ClockDriftError: a majority may have the report, so the wrong clock is our own.
        """
        holders = [
            number
            for number, outcomes in votes.answers.items()
            if any(one.detail == timestamp for one in outcomes)
        ]
        needed = majority(len(self._placement.account(ask.account_hash)))
        if len(votes.answers) - len(holders) < needed:
            self._clock.observe(timestamp)
        back = WithdrawRow(*ask[:4], Timestamp(timestamp))
        await self._voters.write({number: [back] for number in holders}, holders)


class _OutboxPass:
    """Reads each device's outbox once, in the order of its keys.

    A debt that arises behind the cursor is left to the updater. Otherwise a reader would wait for
    as long as clients write.

    Args:
        are_needed: tells whether a pass cannot do without some devices. With it, slow devices are
            skipped where possible.

    Attributes:
        silent: the devices that did not answer.
    """

    def __init__(
        self,
        voters: Voters,
        account_hash: bytes,
        devices: Collection[int] | None,
        are_needed: Callable[[set[int]], bool] | None,
    ) -> None:
        self._are_needed = are_needed
        self._voters = voters
        self._account_hash = account_hash
        self._cursors = dict.fromkeys(voters.replicas if devices is None else devices, b"")
        self._limit = DEBTS_PAGE
        self.silent: set[int] = set()

    @property
    def is_complete(self) -> bool:
        return not self._cursors

    def _are_enough(self, pages: Mapping[int, Sequence[Debt]]) -> bool:
        """Only the last pages can be enough, because a device may fail on a later one."""
        if self._are_needed is None or any(len(one) == self._limit for one in pages.values()):
            return False
        return not self._are_needed(self.silent | (self._cursors.keys() - pages.keys()))

    async def next_page(self, latest_ms: float) -> dict[tuple[str, str], list[tuple[int, Debt]]]:
        """Return further debts by container, each with its device.

        A container whose debts are all recent is left out, unless its device has many debts.
        """
        due: set[tuple[str, str]] = set()
        owing: dict[tuple[str, str], list[tuple[int, Debt]]] = {}
        cursors, limit = self._cursors, self._limit
        numbers = [number for number in cursors if number in self._voters.replicas]
        pages = await self._voters.read_each(
            lambda replica: replica.read(reads.OWED, self._account_hash, limit),
            numbers,
            None if self._are_needed is None else self._are_enough,
        )
        self.silent |= set(numbers) - pages.keys()
        self._cursors = {}
        for number, page in pages.items():
            debts = [debt for debt in page if debt.key > cursors[number]]
            has_more = len(page) == limit
            if has_more:
                self._cursors[number] = max(cursors[number], page[-1].key)
                # A device always answers from its first debt, so the page must grow past those.
                self._limit = max(self._limit, DEBTS_PAGE + len(page) - len(debts))
            for debt in debts:
                bucket = debt.account, _bucket_of(debt)
                owing.setdefault(bucket, []).append((number, debt))
                delay_ms = SHARD_REST_MS if is_shard(debt.container) else 0
                if has_more or milliseconds(debt.stamp) + delay_ms <= latest_ms:
                    due.add(bucket)
        return {bucket: debts for bucket, debts in owing.items() if bucket in due}


def _bucket_of(debt: Debt) -> str:
    """Return the container in whose report a debt's rows count."""
    name = root_name(debt.container)
    return bucket_of_payloads(name) or name


def _add_report(by_policy: dict[int, Counters], name: str, row: Row) -> None:
    """Add a container to its policy's counters, and the bytes of its tier objects to theirs."""
    by_policy[row.policy] = by_policy.get(row.policy, Counters()).replace(name.encode(), None, row)
    for key, value in (row.extra or {}).items():
        if key.startswith(TIER_BYTES):
            for policy, sign in ((row.policy, -1), (int(key[len(TIER_BYTES) :]), 1)):
                change = Counters(size_bytes=sign * int(value))
                by_policy[policy] = by_policy.get(policy, Counters()).add(change)


def of_clients(query: Query) -> Query:
    """Return a query that skips the system's own containers, which sort before all others."""
    if query.reverse:
        return query._replace(end_marker=max(query.end_marker, _LAST_RESERVED))
    return query._replace(marker=max(query.marker, _LAST_RESERVED))
