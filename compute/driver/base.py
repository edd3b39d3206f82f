"""What the drivers share that have no `Feature`."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager

from compute.driver.interface import DriverError, Tap
from compute.driver.streams import Buffered
from compute.protocol.desired_state import Guest


class Stationary(ABC):
    """The base of drivers whose guests stay where and how they were started."""

    def __init__(self) -> None:
        self._starting: set[str] = set()

    @abstractmethod
    async def cut_power(self, guest_id: str) -> None:
        """End a guest at once."""

    @asynccontextmanager
    async def _start_of(self, guest_id: str) -> AsyncIterator[None]:
        """Count a guest as starting during a block; if that fails, end what there is of it."""
        self._starting.add(guest_id)
        try:
            yield
        except DriverError:
            await self.cut_power(guest_id)
            raise
        finally:
            self._starting.discard(guest_id)

    async def suspend(self, guest_id: str) -> None:
        """Refuse."""
        raise DriverError(guest_id, "its host does not suspend guests")

    async def grow(self, guest_id: str, vcpus: int, memory_mib: int) -> None:
        """Refuse."""
        raise DriverError(guest_id, "its host does not resize guests live")

    async def send(self, guest_id: str, stream: Buffered) -> None:
        """Refuse."""
        raise DriverError(guest_id, "its host does not migrate guests live")

    async def receive(
        self, cloud: str, guest: Guest, taps: Mapping[str, Tap], stream: Buffered
    ) -> None:
        """Refuse."""
        raise DriverError(guest.id, "the other host does not migrate guests live")
