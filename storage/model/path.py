"""Names of accounts, containers and objects, and the keyed hash that assigns their devices."""

from __future__ import annotations

from functools import lru_cache
from typing import Final

from blake3 import blake3

NAME_HASH_SIZE_BYTES: Final = 16
COLLECTION_ID_SIZE_BYTES: Final = 12
ACCOUNT_NAME_BYTES_MAX: Final = 256
CONTAINER_NAME_BYTES_MAX: Final = 256
OBJECT_NAME_BYTES_MAX: Final = 1024
COLLECTIONS_KNOWN_MAX: Final = 8192
RESERVED_PREFIX: Final = "\0"
"""The prefix of the names of the system's own accounts and containers."""


class PathHasher:
    """Hashes paths with the cluster's secret, so that nobody can choose names for one partition.

    Args:
        salt: 32 secret bytes that all nodes of the cluster share.
    """

    def __init__(self, salt: bytes) -> None:
        self._salt = salt
        self._of_collection = lru_cache(maxsize=COLLECTIONS_KNOWN_MAX)(self._hash)

    def __call__(self, *names: str) -> bytes:
        """Return the 16-byte hash of an account, container or object.

        Args:
            names: account; account and container; or account, container and object. The first two
                never contain a slash, so different paths never give the same input.
        """
        return self._hash(*names) if len(names) > 2 else self._of_collection(*names)

    def _hash(self, *names: str) -> bytes:
        return blake3("/".join(names).encode("utf-8"), key=self._salt).digest(NAME_HASH_SIZE_BYTES)


def collection_id(name_hash: bytes, generation: int) -> bytes:
    """Return the 12-byte id that prefixes the row keys of one generation of a container or account.

    Processes that create the same name at the same time get the same id. An account may instead
    keep the id of its previous generation; see `storage.model.account.AccountRecord`.

    Args:
        name_hash: the hash of the container or account.
        generation: 1 at first, one more after each deletion.
    """
    return blake3(name_hash + generation.to_bytes(8)).digest(COLLECTION_ID_SIZE_BYTES)
