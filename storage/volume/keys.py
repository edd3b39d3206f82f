"""The data keys of encrypted volumes and backups, wrapped by the master key of SSE-S3.

A wrapped key has the format of an object's seal, which names the master key's version. There is one
in each encrypted volume's register (`Encryption.wrapped_key`), and in each encrypted backup's list.
Replacing it with `wrap(unwrap(...))` moves it to the newest version, and touches no data.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

from atoll.cluster import read_cluster
from atoll.errors import RefusedError
from atoll.world import DiskError, Random, World
from native.volume_cipher import KEY_BYTES, VolumeCipher
from storage.model.errors import PayloadLostError
from storage.model.object import SEAL
from storage.s3.encryption.keyring import Keyring
from storage.s3.encryption.seal import Mode, Place, Seal, seal_of
from storage.s3.errors import S3Error
from storage.volume.catalog.register import Encryption, Register
from storage.volume.errors import DamagedError, MissingKeyError

_REMEDY: Final = "restore encryption_secrets in this node's cluster.json"


class DataKeys:
    """Methods raise MissingKeyError.

    Args:
        secrets: returns the cluster's secrets for each use, so a restored one needs no restart.

    Attributes:
        is_default: whether new volumes are encrypted unless their request says otherwise.
    """

    def __init__(self, random: Random, secrets: Callable[[], Sequence[bytes]] = tuple) -> None:
        self.is_default = False
        self._random = random
        self._secrets = secrets

    @classmethod
    def of_node(cls, world: World, data: Path) -> DataKeys:
        """Return the keys of the node with a data folder."""

        def secrets() -> list[bytes]:
            try:
                cluster = read_cluster(world.disk, data)
            except (RefusedError, DiskError, OSError) as error:
                raise MissingKeyError(f"the master key cannot be read: {error}") from error
            return list(map(bytes.fromhex, cluster.encryption_secrets if cluster else ()))

        return cls(world.random, secrets)

    def wrap(self, key: bytes, purpose: str) -> str:
        """Return a key, encrypted with the newest master key and bound to its purpose."""
        if not (secrets := self._secrets()):
            raise MissingKeyError(f"there is no master key; {_REMEDY}")
        keyring = Keyring(secrets)
        version = keyring.newest_version(Mode.CLUSTER, "")
        seal = Seal(Mode.CLUSTER, self._random.randbytes(16), key_version=version)
        return seal.wrap(keyring.master(seal), Place("", "", purpose), key).to_system()[SEAL]

    def unwrap(self, wrapped: str, purpose: str, subject: str) -> bytes:
        """Return a key; raises DamagedError if it is malformed. Errors name the subject."""
        try:
            seal = seal_of({SEAL: wrapped})
        except (PayloadLostError, ValueError, KeyError, TypeError):
            seal = None
        if seal is None or seal.mode is not Mode.CLUSTER:
            raise DamagedError(f"the key of {subject} has an unknown format")
        try:
            return seal.unwrap(Keyring(self._secrets()).master(seal), Place("", "", purpose))
        except (S3Error, PayloadLostError) as error:
            state = "is missing" if isinstance(error, S3Error) else "has changed"
            raise MissingKeyError(
                f"{subject} is encrypted under version {seal.key_version} of the master key, "
                f"which {state}; {_REMEDY}"
            ) from error

    def generate(self, first_segment: int) -> Encryption:
        """Return the encryption of a volume with a new key."""
        new = Encryption(self._random.randbytes(16).hex(), first_segment, "")
        return replace(new, wrapped_key=self.wrap(self._random.randbytes(KEY_BYTES), new.purpose))

    def rewrap(self, register: Register) -> Encryption | None:
        """Return a volume's encryption under the newest master key; None if it is plain."""
        if (old := register.encryption) is None:
            return None
        key = self.unwrap(old.wrapped_key, old.purpose, register.name)
        return replace(old, wrapped_key=self.wrap(key, old.purpose))

    def cipher(self, register: Register) -> VolumeCipher | None:
        """Return a new cipher for a volume and its snapshots; None if it is plain."""
        if (encryption := register.encryption) is None:
            return None
        key = self.unwrap(encryption.wrapped_key, encryption.purpose, register.name)
        return VolumeCipher(key, encryption.first_segment)
