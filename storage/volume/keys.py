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

from atoll.crypto.master_secrets import MasterSecrets
from atoll.world import Random, World
from native.volume_cipher import KEY_BYTES, VolumeCipher
from storage.model.errors import PayloadLostError, UnavailableError
from storage.model.master_keys import CONTENT_KEY
from storage.model.object import SEAL
from storage.s3.encryption.keyring import Keyring
from storage.s3.encryption.seal import Mode, ObjectAddress, Seal, seal_of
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

    def __init__(
        self, random: Random, secrets: Callable[[], Sequence[bytes] | MasterSecrets] = tuple
    ) -> None:
        self.is_default = False
        self._random = random
        self._secrets = secrets

    @classmethod
    def of_node(cls, world: World, data: Path) -> DataKeys:
        """Return the keys of the node with a data folder."""
        secrets = MasterSecrets(world, data, reread_s=0)
        return cls(world.random, lambda: secrets)

    def wrap(self, key: bytes, purpose: str) -> str:
        """Return a key, encrypted with the newest master key and bound to its purpose."""
        seal, place = Seal(Mode.CLUSTER, self._random.randbytes(16)), ObjectAddress("", "", purpose)
        try:
            return Keyring(self._secrets()).wrap(seal, place, key).to_system()[SEAL]
        except S3Error as error:
            raise MissingKeyError(f"there is no master key; {_REMEDY}") from error
        except UnavailableError as error:
            raise MissingKeyError(str(error)) from error

    def is_outdated(self, wrapped: str) -> bool:
        """Return whether a key is wrapped by an older master key than the newest."""
        return version_of(wrapped) < Keyring(self._secrets()).newest_version(Mode.CLUSTER, "")

    def is_own(self, wrapped: str, purpose: str) -> bool:
        """Return whether one of the cluster's present keys opens a wrapped key."""
        try:
            return bool(self.unwrap(wrapped, purpose, ""))
        except (DamagedError, MissingKeyError) as error:
            if isinstance(error.__cause__, UnavailableError):
                raise
            return False

    def unwrap(self, wrapped: str, purpose: str, subject: str) -> bytes:
        """Return a key; raises DamagedError if it is malformed. Errors name the subject."""
        if (seal := _parse(wrapped)) is None:
            raise DamagedError(f"the key of {subject} has an unknown format")
        try:
            return seal.unwrap(
                Keyring(self._secrets()).master(seal), ObjectAddress("", "", purpose)
            )
        except UnavailableError as error:
            raise MissingKeyError(f"{subject} is encrypted, and {error}") from error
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

    def renewed(self, register: Register) -> Register:
        """Return a register under the newest master key; the same one if it needs no change."""
        if register.encryption and self.is_outdated(register.encryption.wrapped_key):
            return replace(register, encryption=self.rewrap(register))
        return register

    def cipher(self, register: Register) -> VolumeCipher | None:
        """Return a new cipher for a volume and its snapshots; None if it is plain."""
        if (encryption := register.encryption) is None:
            return None
        key = self.unwrap(encryption.wrapped_key, encryption.purpose, register.name)
        return VolumeCipher(key, encryption.first_segment)


def version_of(wrapped: str) -> int:
    """Return the version of the master key that wraps a key; 0 if it is malformed."""
    seal = _parse(wrapped)
    return seal.key_version or 1 if seal else 0


def metadata_for(wrapped: str) -> dict[str, str]:
    """Return the system metadata of an object whose content has a wrapped key."""
    seal = _parse(wrapped)
    return {CONTENT_KEY: seal.fingerprint} if seal else {}


def _parse(wrapped: str) -> Seal | None:
    try:
        seal = seal_of({SEAL: wrapped})
    except (PayloadLostError, ValueError, KeyError, TypeError, RecursionError):
        return None
    return seal if seal and seal.mode is Mode.CLUSTER and type(seal.key_version) is int else None
