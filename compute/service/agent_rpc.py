"""What control asks the agent of a host about one guest, beside what it wants of it.

Each raises `NotFoundError` where the host has no such guest, `ConflictError` with the reason where
the guest cannot answer, and `UnavailableError` where the host does not.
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
    """Questions about one guest.

    Attributes:
        call_host: takes a host, a question and a deadline in seconds.
        host: where the guest is.
    """

    call_host: Callable[[str, Body, float], Awaitable[Body]]
    host: str
    guest_id: str

    async def read_console(self, size_bytes_max: int) -> str:
        """Return the end of what it wrote to its serial console."""
        return str((await self._ask("console", size_bytes=size_bytes_max))["text"])

    async def diagnose(self) -> Diagnostics:
        """Return what it has used."""
        return _diagnostics().validate_python(await self._ask("diagnose"))

    async def set_password(self, user: str, password: str) -> None:
        """Have its guest agent set a user's password. On cancel: it may be set."""
        await self._ask("set_password", user=user, password=password)

    async def interrupt(self) -> None:
        """Send it an NMI, which has a kernel dump its memory. On cancel: it may be sent."""
        await self._ask("interrupt")

    async def console_ticket(self, console: Console) -> tuple[str, str]:
        """Return an address of its host, and a ticket that opens a console there once."""
        answer = await self._ask("console_ticket", kind=console.value)
        return answer["address"], answer["ticket"]

    async def _ask(self, question: str, **details: object) -> Body:
        return await self.call_host(self.host, {question: self.guest_id, **details}, DEADLINE_S)


@cache
def _diagnostics() -> TypeAdapter[Diagnostics]:
    return TypeAdapter(Diagnostics)
