"""The errors between a front door and the devices. Each says who is at fault.

Each front door has one table that maps them to its protocol's status and code.
"""

from __future__ import annotations


class StoreError(Exception):
    """The base of all errors that the engine raises on purpose."""


class AccountMissingError(StoreError):
    """There is no such account; the caller's mistake."""


class ContainerMissingError(StoreError):
    """There is no such container, or it was deleted meanwhile; the caller's mistake."""


class ObjectMissingError(StoreError):
    """There is no such object; the caller's mistake."""


class VersionMissingError(ObjectMissingError):
    """The object has no such version; the caller's mistake."""


class LockedError(StoreError):
    """Object lock protects the version from the request; the caller's mistake."""


class SealedError(StoreError):
    """The object is encrypted and the store has no key for it; the caller may have to send one."""


class ContainerNotEmptyError(StoreError):
    """A container with objects cannot be deleted; the caller's mistake."""


class PreconditionFailedError(StoreError):
    """The current state does not meet the caller's condition; raised by the condition itself."""


class TagsRefusedError(PreconditionFailedError):
    """The present object fails a condition on its entity tag.

    Attributes:
        header: If-Match or If-None-Match.
        is_missing: whether there is no object.
    """

    def __init__(self, header: str, is_missing: bool = False) -> None:
        self.header = header
        self.is_missing = is_missing
        super().__init__(
            "the object is another one" if header == "If-Match" else "the object exists"
        )


class EtagMismatchError(StoreError):
    """The payload's MD5 is not the one that the caller announced.

    Attributes:
        announced: the ETag that the caller announced.
    """

    def __init__(self, etag: str, announced: str) -> None:
        self.etag = etag
        self.announced = announced
        super().__init__(f"the payload's MD5 is {etag}")


class BodyIncompleteError(StoreError):
    """The caller's body ended before its announced length, or its connection broke."""


class BodyTooLargeError(StoreError):
    """The caller's body is larger than an object may be.

    Attributes:
        size_bytes: how much arrived so far.
        size_bytes_max: the maximum size of an object.
    """

    def __init__(self, size_bytes: int, size_bytes_max: int) -> None:
        self.size_bytes = size_bytes
        self.size_bytes_max = size_bytes_max
        super().__init__(f"over {size_bytes_max} bytes")


class QuotaExceededError(StoreError):
    """The write would exceed a quota; nothing was stored. The caller's mistake.

    Attributes:
        policy: number of the storage policy that the quota is for; None for all.
    """

    def __init__(self, path: str, policy: int | None = None) -> None:
        self.policy = policy
        super().__init__(f"{path}: the write would exceed the quota")


class ReadOnlyError(StoreError):
    """Clients write this account at another site; the caller's mistake."""

    def __init__(self) -> None:
        super().__init__("This site is read-only. Write to the primary site.")


class StoreFullError(StoreError):
    """The devices have no room left."""


class UnavailableError(StoreError):
    """Too few replicas answered. Nothing was changed, or nothing could be read."""


class MovedError(UnavailableError):
    """The name has moved to another storage policy."""


class ContainerMovingError(UnavailableError):
    """The container is moving to another storage policy and cannot be deleted until that is done.

    Otherwise its old records would belong to no container, and a new one of the same name would
    find them.
    """

    def __init__(self, container: str) -> None:
        super().__init__(f"{container}: it is on its way to another storage policy")


class OutcomeUnknownError(StoreError):
    """Too few replicas confirmed a write, so it may have happened. Only a retry can tell."""


class PayloadLostError(StoreError):
    """The record exists, but no replica has its payload undamaged."""


OUTAGES = (UnavailableError, OutcomeUnknownError)
"""Normal while nodes are down, so they are logged without a traceback."""
