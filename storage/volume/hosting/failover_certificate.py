"""The certificates of the failover port. Each version of the cluster's secret gives an authority.

QEMU reads its authority only once. So each authority endorses the next, and a running client still
reconnects after a rotation. A client with the new authority refuses whoever has an old secret.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, datetime
from itertools import pairwise
from pathlib import Path
from typing import Final

from cryptography import x509
from cryptography.x509.oid import ExtendedKeyUsageOID

from atoll.crypto.authority import Authority
from atoll.crypto.cluster_secret import Versions
from atoll.crypto.node_certificate import ALWAYS, CLOCK_SKEW, FILE_SIZE_BYTES_MAX, derive_key
from atoll.world import Disk, FileTooLargeError, World, read_file, wall_s
from storage.volume.hosting.tcp import VALIDITY

ENDORSEMENTS_MAX: Final = 10
"""Clients limit the length of a chain."""
_CONTEXT: Final = "atoll 2026 authority of failover attachments"


def authorities_of(cluster_id: str, versions: Versions) -> list[Authority]:
    """Return the recent authorities, the newest first. A new one begins when a rotation ends."""
    recent = (*versions.retired[-ENDORSEMENTS_MAX:], versions.accepted[0])
    name = f"Atoll volumes {cluster_id}"  # if names differ, GnuTLS misses one in mid-chain
    keys = (derive_key(version, _CONTEXT) for version in reversed(recent))
    return [Authority.create(name, key, ALWAYS, path_length=None) for key in keys]


def issue_chain(world: World, authorities: Sequence[Authority], hosts: Sequence[str]) -> bytes:
    """Return a server's certificate, its key, and the endorsements, as one PEM file."""
    now = datetime.fromtimestamp(wall_s(world.clock), UTC)
    validity, usages = (now - CLOCK_SKEW, now + VALIDITY), [ExtendedKeyUsageOID.SERVER_AUTH]
    own = authorities[0].issue("Atoll volumes", validity, usages, hosts)
    return own + b"".join(older.endorse(newer) for newer, older in pairwise(authorities))


def store_authority(disk: Disk, path: Path, authority: Authority) -> str:
    """Write an authority's certificate, unless the file has one for its key; return the text."""
    with suppress(FileNotFoundError, FileTooLargeError, ValueError):
        stored = read_file(disk, path, FILE_SIZE_BYTES_MAX)
        if x509.load_pem_x509_certificate(stored).public_key() == authority.key.public_key():
            return stored.decode()
    disk.replace(path, authority.public_pem)
    return authority.public_pem.decode()
