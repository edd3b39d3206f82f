"""What Cinder says when it does not do what it was asked.

The sentences are the protocol's: clients and people search for them.
"""

from __future__ import annotations

from atoll.failures import InvalidError, NotFoundError, TooLargeError, UnavailableError


class MissingError(NotFoundError):
    """A resource was not found, in Cinder's wording."""

    template = "{kind} {name} could not be found."


class StateError(InvalidError):
    """A volume or snapshot cannot do that in the state that it is in."""

    def __init__(self, kind: str, reason: str) -> None:
        super().__init__(f"Invalid {kind}: {reason}")


class TooManyThingsError(TooLargeError):
    """The project has as many as it may."""

    def __init__(self, quota: str, limit: int) -> None:
        kind = quota.partition("_")[0].removesuffix("s")
        super().__init__(
            f"{kind.title()}LimitExceeded: Maximum number of {kind}s allowed ({limit}) exceeded "
            f"for quota '{quota}'."
        )


class NoSpaceLeftError(TooLargeError):
    """The project's volumes and snapshots are as large as they may be."""

    def __init__(self, quota: str, wanted: int, used: int, limit: int) -> None:
        super().__init__(
            "VolumeSizeExceedsAvailableQuota: Requested volume or snapshot exceeds allowed "
            f"{quota} quota. Requested {wanted}G, quota is {limit}G and {used}G has been "
            "consumed."
        )


class TooLargeVolumeError(TooLargeError):
    """No single volume may be so large."""

    def __init__(self, wanted: int, limit: int) -> None:
        super().__init__(
            f"VolumeSizeExceedsLimit: Requested volume size {wanted}G is larger than maximum "
            f"allowed limit {limit}G."
        )


class NoHostError(UnavailableError):
    """No back end can have a disk."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"No valid backend was found. {reason}")


class NoRoomError(TooLargeError, NoHostError):
    """A disk is larger than the free space. Clients would repeat a request that is answered 503."""


class UnfitTypeError(NoHostError):
    """No back end is what a volume type asks for."""
