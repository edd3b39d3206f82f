"""The name of an object, and where its records are."""

from __future__ import annotations

from typing import NamedTuple

from storage.model.object import object_prefix


class Name(NamedTuple):
    """Where the records of a name are.

    Attributes:
        policy: storage policy.
        hash: the hash of account, container and object.
        voters: the devices that hold its records.
    """

    policy: int
    hash: bytes
    voters: tuple[int, ...]

    @property
    def prefix(self) -> bytes:
        """The prefix of the keys of its records."""
        return object_prefix(self.policy, self.hash)
