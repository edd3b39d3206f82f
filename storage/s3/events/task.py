"""Errands, the work that an event causes, and how they can fail."""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import ClassVar, NamedTuple, TypeAlias

from atoll.http.client import HttpFailedError, HttpUnreachableError
from storage.duties.failures import EXPECTED, isolate
from storage.model.event import Event


class ErrandFailedError(Exception):
    """An errand failed because of the other side. It is tried again.

    A lasting failure does not delay others: after `tries_in_place` failures in a row, errands about
    other objects overtake it.

    Attributes:
        tries_in_place: failures before others may overtake the errand.
        tries_max: failures before it is given up. It is also given up when its event is too old.
    """

    tries_in_place: ClassVar[float] = 6
    tries_max: ClassVar[float] = math.inf


class ErrandBlockedError(ErrandFailedError):
    """The other side is unreachable or accepts nothing. All errands wait, in their order."""

    tries_in_place = math.inf


def without_answer(error: HttpFailedError) -> ErrandFailedError:
    """Return the failure of an errand whose request got no answer."""
    is_blocked = isinstance(error, HttpUnreachableError)
    return (ErrandBlockedError if is_blocked else ErrandFailedError)(str(error))


class ErrandDeclinedError(ErrandFailedError):
    """The other side does not accept this errand now, but may accept others."""

    tries_in_place = 1


class ErrandRefusedError(ErrandDeclinedError):
    """The other side refuses this errand, but may accept others.

    It is retried a few times, then given up.
    """

    tries_max = 6


class ErrandHopelessError(ErrandDeclinedError):
    """This errand can never succeed. It is given up at once."""

    tries_max = 1


@contextmanager
def isolate_errand(item: str) -> Iterator[None]:
    """Record a failure on this side for `atoll health`, and raise it as an ErrandFailedError."""
    with isolate(item, ErrandFailedError) as attempt:
        yield
    if (error := attempt.error) is not None:
        failure = ErrandFailedError if isinstance(error, EXPECTED) else ErrandDeclinedError
        raise failure(str(error)) from error


class Errand(NamedTuple):
    """Work that an event causes. It may run more than once.

    Attributes:
        lane: identifies the destination. Lanes do not delay each other.
        run: performs it. The argument maps each device that holds the event to the event's number
            among the bucket's events there. If it raises ErrandFailedError, it is called again.
        give_up: called once when the errand is given up.
        track: a part of the lane; errands of one track run one after the other, in order.
        defer: stores it elsewhere if it is too old or the lane is full, so it is not given up.
    """

    lane: str
    run: Callable[[Mapping[int, int]], Awaitable[None]]
    give_up: Callable[[], Awaitable[None]] | None = None
    track: int = 0
    defer: Callable[[], Awaitable[None]] | None = None


Router: TypeAlias = Callable[[Event], Awaitable[list[Errand]]]
"""Returns the errands that an event causes."""
