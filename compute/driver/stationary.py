"""What a driver answers that has no `Feature`."""

from __future__ import annotations

from collections.abc import Mapping

from compute.driver.interface import DriverError, Tap
from compute.streams import Buffered
from compute.wanted import Guest


class Stationary:
    """The base of drivers whose guests stay where and how they were started."""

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
