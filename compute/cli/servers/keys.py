"""Finds the user's SSH key on this machine, and the key pair that belongs to it."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from typing import Final

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
    load_pem_private_key,
    load_ssh_private_key,
)

from atoll.client.launch import Resource
from atoll.errors import OperatorError
from atoll.world import Disk
from compute.cli.servers.inputs import Notify
from compute.defaults.names import ssh_key
from compute.service.public_keys import read_public_keys

GENERATED: Final = "atoll_ed25519"
LAUNCH_PAIR: Final = re.compile(r"atoll-launch-[0-9a-f]{12}")
"""The names of the key pairs that launches create, and may share; see `Key.pair_name`."""
_NAMES: Final = (GENERATED, "id_ed25519", "id_ecdsa", "id_rsa")
_FILE_SIZE_BYTES_MAX: Final = 2**16


@dataclass(frozen=True, slots=True)
class Key:
    """An SSH key.

    Attributes:
        path: its private file, or its public one if an agent holds the private key.
        public: its type and base64 data, without a comment.
    """

    path: Path
    public: str

    @property
    def pair_name(self) -> str:
        """The name of the key pair that a launch creates for this key."""
        return f"atoll-launch-{sha256(self.public.encode()).hexdigest()[:12]}"

    def pair_in(self, pairs: Iterable[Resource]) -> Resource | None:
        """Return the key pair that contains this key, if any."""
        blob = self.public.split()[1]
        return next((pair for pair in pairs if blob in pair["public_key"].split()), None)


def read_key(path: Path) -> Key:
    """Read a key, given its private or its public file; raises `OperatorError` or `OSError`."""
    sibling = path.with_name(f"{path.name}.pub")
    with (sibling if sibling.is_file() else path).open("rb") as file:
        data = file.read(_FILE_SIZE_BYTES_MAX)
    try:
        public, *others = [_public_of(data)] if b"PRIVATE KEY" in data else read_public_keys(data)
    except ValueError as error:
        raise OperatorError(f"{file.name}: {error}") from error
    if others:
        raise OperatorError(f"{file.name}: it must contain exactly one key")
    if path.suffix == ".pub" and path.with_suffix("").is_file():
        path = path.with_suffix("")
    return Key(path.absolute(), " ".join(public.split()[:2]))


def _public_of(private: bytes) -> str:
    load = load_ssh_private_key if b"OPENSSH PRIVATE" in private else load_pem_private_key
    try:
        key = load(private, None).public_key()
        return key.public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).decode()
    except (TypeError, ValueError, UnsupportedAlgorithm) as error:
        raise ValueError("the private key is encrypted or damaged; give its .pub file") from error


def local_keys(data: Path, *others: Path) -> Iterator[Key]:
    """Yield the readable keys: that of the cloud in a data folder, those in ~/.ssh, and others."""
    for path in (ssh_key(data), *(Path.home() / ".ssh" / name for name in _NAMES), *others):
        with suppress(OSError, OperatorError):
            if path.is_file():
                yield read_key(path)


def default_key(disk: Disk, data: Path, pairs: list[Resource], notify: Notify) -> Key:
    """Return a key that already is a key pair, or else one of the user's own, or else a new one."""
    keys = list(local_keys(data))
    own = [key for key in keys if key.path != ssh_key(data).absolute()]
    if usable := [key for key in keys if key.pair_in(pairs)] or own:
        return usable[0]
    path = Path.home() / ".ssh" / GENERATED
    if path.exists():
        return read_key(path)  # says why it is unusable
    path.parent.mkdir(0o700, exist_ok=True)
    private = Ed25519PrivateKey.generate()
    disk.replace(path, private.private_bytes(Encoding.PEM, PrivateFormat.OpenSSH, NoEncryption()))
    notify(f"Created the SSH key {path}.")
    return read_key(path)
