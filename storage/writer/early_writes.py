"""Lets the disk write a packed payload while its worker is still hashing it.

A record contains the payload's hashes, so it cannot be sent before they are known. The worker sends
the payload ahead as a `WriteEarly`, which the disk process may ignore. The record that follows is
committed as always, but most of its bytes may be on the disk by then.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from atoll.log import get_logger
from atoll.world import DiskError
from storage.device.pack_appender import PackAppender
from storage.model.attachments import image_of
from storage.model.mutation import Mutation, PutObject, WriteEarly

SLOW_MS: Final = 12
"""On a disk that takes longer, the additional sync costs more time than the overlap saves."""
IGNORED_MAX = 255

log = get_logger()


def lone_hint(groups: Sequence[list[Mutation]]) -> WriteEarly | None:
    """Return the hint of a batch that has nothing else."""
    first = groups[0][0] if len(groups) == 1 and len(groups[0]) == 1 else None
    return first if isinstance(first, WriteEarly) else None


class EarlyWriter:
    """Follows the hints to one device, and backs off while they are unused or slow."""

    def __init__(self, appender: PackAppender, now_ms: Callable[[], int]) -> None:
        self._appender = appender
        self._now_ms = now_ms
        self._expected_hits = 0
        self._was_slow = False
        self._ignored = 0
        self._backoff = 0

    def write(self, hint: WriteEarly) -> None:
        """Write a payload, or do nothing. Blocks."""
        if not self._was_slow and self._appender.early_hits == self._expected_hits:
            self._backoff = 0
        elif self._ignored < self._backoff:
            self._ignored += 1
            return
        else:
            self._backoff = min(2 * self._backoff + 1, IGNORED_MAX)
        self._ignored, self._expected_hits = 0, self._appender.early_hits + 1
        began_ms = self._now_ms()
        try:
            self._appender.write_early(hint.name, hint.image)
        except DiskError as error:
            log.warning("cannot write to a pack; will start a new one", reason=str(error))
        self._was_slow = self._now_ms() - began_ms > SLOW_MS


class LastHint:
    """Keeps a payload from crossing a connection twice. Each end remembers the last hint.

    A group that ends with an empty hint lacks those bytes at the start of its image.
    """

    def __init__(self) -> None:
        self._hint: WriteEarly | None = None

    def shorten(self, group: Sequence[Mutation]) -> Sequence[Mutation]:
        """Return a group as it is to be sent."""
        hint, first = self._hint, group[0] if group else None
        if isinstance(first, WriteEarly):
            self._hint = first
        elif (
            hint is not None
            and isinstance(first, PutObject)
            and first.record.payload_id == hint.name
        ):
            self._hint = None
            image = bytes(image_of(first))
            if 0 < len(hint.image) < len(image) and image.startswith(hint.image):
                rest = first._replace(payload=image[len(hint.image) :])
                return [rest, *group[1:], WriteEarly(hint.name, b"")]
        return group

    def restore(self, group: list[Mutation]) -> list[Mutation]:
        """Reverse `shorten`; raises ValueError if the group refers to another hint."""
        last = group[-1] if group else None
        if not isinstance(last, WriteEarly):
            return group
        if len(group) == 1:
            self._hint = last
            return group
        hint, self._hint, first = self._hint, None, group[0]
        if hint is None or hint.name != last.name or not isinstance(first, PutObject):
            raise ValueError("the start of its image was not sent")
        return [first._replace(payload=b"".join((hint.image, first.payload))), *group[1:-1]]
