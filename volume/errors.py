"""The volume service's errors.

Their messages repeat Cinder's, because clients match them and users search for them.
"""

from __future__ import annotations

from atoll import failures
from atoll.failures import InvalidError, TooLargeError, UnavailableError


class NotFoundError(failures.NotFoundError):
    """A resource was not found, in Cinder's wording."""

    template = "{kind} {name} could not be found."


class StateError(InvalidError):
    """The operation is not allowed in the resource's current status."""

    def __init__(self, kind: str, reason: str) -> None:
        super().__init__(f"Invalid {kind}: {reason}")


class CountQuotaError(TooLargeError):
    """The project has reached its quota of volumes, snapshots, backups or groups."""

    def __init__(self, quota: str, limit: int) -> None:
        kind = quota.partition("_")[0].removesuffix("s")
        super().__init__(
            f"{kind.title()}LimitExceeded: Maximum number of {kind}s allowed ({limit}) exceeded "
            f"for quota '{quota}'."
        )


class SizeQuotaError(TooLargeError):
    """The request would exceed the project's quota of gigabytes."""

    def __init__(self, quota: str, requested: int, used: int, limit: int) -> None:
        super().__init__(
            "VolumeSizeExceedsAvailableQuota: Requested volume or snapshot exceeds allowed "
            f"{quota} quota. Requested {requested}G, quota is {limit}G and {used}G has been "
            "consumed."
        )


class TooLargeVolumeError(TooLargeError):
    """The volume would exceed the project's size limit for a single volume."""

    def __init__(self, requested: int, limit: int) -> None:
        super().__init__(
            f"VolumeSizeExceedsLimit: Requested volume size {requested}G is larger than maximum "
            f"allowed limit {limit}G."
        )


class NoHostError(UnavailableError):
    """No back end can take the disk."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"No valid backend was found. {reason}")


class MissingBackendError(InvalidError):
    """A host does not run the back end that a volume is on."""


class NoCapacityError(TooLargeError, NoHostError):
    """The disk exceeds the free capacity. The status is 413, because clients retry after 503."""


class UnmatchedTypeError(NoHostError):
    """No back end matches the volume type's extra specs."""
