"""Rate limits with Swift's status codes: 498 for too long a wait, 497 for blocked accounts.

Follows OpenStack Swift (`swift.common.middleware.ratelimit`). `storage.ratelimit` implements the
limits themselves.
"""

from __future__ import annotations

from storage.model.container import ContainerRecord
from storage.model.header_text import decode
from storage.ratelimit.limiter import RateExceededError
from storage.ratelimit.limits import (
    GLOBAL_WRITE,
    AccountRefusedError,
    Kind,
    RateLimits,
    is_global_write,
)
from storage.ratelimit.rates import Rates
from storage.ratelimit.settings import RateLimitSettings
from storage.swift.request import Request
from storage.swift.response import refuse
from storage.swift.target import Level, Target

_WRITES = frozenset(("PUT", "POST", "DELETE", "COPY"))
_HEADER = GLOBAL_WRITE.encode("ascii")


class SwiftRateLimits:
    """Delays or refuses requests.

    Args:
        limits: the limits of the node; None if there are none.
    """

    def __init__(self, limits: RateLimits | None) -> None:
        self._limits = limits

    async def admit(self, method: str, target: Target, container: ContainerRecord | None) -> None:
        """Wait for a request's turn.

        Args:
            method: the HTTP method.
            container: the target's container, if it exists.

        Raises:
            SwiftError: 498 or 497.
        """
        if self._limits is None:
            return
        try:
            await self._limits.admit(_kind(method, target.level), target.account, container)
        except RateExceededError:
            raise refuse("Slow down", 498) from None
        except AccountRefusedError:
            raise refuse("Your account has been blacklisted", 497) from None


def _kind(method: str, level: Level) -> Kind:
    """Return the kind of a request, as the limits distinguish them."""
    if method == "GET" and level is Level.CONTAINER:
        return Kind.LISTING
    if method not in _WRITES:
        return Kind.OTHER_READ
    if level is Level.OBJECT:
        return Kind.OBJECT
    return Kind.CONTAINER if level is Level.CONTAINER and method != "POST" else Kind.OTHER_WRITE


def may_set_limits(request: Request) -> bool:
    """Tell whether a request is for an account, from a caller who may set the account's limit."""
    is_admin = request.identity is not None and request.identity.is_reseller_admin
    return is_admin and request.target.level is Level.ACCOUNT


def global_write_change(request: Request) -> dict[str, str]:
    """Return the change that a request makes to an account's own limit.

    Raises:
        SwiftError: 400, the value is invalid.
    """
    if _HEADER not in request.headers or not may_set_limits(request):
        return {}
    value = decode(request.headers[_HEADER])
    if not is_global_write(value):
        raise refuse(f"{_HEADER.decode().title()} must be a rate, WHITELIST or BLACKLIST")
    return {GLOBAL_WRITE: value}


def info_of(settings: RateLimitSettings) -> dict[str, object]:
    """Return the description of the limits for `/info`, with Swift's names."""
    return {
        "account_ratelimit": settings.account_per_s,
        "max_sleep_time_seconds": settings.wait_s_max,
        "container_ratelimits": Rates(settings.container_per_s).points,
        "container_listing_ratelimits": Rates(settings.listing_per_s).points,
    }
