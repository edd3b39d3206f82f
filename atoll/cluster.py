"""What all nodes of a cluster share besides the rings: its identity and its secrets."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from atoll.errors import RefusedError
from atoll.world import Disk, FileTooLargeError, World, read_file

FORMAT_VERSION = 1
FILE_NAME = "cluster.json"
FILE_SIZE_BYTES_MAX = 1024 * 1024
SECRET_SIZE_BYTES = 32
WRAPPED = "vault:"
_EXCLUSIVE = "2 ("
_FIELDS = ("cluster_id", "hash_salt", "token_secret")


@dataclass(frozen=True, slots=True)
class Cluster:
    """A cluster's identity and secrets, stored in a file that only its owner can read.

    Attributes:
        cluster_id: 32 hex digits.
        hash_salt: 32 bytes in hex; part of the hash that decides where each name is stored, so it
            can never change.
        token_secret: 32 bytes in hex; the cluster's secret. Use it through
            `atoll.crypto.cluster_secret`.
        encryption_secrets: the versions of `atoll.crypto.master_secrets`. Each is 32 bytes in hex,
            wrapped by `atoll.crypto.transit`, or empty if it is retired.
        uses_tls: whether nodes speak TLS to each other, unless their settings say otherwise.
        former_secrets: the predecessors of `token_secret`, oldest first; they open stored data.
        staged_secret: its successor, which is accepted already, early in a rotation.
        accepts_former: whether its predecessor is still accepted, late in a rotation.
        pending_secrets: how many of the last `encryption_secrets` do not encrypt yet.
        settings: this node's copy of `atoll.config.cluster_settings`, as JSON.
        revoked_keys: the fingerprints of master keys under which devices accept no new write.
    """

    cluster_id: str
    hash_salt: str
    token_secret: str
    encryption_secrets: tuple[str, ...]
    uses_tls: bool = False
    former_secrets: tuple[str, ...] = ()
    staged_secret: str = ""
    accepts_former: bool = False
    pending_secrets: int = 0
    settings: str = ""
    revoked_keys: tuple[str, ...] = ()

    @property
    def is_rotating(self) -> bool:
        """Whether a rotation of the secret is running, or was interrupted."""
        return bool(self.staged_secret) or self.accepts_former

    @property
    def all_secrets(self) -> tuple[str, ...]:
        """All versions of the secret, oldest first."""
        staged = (self.staged_secret,) if self.staged_secret else ()
        return (*self.former_secrets, self.token_secret, *staged)


def create_cluster(world: World) -> Cluster:
    """Return a cluster with fresh secrets."""
    cluster_id = world.random.randbytes(16).hex()
    salt, tokens, encryption = (world.random.randbytes(SECRET_SIZE_BYTES).hex() for _ in range(3))
    return Cluster(cluster_id, salt, tokens, (encryption,))


def write_cluster(disk: Disk, data: Path, cluster: Cluster) -> None:
    """Store a cluster's identity below the data folder."""
    text = json.dumps({"format_version": FORMAT_VERSION, **asdict(cluster)}, indent=2)
    disk.replace(data / FILE_NAME, text.encode() + b"\n")


def update_cluster(disk: Disk, data: Path, edit: Callable[[Cluster], Cluster]) -> Cluster:
    """Edit the stored cluster atomically, and return the result. Blocks; raises RefusedError."""
    with disk.locked(data):
        before = require_cluster(disk, data)
        if (cluster := edit(before)) != before:
            fields = json.loads(read_file(disk, data / FILE_NAME, FILE_SIZE_BYTES_MAX))
            text = json.dumps(fields | asdict(cluster), indent=2)
            disk.replace(data / FILE_NAME, text.encode() + b"\n")
    return cluster


def exclude_older_releases(disk: Disk, data: Path, reason: str) -> None:
    """Keep the releases that ignore `atoll.feature_record` from starting in a data folder.

    They refuse any other format version of this file and print it, so it carries the reason.
    """
    fields = json.loads(read_file(disk, data / FILE_NAME, FILE_SIZE_BYTES_MAX))
    if fields["format_version"] == FORMAT_VERSION:
        text = json.dumps(fields | {"format_version": f"{_EXCLUSIVE}{reason})"}, indent=2)
        disk.replace(data / FILE_NAME, text.encode() + b"\n")


