"""The master keys: the cluster's own, and those in the key file.

The key file is TOML. A key has numbered versions. The highest one encrypts, and all of them
decrypt. So adding a version rotates a key, and old objects stay readable:

    [keys."backups"]
    enabled = true
    [keys."backups".versions]
    1 = "32 bytes in Base64"
    2 = "32 bytes in Base64"

`aws/s3` is the default key. If the file does not contain it, it is derived from the cluster's
secrets, like the key of SSE-S3. Each secret gives one version of both keys, so adding a secret to
the cluster rotates both.
"""

from __future__ import annotations

import tomllib
from base64 import b64decode
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from blake3 import blake3

from atoll.crypto.master_secrets import MasterSecrets
from atoll.errors import OperatorError
from atoll.text_files import parse_toml
from atoll.world import FileTooLargeError, World, read_file
from storage.model.errors import SealedError, UnavailableError
from storage.model.object import SEAL, ObjectRecord
from storage.proxy.engine import Payload
from storage.s3.encryption.payload import DecryptedPayload
from storage.s3.encryption.seal import Mode, ObjectAddress, Seal, address_of, seal_of
from storage.s3.encryption.segments import KEY_SIZE_BYTES, SegmentCipher
from storage.s3.errors import S3Error

DEFAULT_KMS_KEY = "aws/s3"
CLUSTER_KEY = "(cluster)"
KEY_FILE_SIZE_BYTES_MAX = 16 * 2**20
_FIRST_VERSION = 1
"""The first version of the cluster's key.

Seals without a version use it, because they are older than the second version.
"""
_CLUSTER_CONTEXT = "atoll 2026 SSE-S3 master key"
_DEFAULT_CONTEXT = "atoll 2026 SSE-KMS default master key"
_FINGERPRINT_CONTEXT = "atoll 2026 fingerprint of a master key"


class KeyFileError(OperatorError):
    """The key file cannot be used. Whoever wrote it is at fault."""

    def __init__(self, path: Path, reason: str) -> None:
        self.path = path
        super().__init__(f"{path}: {reason}")


class MasterKey(NamedTuple):
    """A master key.

    Attributes:
        versions: version number → secret.
        is_enabled: whether it may be used.
    """

    versions: Mapping[int, bytes]
    is_enabled: bool = True

    def __repr__(self) -> str:
        return f"<master key, versions {sorted(self.versions)}>"


class _FixedSecrets(NamedTuple):
    secrets: Sequence[bytes]

    def current(self) -> int:
        return len(self.secrets)

    def get(self, version: int) -> bytes:
        return self.secrets[version - 1] if 0 < version <= len(self.secrets) else b""


