"""Applies the operator's rate limits at the front doors."""

from __future__ import annotations

from collections.abc import Iterator
from enum import Enum, auto

import trio

from atoll.http.admission import release_slot
from atoll.waits import Waiting
from storage.model.container import ContainerRecord
from storage.proxy.engine import Engine
from storage.ratelimit.limiter import RateLimiter
from storage.ratelimit.rates import Rates
from storage.ratelimit.settings import RateLimitSettings

GLOBAL_WRITE = "x-account-sysmeta-global-write-ratelimit"
"""An account's metadata: its total writes per second, or one of the two words below."""
UNLIMITED, REFUSED = "WHITELIST", "BLACKLIST"
REFUSAL_DELAY_S = 1.0


class Kind(Enum):
    """The kinds of requests that limits distinguish."""

    CONTAINER = auto()
    """Creates or deletes a container."""
    OBJECT = auto()
    """Writes, changes or deletes an object."""
    LISTING = auto()
    """Lists the objects of a container."""
    OTHER_WRITE = auto()
    """Changes an account or a container."""
    OTHER_READ = auto()
    """Has no limit, but is refused if the whole account is."""


class AccountRefusedError(Exception):
    """The operator has blocked all requests of this account."""


class RateLimits:
    """Delays or refuses requests.

    Args:
        engine: knows accounts and how many objects a container has.
        settings: the limits.

    Attributes:
        settings: the limits.
    """

    def __init__(self, engine: Engine, limiter: RateLimiter, settings: RateLimitSettings) -> None:
        self._engine = engine
        self._limiter = limiter
        self.settings = settings
        self._writes = Rates(settings.container_per_s)
        self._listings = Rates(settings.listing_per_s)
        self._unlimited = frozenset(settings.unlimited_accounts)
        self._refused = frozenset(settings.refused_accounts)

    async def admit(self, kind: Kind, account: str, container: ContainerRecord | None) -> None:
        """Wait for a request's turn. On cancel: the turn is lost.

        Args:
            account: the account that it accesses.
            container: the container that it accesses, if it exists.

        Raises:
            RateExceededError: the wait would be too long.
            AccountRefusedError: the account is blocked; this is raised after a second.
        """
        found = await self._engine.account_record(account)
        word = "" if found is None else found.values.get(GLOBAL_WRITE, "")
        if account in self._unlimited or word == UNLIMITED:
            return
        if account in self._refused or word == REFUSED:
            await _delay(REFUSAL_DELAY_S)
            raise AccountRefusedError(account)
        objects = 0
        if container is not None and self._rates(kind).points:
            objects = (await self._engine.counters(container, with_refunds=False)).objects
        names = (account, "" if container is None else container.name)
        for name, per_s in self._budgets(kind, names, objects, word):
            await _delay(self._limiter.take(name, per_s))

    def _rates(self, kind: Kind) -> Rates:
        return {Kind.OBJECT: self._writes, Kind.LISTING: self._listings}.get(kind, _UNLIMITED)

    def _budgets(
        self, kind: Kind, names: tuple[str, str], objects: int, word: str
    ) -> Iterator[tuple[str, float]]:
        """Yield the budgets from which a request takes a turn, with their rates."""
        account, container = names
        if kind is Kind.CONTAINER and self.settings.account_per_s:
            yield f"containers of {account}", self.settings.account_per_s
        per_s = self._rates(kind).rate(objects)
        if per_s is not None:
            yield f"{kind.name} in {account}/{container}", per_s
        if kind not in _READS and word:
            yield f"writes to {account}", float(word)


async def _delay(wait_s: float) -> None:
    """Sleep without a slot of the server, so that a throttled account keeps nobody else out."""
    if wait_s:
        release_slot()
    with Waiting("rate limit"):
        await trio.sleep(wait_s)


def is_global_write(value: str) -> bool:
    """Tell whether a value of `GLOBAL_WRITE` is valid; the empty one removes the setting."""
    if value in ("", UNLIMITED, REFUSED):
        return True
    try:
        return 0 < float(value) <= 1e6
    except ValueError:
        return False


_READS = frozenset((Kind.LISTING, Kind.OTHER_READ))
_UNLIMITED = Rates({})
