"""Keeps grants installed for the clients that read often, and renews them before they expire.

A round of renewals notes the time, and then reads what each grant rests on. If that is unchanged,
the grant holds for `GRANT_S` from the noted time, because every change waits for so long before it
is acknowledged. A renewal costs about as much as a request, so each request pays for one: a client
that reads seldom causes none.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Final

import trio

from atoll.log import get_logger
from atoll.world import World, wall_s
from storage.auth.keys import AccessKey
from storage.model.errors import StoreError
from storage.placement.epochs import Epochs
from storage.proxy.agreement.leases import GRANT_S, LEASE_S
from storage.proxy.agreement.request_scope import RequestScope, request_scope
from storage.s3.access.grant import Grant, GrantTable, GrantUse
from storage.s3.grants.rules import Basis, Client, GrantRules
from storage.s3.request import Request
from storage.s3.signing.v4 import ClaimV4

GRANTS_MAX: Final = 256
CLIENT_GRANTS_MAX: Final = 64
CLIENTS_MAX: Final = 1024
NAMES_MAX: Final = 8
"""How many new grants a client can get in one round."""
BASIS_AGE_S_MAX: Final = 0.001
"""A round accepts a read that began this long before it, so that its clients can share leases."""
TERM_S: Final = GRANT_S - BASIS_AGE_S_MAX
ROUND_S: Final = 0.04
RENEWAL_DEADLINE_S: Final = 1.0
CREDIT_MAX: Final = 25
"""The renewals that a client can save up, so that its grants outlast a pause of a second."""
BYTES_PER_CREDIT: Final = 256 * 1024
"""A grant saves more for a large body, which Python would send in pieces."""
IDLE_S: Final = 2.0
DECLINES_MAX: Final = 128
"""After so many declined requests in a row, a grant is of no use. A cold index declines fewer."""
REFUSAL_S: Final = 1.0
"""A client that got no grant, or no use out of it, is not considered again for so long."""
_READS: Final = frozenset(("GetObject", "HeadObject"))

log = get_logger(part="grants")


@dataclass(slots=True, eq=False)
class _Holder:
    """A client that holds grants, or may get some.

    Attributes:
        active_s: when its last request was noticed.
        credit: the renewals that its requests have paid for.
        names: objects that it has read without a grant since the last round.
        grants: those that are installed, with their use when it was last counted.
        prefixes: of those grants.
        expires_s: when those expire.
        declines: the requests that were declined despite a grant, since the last that was served.
    """

    active_s: float
    credit: int = 0
    names: list[str] = field(default_factory=list)
    grants: dict[Grant, GrantUse] = field(default_factory=dict)
    prefixes: tuple[str, ...] = ()
    basis: Basis | None = None
    refused_until_s: float = -math.inf
    expires_s: float = -math.inf
    declines: int = 0
    is_renewing: bool = False

    def needs_grant(self, name: str, now_s: float) -> bool:
        """Tell whether a grant might have helped a request that was answered without one."""
        if not name.startswith(self.prefixes):
            return now_s >= self.refused_until_s
        if now_s < self.expires_s:
            self.declines += 1
            if self.declines == DECLINES_MAX:
                self.credit = 0
        return self.declines < DECLINES_MAX or now_s >= self.expires_s + REFUSAL_S


class Granter:
    """The grants of one worker. It does nothing unless `run` is running.

    Args:
        epochs: those of the process.
        conditions: are called before each round, which is skipped unless all return True. They
            announce the lease to whoever changes what grants rest on.
        on_use: is called with a key that has signed requests under a grant.
    """

    def __init__(
        self,
        world: World,
        epochs: Epochs,
        conditions: Sequence[Callable[[], bool]],
        on_use: Callable[[AccessKey], None] = lambda _key: None,
    ) -> None:
        self._clock = world.clock
        self._epochs = epochs
        self._conditions = conditions
        self._on_use = on_use
        self._rules: GrantRules | None = None
        self._table: GrantTable | None = None
        self._seen_s: dict[Client, float] = {}
        self._holders: dict[Client, _Holder] = {}
        self._installed = 0
        self._has_holders = trio.Event()

    def reset(self, rules: GrantRules | None) -> None:
        """End all grants at once, and decide by other rules from now on; None allows no grants."""
        self._rules = rules
        for client in list(self._holders):
            self._dismiss(client)

    def offer(self, request: Request, sent_bytes: int) -> None:
        """Consider a grant for a request that was answered successfully without one.

        The request only tells who is reading what. The decision rests on nothing else of it.
        """
        container, claim = request.container, request.claim
        if self._table is None or self._rules is None or container is None:
            return
        operation = getattr(request, "operation", None)  # unset for websites
        if operation is None or operation.name not in _READS:
            return
        if isinstance(claim, ClaimV4):
            credential, token = claim.credential, claim.token
        elif request.access_key is None:
            credential, token = None, ""
        else:
            return
        host, is_tls = request.headers.get(b"host", b""), request.scope.get("scheme") == "https"
        client = Client(credential, token, host, is_tls, container.account, container.name)
        self.note_read(client, request.key, sent_bytes)

    def note_read(self, client: Client, name: str, sent_bytes: int) -> None:
        """Do the rest of `offer`, for a client that has read an object."""
        now_s, holder = self._clock.monotonic_s(), self._holders.get(client)
        if holder is not None and not holder.needs_grant(name, now_s):
            return
        previous_s = self._seen_s.get(client, -math.inf)
        if len(self._seen_s) >= CLIENTS_MAX:
            self._seen_s.clear()
        self._seen_s[client] = now_s
        credit = (now_s - previous_s < GRANT_S) + sent_bytes // BYTES_PER_CREDIT
        if not credit:
            return  # a grant would expire before the next request
        if holder is None:
            if len(self._holders) >= CLIENTS_MAX:
                return
            holder = self._holders[client] = _Holder(now_s)
            self._has_holders.set()
        holder.active_s, holder.credit = now_s, min(CREDIT_MAX, holder.credit + credit)
        if len(holder.names) < NAMES_MAX:
            holder.names.append(name)

    async def run(self, table: GrantTable) -> None:
        """Install grants in a table and renew them, until cancelled. On cancel: all are removed."""
        self._table = table
        try:
            async with trio.open_nursery() as nursery:
                while True:
                    await self._has_holders.wait()
                    self._start_round(table, nursery)
                    if not self._holders:
                        self._has_holders = trio.Event()
                    await trio.sleep(ROUND_S)
        finally:
            self.reset(self._rules)
            self._table = None

    def _start_round(self, table: GrantTable, nursery: trio.Nursery) -> None:
        # Both times come before the announcements and the reads, and the earlier one is the limit.
        now_s, scope = self._clock.monotonic_s(), RequestScope()
        scope.lease_time = scope.arrived + LEASE_S - BASIS_AGE_S_MAX
        due: list[Client] = []
        for client, holder in list(self._holders.items()):
            self._collect_use(table, holder)
            if now_s - holder.active_s > IDLE_S:
                self._dismiss(client)
            elif holder.credit and not holder.is_renewing and (holder.grants or holder.names):
                holder.credit -= 1
                due.append(client)
        if due and all(condition() for condition in self._conditions):
            for client in due:
                holder = self._holders[client]
                holder.is_renewing = True
                nursery.start_soon(self._renew, table, client, holder, scope, now_s + TERM_S)

    async def _renew(
        self,
        table: GrantTable,
        client: Client,
        holder: _Holder,
        scope: RequestScope,
        expires_s: float,
    ) -> None:
        rules = self._rules
        request_scope.set(scope)
        try:
            with trio.move_on_after(RENEWAL_DEADLINE_S), self._epochs.request():
                basis = None if rules is None else await rules.read_basis(client)
                if rules is not None and self._holders.get(client) is holder:  # not dismissed
                    self._extend(table, holder, basis, expires_s)
                    self._add_grants(table, rules, client, holder)
        except StoreError as error:
            log.debug("cannot renew a grant", bucket=client.bucket, reason=str(error))
        except Exception as error:  # as for a request, the worker must go on
            log.error("cannot renew a grant", error, bucket=client.bucket)
        holder.is_renewing = False

    def _extend(
        self, table: GrantTable, holder: _Holder, basis: Basis | None, expires_s: float
    ) -> None:
        if basis != holder.basis:
            self._remove_grants(table, holder)
            holder.basis = basis
        if basis is not None and basis.key is not None:
            now_s = self._clock.monotonic_s()
            expires_s = min(expires_s, now_s + basis.key.identity.expires_s - wall_s(self._clock))
        holder.expires_s = expires_s
        for grant in holder.grants:
            table.install(grant, expires_s)

    def _add_grants(
        self, table: GrantTable, rules: GrantRules, client: Client, holder: _Holder
    ) -> None:
        names, holder.names = holder.names, []
        for name in names:
            has_capacity = self._installed < GRANTS_MAX and len(holder.grants) < CLIENT_GRANTS_MAX
            if holder.basis is not None and has_capacity and not name.startswith(holder.prefixes):
                grant = rules.decide(client, holder.basis, name)
                if grant is not None and table.install(grant, holder.expires_s):
                    holder.grants[grant] = GrantUse(0, 0)
                    holder.prefixes += (grant.prefix,)
                    self._installed += 1
        if names and not any(name.startswith(holder.prefixes) for name in names):
            holder.refused_until_s = self._clock.monotonic_s() + REFUSAL_S

    def _collect_use(self, table: GrantTable, holder: _Holder) -> None:
        earned = 0
        for grant, before in holder.grants.items():
            use = holder.grants[grant] = table.use_of(grant)
            earned += use.requests - before.requests
            earned += (use.sent_bytes - before.sent_bytes) // BYTES_PER_CREDIT
        if earned:
            holder.active_s, holder.declines = self._clock.monotonic_s(), 0
            holder.credit = min(CREDIT_MAX, holder.credit + earned)
            if holder.basis is not None and holder.basis.key is not None:
                self._on_use(holder.basis.key)

    def _remove_grants(self, table: GrantTable, holder: _Holder) -> None:
        self._collect_use(table, holder)
        for grant in holder.grants:
            table.remove(grant)
        self._installed -= len(holder.grants)
        holder.grants, holder.prefixes = {}, ()

    def _dismiss(self, client: Client) -> None:
        holder = self._holders.pop(client)
        if self._table is not None:
            self._remove_grants(self._table, holder)
