"""The encryption of a backup's objects: AES-256-GCM, with keyed hashes as their names."""

from __future__ import annotations

from functools import cached_property
from typing import Final

from blake3 import blake3

from atoll.crypto.sealer import Sealer, UnsealError
from atoll.errors import OperatorError
from atoll.world import Random
from storage.volume.errors import DamagedError, MissingKeyError
from storage.volume.keys import DataKeys

PURPOSE: Final = "volume backup"


class BackupKey:
    """The key that a volume's backups share. It is unwrapped on first use, so listings need none.

    Methods raise OperatorError if the master key is missing.
    """

    def __init__(self, wrapped: str, backup: str, keys: DataKeys, random: Random) -> None:
        self.wrapped = wrapped
        self._backup = backup
        self._keys = keys
        self._random = random

    @classmethod
    def following(
        cls, parent: BackupKey | None, backup: str, keys: DataKeys, random: Random
    ) -> BackupKey:
        """Return a new backup's key: its parent's or a new one, under the newest master key."""
        secret = parent.unwrap() if parent else random.randbytes(32)
        try:
            key = cls(keys.wrap(secret, PURPOSE), backup, keys, random)
        except MissingKeyError as error:
            raise OperatorError(str(error)) from error
        key._secret = secret
        return key

    def rewrapped(self) -> str:
        """Return the key under the newest master key, which may change during a backup."""
        return self.following(self, self._backup, self._keys, self._random).wrapped

    def unwrap(self) -> bytes:
        """Return the secret."""
        return self._secret

    @cached_property
    def _secret(self) -> bytes:
        try:
            return self._keys.unwrap(self.wrapped, PURPOSE, f"the backup {self._backup!r}")
        except (MissingKeyError, DamagedError) as error:
            raise OperatorError(str(error)) from error

    @cached_property
    def _sealer(self) -> Sealer:
        return Sealer(self.unwrap(), "atoll 2026 volume backup objects", self._random)

    @cached_property
    def _hash_key(self) -> bytes:
        return blake3(self.unwrap(), derive_key_context="atoll 2026 volume backup names").digest()

    def encrypt(self, name: str, data: bytes) -> bytes:
        """Return what is stored as an object."""
        return self._sealer.seal(data, name.encode())

    def decrypt(self, name: str, stored: bytes) -> bytes:
        """Return an object's content; nothing if it is damaged."""
        try:
            return self._sealer.open(stored, name.encode())
        except UnsealError:
            return b""


def content_hash(data: bytes, key: BackupKey | None) -> bytes:
    """Return the hash of a chunk. Without the key, nobody can confirm a guess at its content."""
    return (blake3(data, key=key._hash_key) if key else blake3(data)).digest()
