"""The base class of drivers that support no optional `Feature`."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager

from compute.driver.interface import DriverError, Tap
from compute.driver.streams import Buffered
from compute.protocol.desired_state import Guest


class BasicDriver(ABC):
    """A driver without suspend, live resize or live migration."""

    def __init__(self) -> None:
        self._starting: set[str] = set()

    @abstractmethod
    async def cut_power(self, guest_id: str) -> None:
        """Destroy a guest immediately."""

    @asynccontextmanager
    async def _start_of(self, guest_id: str) -> AsyncIterator[None]:
        """Mark a guest as starting during the block; destroy it if the block fails."""
        self._starting.add(guest_id)
        try:
            yield
        except DriverError:
            await self.cut_power(guest_id)
            raise
        finally:
            self._starting.discard(guest_id)

    async def suspend(self, guest_id: str) -> None:
        """Raise `DriverError`: suspend is not supported."""
        raise DriverError(guest_id, "its host does not suspend guests")

    async def grow(self, guest_id: str, vcpus: int, memory_mib: int) -> None:
        """Raise `DriverError`: live resize is not supported."""
        raise DriverError(guest_id, "its host does not resize guests live")

    async def send(self, guest_id: str, stream: Buffered) -> None:
        """Raise `DriverError`: live migration is not supported."""
        raise DriverError(guest_id, "its host does not migrate guests live")

    async def receive(
        self, cloud: str, guest: Guest, taps: Mapping[str, Tap], stream: Buffered
    ) -> None:
        """Raise `DriverError`: live migration is not supported."""
        raise DriverError(guest.id, "the other host does not migrate guests live")
