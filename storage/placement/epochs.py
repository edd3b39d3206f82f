"""Tracks which rings requests use, so that old and new rings never both decide.

Each change of the rings begins a new epoch. A process that calls a device of another node tells it
the oldest epoch that any of its own requests still uses. A node refuses epochs below the floor of
its rings. It reports that it has left an epoch behind only when no request in any of its processes
uses it. The rings move on when a majority of every partition's voters has left the last step
behind. From then on, older rings cannot lead to a majority: see `storage.node.change`.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager


class Epochs:
    """The epochs that are in use in one process.

    Attributes:
        current: the epoch of the rings that it has.
        floor: older epochs are refused.
        asking: the oldest epoch that its own requests use.
    """

    __slots__ = ("_own", "_served", "asking", "current", "floor")

    def __init__(self) -> None:
        self.current = 0
        self.floor = 0
        self.asking = 0
        self._own: dict[int, int] = {}
        self._served: dict[int, int] = {}

    def enter(self, epoch: int, floor: int) -> None:
        """Use other rings for new requests; running requests keep theirs to the end."""
        self.current = epoch
        self.floor = floor
        self.asking = min(self._own, default=epoch)

    @property
    def oldest(self) -> int:
        """The oldest epoch that any running request uses here, including those of other nodes."""
        return min(self.asking, min(self._served, default=self.asking))

    def begin(self) -> int:
        """Begin a request and return its epoch, which must be passed to `end`."""
        epoch = self.current
        self._own[epoch] = self._own.get(epoch, 0) + 1
        return epoch

    def end(self, epoch: int) -> None:
        """End a request that began with this epoch."""
        if _leave(self._own, epoch):
            self.asking = min(self._own) if self._own else self.current

    @contextmanager
    def request(self) -> Iterator[None]:
        """Register a request to voters while the context is open."""
        epoch = self.begin()
        try:
            yield
        finally:
            self.end(epoch)

    @contextmanager
    def serving(self, epoch: int) -> Iterator[None]:
        """Register a call from another node, with that node's epoch, while the context is open."""
        self.begin_serving(epoch)
        try:
            yield
        finally:
            self.end_serving(epoch)

    def begin_serving(self, epoch: int) -> None:
        """Register a call from another node until `end_serving` is called."""
        self._served[epoch] = self._served.get(epoch, 0) + 1

    def end_serving(self, epoch: int) -> None:
        """End a call from another node."""
        _leave(self._served, epoch)


def _leave(held: dict[int, int], epoch: int) -> bool:
    """Count one request less; return whether it was the last one of its epoch."""
    held[epoch] -= 1
    if held[epoch]:
        return False
    del held[epoch]
    return True
