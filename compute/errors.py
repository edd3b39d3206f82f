"""What Nova says when it does not do what it was asked.

The sentences are the protocol's: clients and people search for them.
"""

from __future__ import annotations

from atoll.failures import (
    ConflictError,
    ForbiddenError,
    InvalidError,
    NotFoundError,
)


class MissingError(NotFoundError):
    """There is no such thing, or none that the caller sees."""

    def __init__(self, sentence: str) -> None:
        self.args = (sentence,)


class ServerMissingError(MissingError):
    """There is no such server."""

    def __init__(self, server_id: str) -> None:
        super().__init__(f"Instance {server_id} could not be found.")


class FlavorMissingError(MissingError):
    """There is no such flavor."""

    def __init__(self, flavor_id: str) -> None:
        super().__init__(f"Flavor {flavor_id} could not be found.")


class StateError(ConflictError):
    """A server cannot do that in the state that it is in."""

    def __init__(self, action: str, server_id: str, attribute: str, state: str) -> None:
        super().__init__(
            f"Cannot '{action}' instance {server_id} while it is in {attribute} {state}"
        )


class LockedError(ConflictError):
    """Somebody locked the server, so that nothing happens to it."""

    def __init__(self, server_id: str) -> None:
        super().__init__(f"Instance {server_id} is locked")


class QuotaError(ForbiddenError):
    """The project has as much as it may."""

    def __init__(self, name: str, wanted: int, used: int, limit: int) -> None:
        super().__init__(
            f"Quota exceeded for {name}: Requested {wanted}, but already used {used} of {limit} "
            f"{name}"
        )


class NoHostError(InvalidError):
    """No host has room for a server, or may have it."""