def excludes_older_releases(disk: Disk, data: Path) -> bool:
    """Return whether `exclude_older_releases` has marked a data folder."""
    try:
        fields = json.loads(read_file(disk, data / FILE_NAME, FILE_SIZE_BYTES_MAX))
        return str(fields["format_version"]).startswith(_EXCLUSIVE)
    except (FileNotFoundError, FileTooLargeError, ValueError, KeyError, TypeError):
        return False  # `read_cluster` reports damage


def read_cluster(disk: Disk, data: Path) -> Cluster | None:
    """Return the cluster of a data folder, or None if there is none yet.

    Raises:
        RefusedError: the file is damaged, or of a version that this program does not know.
    """
    path = data / FILE_NAME
    try:
        text = read_file(disk, path, FILE_SIZE_BYTES_MAX)
    except FileNotFoundError:
        return None
    except FileTooLargeError as error:
        raise RefusedError(f"{path}: damaged: {error}") from error
    try:
        fields = json.loads(text)
        version = fields["format_version"]
        cluster = parse_cluster(fields)
    except (ValueError, KeyError, TypeError) as error:
        raise RefusedError(f"{path}: damaged: {error}") from error
    if version != FORMAT_VERSION and not str(version).startswith(_EXCLUSIVE):
        raise RefusedError(f"{path}: format version {version}, this program knows {FORMAT_VERSION}")
    return cluster


def parse_cluster(fields: Mapping[str, Any]) -> Cluster:
    """Return the cluster that these fields describe.

    Raises:
        ValueError, KeyError, TypeError: they do not describe a cluster.
    """
    cluster_id, hash_salt, token_secret = (str(fields[name]) for name in _FIELDS)
    # Clusters created before this field existed encrypted with the token secret.
    secrets = tuple(map(str, fields.get("encryption_secrets", [token_secret])))
    plain = [secret for secret in secrets if secret and not secret.startswith(WRAPPED)]
    if not any(secrets) or any(len(bytes.fromhex(one)) != SECRET_SIZE_BYTES for one in plain):
        raise ValueError("encryption_secrets must be of 32 bytes each")
    pending, settings = int(fields.get("pending_secrets", 0)), str(fields.get("settings", ""))
    if not 0 <= pending < len(secrets) or not secrets[-1 - pending]:
        raise ValueError("pending_secrets must leave a secret that encrypts")
    if not isinstance(uses_tls := fields.get("uses_tls", False), bool):
        raise TypeError("uses_tls must be true or false")
    former = tuple(map(str, fields.get("former_secrets", ())))
    staged, accepts_former = str(fields.get("staged_secret", "")), fields.get("accepts_former")
    for secret in (*former, token_secret, staged):
        bytes.fromhex(secret)
    if accepts_former and (staged or not former):
        raise ValueError("accepts_former needs former_secrets, and no staged_secret")
    rotation = former, staged, bool(accepts_former)
    revoked = tuple(map(str, fields.get("revoked_keys", ())))
    return Cluster(
        cluster_id,
        hash_salt,
        token_secret,
        secrets,
        uses_tls,
        *rotation,
        pending,
        settings,
        revoked,
    )


def require_cluster(disk: Disk, data: Path) -> Cluster:
    """Return the cluster of a data folder; raises RefusedError if there is none."""
    cluster = read_cluster(disk, data)
    if cluster is None:
        raise RefusedError(f"{data}: there is no cluster")
    return cluster


def secret_of(data: Path, world: World) -> bytes:
    """Return the cluster's first secret, for keys that must never change; raises RefusedError.

    No rotation takes these from a thief, so prefer `atoll.crypto.cluster_secret`.
    """
    return bytes.fromhex(require_cluster(world.disk, data).all_secrets[0])