class Keyring:
    """The master keys of the cluster.

    Args:
        secrets: a node's secrets, or fixed ones in the order in which they were added.
        kms: id → key, from the key file.
        encrypts_all: whether new objects are encrypted although nobody requests it.
    """

    def __init__(
        self,
        secrets: Sequence[bytes] | MasterSecrets,
        kms: Mapping[str, MasterKey] | None = None,
        *,
        encrypts_all: bool = False,
    ) -> None:
        self._secrets = secrets if isinstance(secrets, MasterSecrets) else _FixedSecrets(secrets)
        self._kms = kms or {}
        self.encrypts_all = encrypts_all

    def newest_version(self, mode: Mode, kms_key: str) -> int:
        """Return the version of a key that encrypts new data; 0 for a customer's key.

        Raises:
            S3Error: KMS.NotFoundException or KMS.DisabledException.
        """
        if mode is Mode.CUSTOMER:
            return 0
        if not self._is_derived(mode, kms_key):
            return max(self._find(kms_key).versions)
        try:
            return self._secrets.current()
        except OperatorError as error:
            raise _unavailable(error) from error

    def master(self, seal: Seal) -> bytes:
        """Return the master key with which an object's data key is encrypted.

        Raises:
            S3Error: KMS.NotFoundException or KMS.DisabledException.
            SealedError: only the customer has the key.
            UnavailableError: OpenBao or Vault has not unwrapped it.
        """
        if seal.mode is Mode.CUSTOMER:
            raise SealedError("the object is encrypted with a key of the customer's")
        version = seal.key_version or _FIRST_VERSION
        if not self._is_derived(seal.mode, seal.kms_key):
            key = self._find(seal.kms_key).versions.get(version)
        else:
            context = _CLUSTER_CONTEXT if seal.mode is Mode.CLUSTER else _DEFAULT_CONTEXT
            try:
                secret = self._secrets.get(version)
            except OperatorError as error:
                raise _unavailable(error) from error
            key = secret and blake3(secret, derive_key_context=context).digest()
        if not key:
            raise S3Error("KMS.NotFoundException")
        return key

    def check(self, seal: Seal) -> None:
        """Raise as `master` if an object's key cannot be used.

        The version in a multipart object's seal wraps nothing, and may have been retired.
        """
        self.master(seal if seal.wrapped_key else self._renewed(seal))

    def wrap(self, seal: Seal, place: ObjectAddress, data_key: bytes) -> Seal:
        """Return a seal with a data key under the newest version; raises as `master`."""
        seal = self._renewed(seal)
        master = self.master(seal)
        seal = seal._replace(fingerprint=_fingerprint(self.name_of(seal), seal.key_version, master))
        return seal.wrap(master, place, data_key)

    def rewrap(self, record: ObjectRecord) -> str | None:
        """Return an object's seal under the newest version, or None if it needs no other.

        Raises:
            SealedError: a version is missing, or the key is disabled.
            PayloadLostError: the data key cannot be decrypted.
        """
        seal = seal_of(record.system)
        if seal is None or seal.mode is Mode.CUSTOMER or not seal.wrapped_key:
            return None
        try:
            if (seal.key_version or _FIRST_VERSION) >= self._renewed(seal).key_version:
                return None
            place = address_of(record)
            return self.wrap(seal, place, seal.unwrap(self.master(seal), place)).to_system()[SEAL]
        except S3Error as error:
            raise SealedError(f"the key {self.name_of(seal)} is missing or disabled") from error

    def fingerprints(self, name: str, version: int) -> set[str]:
        """Return those that seals under a version can have; raises OperatorError.

        Args:
            name: a result of `name_of`.
        """
        if name != CLUSTER_KEY:
            master = self._kms[name].versions.get(version) if name in self._kms else None
            return {_fingerprint(name, version, master)} if master else set()
        secret = self._secrets.get(version)
        return {
            _fingerprint(name, version, blake3(secret, derive_key_context=context).digest())
            for context in (_CLUSTER_CONTEXT, _DEFAULT_CONTEXT)
            if secret
        }

    def name_of(self, seal: Seal) -> str:
        """Return the id of a seal's key in the key file, or `CLUSTER_KEY`."""
        return CLUSTER_KEY if self._is_derived(seal.mode, seal.kms_key) else bare_id(seal.kms_key)

    def newest_of(self, name: str) -> int:
        """Return the newest version for a result of `name_of`, even if disabled; 0 if unknown."""
        if name == CLUSTER_KEY:
            return self.newest_version(Mode.CLUSTER, "")
        return max(self._kms[name].versions) if name in self._kms else 0

    def _renewed(self, seal: Seal) -> Seal:
        return seal._replace(key_version=self.newest_version(seal.mode, seal.kms_key))

    def _is_derived(self, mode: Mode, kms_key: str) -> bool:
        return mode is Mode.CLUSTER or (
            bare_id(kms_key) == DEFAULT_KMS_KEY and DEFAULT_KMS_KEY not in self._kms
        )

    def unseal(self, record: ObjectRecord) -> Callable[[Payload], Payload]:
        """Return the function that decrypts an object; see `storage.proxy.engine.Unseal`.

        Raises:
            SealedError: only the customer has the key, or it does not exist any more.
            PayloadLostError: the data key cannot be decrypted.
        """
        seal = seal_of(record.system)
        if seal is None:
            raise SealedError(f"{record.name}: how it is encrypted is not known")
        try:
            master = self.master(seal)
        except S3Error as error:
            raise SealedError(f"{record.name}: its master key cannot be used") from error
        return decrypting(record, seal, master)

    def _find(self, kms_key: str) -> MasterKey:
        found = self._kms.get(bare_id(kms_key))
        if found is None:
            raise S3Error("KMS.NotFoundException")
        if not found.is_enabled:
            raise S3Error("KMS.DisabledException")
        return found


