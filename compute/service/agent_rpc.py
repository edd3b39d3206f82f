"""Synchronous requests about one guest, from the control process to the guest's agent.

Each raises `NotFoundError` if the host does not have the guest, `ConflictError` if the guest cannot
serve the request, and `UnavailableError` if the host does not respond.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import cache

from pydantic import TypeAdapter

from atoll.bus import Body
from compute.driver.interface import Console, Diagnostics

DEADLINE_S = 20.0


@dataclass(frozen=True, slots=True)
class GuestRpc:
    """Sends requests about one guest to its host's agent.

    Attributes:
        call_host: takes a host name, a request and a deadline in seconds.
    """

    call_host: Callable[[str, Body, float], Awaitable[Body]]
    host: str
    guest_id: str

    async def read_console(self, size_bytes_max: int) -> str:
        """Return the end of the guest's serial console log."""
        return str((await self._request("console", size_bytes=size_bytes_max))["text"])

    async def diagnose(self) -> Diagnostics:
        """Return the guest's resource usage counters."""
        return _diagnostics().validate_python(await self._request("diagnose"))

    async def set_password(self, user: str, password: str) -> None:
        """Set a user's password through the guest agent. On cancel: it may be set."""
        await self._request("set_password", user=user, password=password)

    async def interrupt(self) -> None:
        """Send the guest an NMI, to trigger a kernel crash dump. On cancel: it may be sent."""
        await self._request("interrupt")

    async def console_ticket(self, console: Console) -> tuple[str, str]:
        """Return the host's console address, and a single-use ticket for it."""
        response = await self._request("console_ticket", kind=console.value)
        return response["address"], response["ticket"]

    async def _request(self, operation: str, **details: object) -> Body:
        return await self.call_host(self.host, {operation: self.guest_id, **details}, DEADLINE_S)


@cache
def _diagnostics() -> TypeAdapter[Diagnostics]:
    return TypeAdapter(Diagnostics)
