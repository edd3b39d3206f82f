"""An agent's rights on the bus: to use its own name, and to call services that its role needs."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from atoll.failures import ForbiddenError


@dataclass(frozen=True, slots=True)
class Grant:
    """The rights of one agent.

    Attributes:
        host: where it runs.
        services: addresses that its role may call; it may also listen to their notifications.
    """

    role: str
    host: str
    services: Sequence[str]

    def check_own(self, name: str) -> None:
        """Check that an address or group is the agent's own: "compute.host1", or a name below it.

        Raises:
            ForbiddenError: it belongs to somebody else, who would lose messages.
        """
        own = f"{self.role}.{self.host}"
        if name != own and not name.startswith(f"{own}."):
            raise ForbiddenError(f"{self} receives as {own}, not as {name}.")

    def check_send(self, address: str) -> None:
        """Check that an address belongs to a service that the role needs.

        Raises:
            ForbiddenError: it does not.
        """
        if address not in self.services:
            raise ForbiddenError(f"{self} may call {', '.join(self.services)}, not {address}.")

    def check_notify(self, topic: str) -> None:
        """Check that a topic belongs to the role.

        Raises:
            ForbiddenError: it does not.
        """
        if topic.partition(".")[0] != self.role:
            raise ForbiddenError(f"{self} notifies of {self.role}.#, not of {topic}.")

    def check_listen(self, pattern: str) -> None:
        """Check that a pattern covers only topics of the role or of a service that it needs.

        Raises:
            ForbiddenError: it does not.
        """
        subjects = sorted({self.role, *(one.partition(".")[0] for one in self.services)})
        if pattern.partition(".")[0] not in subjects:
            raise ForbiddenError(f"{self} hears of {', '.join(subjects)}, not of {pattern}.")

    def __str__(self) -> str:
        """Return the agent's name, for messages."""
        return f"The {self.role} agent on {self.host}"