def decrypting(record: ObjectRecord, seal: Seal, master: bytes) -> Callable[[Payload], Payload]:
    """Return the function that decrypts an object, given its master key.

    Raises:
        PayloadLostError: the data key cannot be decrypted.
    """
    cipher = SegmentCipher(seal.unwrap(master, address_of(record)), seal.object_id)
    return lambda stored: DecryptedPayload(stored, record.size_bytes, cipher)


def bare_id(kms_key: str) -> str:
    """Return the id of a key that may be given as an ARN or an alias."""
    name = kms_key.rpartition(":")[2] if kms_key.startswith("arn:") else kms_key
    return name.removeprefix("key/").removeprefix("alias/")


def _fingerprint(name: str, version: int, master: bytes) -> str:
    data = f"{name} {version} ".encode() + master  # keys and versions may share a secret
    return blake3(data, derive_key_context=_FINGERPRINT_CONTEXT).hexdigest(6)


def _unavailable(error: OperatorError) -> UnavailableError:
    return UnavailableError(f"the master key is unavailable: {error}")


def open_keyring(secrets: Sequence[str], path: Path | None, world: World) -> Keyring:
    """Return the keys of fixed secrets in hex, and of a key file; raises as `read_key_file`.

    They do not follow a rotation, so a node's processes use `node_keys.node_keyring`.
    """
    kms = None if path is None else read_key_file(path, world)
    return Keyring([bytes.fromhex(secret) for secret in secrets], kms)


def read_key_file(path: Path, world: World) -> dict[str, MasterKey]:
    """Return the master keys in a file by id.

    Raises:
        KeyFileError: the file is missing or cannot be used.
        DiskError: it cannot be read.
    """
    try:
        data = read_file(world.disk, path, KEY_FILE_SIZE_BYTES_MAX)
    except FileNotFoundError as error:
        raise KeyFileError(path, "there is no such file") from error
    except FileTooLargeError as error:
        raise KeyFileError(path, str(error)) from error
    try:
        return parse_keys(parse_toml(data))
    except tomllib.TOMLDecodeError:
        raise KeyFileError(path, "is no TOML") from None  # the original message might contain a key
    except ValueError as error:
        raise KeyFileError(path, str(error)) from None


def parse_keys(tables: Mapping[str, Any]) -> dict[str, MasterKey]:
    """Return master keys by id.

    Args:
        tables: the parsed TOML.

    Raises:
        ValueError: a key is unusable. The message contains its id, but nothing of its secret.
    """
    keys = tables.get("keys")
    if tables.keys() != {"keys"} or not isinstance(keys, Mapping):
        raise ValueError('there must be [keys."…"], and nothing else')
    return {name: _parse_key(name, table) for name, table in keys.items()}


def _parse_key(name: str, table: Any) -> MasterKey:
    if not isinstance(table, Mapping) or table.keys() - {"enabled", "versions"}:
        raise ValueError(f"key {name!r} must have versions, may have enabled, and nothing else")
    versions, is_enabled = table.get("versions"), table.get("enabled", True)
    if not isinstance(versions, Mapping) or not versions or not isinstance(is_enabled, bool):
        raise ValueError(f"key {name!r} must have versions, and enabled must be true or false")
    return MasterKey(dict(_parse_version(name, *one) for one in versions.items()), is_enabled)


def _parse_version(name: str, number: str, text: Any) -> tuple[int, bytes]:
    if not (number.isascii() and number.isdigit() and int(number) > 0):
        raise ValueError(f"key {name!r}: versions are numbers from 1")
    try:
        secret = b64decode(text, validate=True) if isinstance(text, str) else b""
    except ValueError:
        secret = b""
    if len(secret) != KEY_SIZE_BYTES:
        raise ValueError(f"key {name!r}, version {number}: must be {KEY_SIZE_BYTES} bytes, Base64")
    return int(number), secret
