"""The certificates that a cluster issues for TLS between its nodes.

The authority's key is derived from the cluster's secret, which every node has, and which already
proves that a node is a member. So each node issues its own certificate: renewal needs no other
node, and the authority is neither stored nor lost. During a rotation, nodes trust two authorities.
"""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

from blake3 import blake3
from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID

from atoll.cluster import Cluster
from atoll.crypto.authority import CURVE, Authority
from atoll.crypto.cluster_secret import (
    Versions,
)
from atoll.log import get_logger
from atoll.world import DiskFullError, FileTooLargeError, World, read_file, wall_s

LIFETIME: Final = timedelta(days=90)
RENEW_BEFORE: Final = timedelta(days=30)
CLOCK_SKEW: Final = timedelta(days=30)
"""A node whose clock is wrong must still connect, so that `atoll status` can report that."""
FILE_SIZE_BYTES_MAX: Final = 64 * 1024
ALWAYS: Final = (datetime(2000, 1, 1, tzinfo=UTC), datetime(9999, 12, 31, tzinfo=UTC))
_CONTEXT: Final = "atoll 2026 authority of nodes"
_USAGES: Final = (ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH)
_DAMAGE: Final = (
    ValueError,
    TypeError,
    InvalidSignature,
    UnsupportedAlgorithm,
    x509.InvalidVersion,
)

log = get_logger()


def derive_key(version: bytes, context: str) -> ec.EllipticCurvePrivateKey:
    """Return an authority's key for a version of the cluster's secret."""
    secret = blake3(version, derive_key_context=context)
    scalar = 1 + int.from_bytes(secret.digest(31))  # 31 bytes stay below the order of the curve
    return ec.derive_private_key(scalar, CURVE)


def authority_of(cluster: Cluster, version: bytes = b"") -> Authority:
    """Return the authority of a secret, by default the current one. No release may change it."""
    key = derive_key(version or Versions.of(cluster).current, _CONTEXT)
    return Authority.create(f"Atoll cluster {cluster.cluster_id}", key, ALWAYS)


def _trusted(cluster: Cluster) -> list[Authority]:
    """Return the authorities of all accepted secrets, the current one first."""
    current, accepted, _ = Versions.of(cluster)
    return [authority_of(cluster, version) for version in dict.fromkeys((current, *accepted))]


def issue(cluster: Cluster, world: World) -> bytes:
    """Return a new certificate for a node, its key, and the certificates that it trusts."""
    trusted, now = _trusted(cluster), _now(world)
    validity = (now - CLOCK_SKEW, now + LIFETIME)
    own = trusted[0].issue("Atoll node", validity, _USAGES)
    return own + b"".join(authority.public_pem for authority in trusted)


def renew(cluster: Cluster, path: Path, world: World) -> None:
    """Replace the certificate in a file if it is missing, damaged, outdated, or about to expire.

    Raises:
        DiskError: the file cannot be written, and does not hold a valid certificate.
    """
    remaining = _remaining(cluster, path, world)
    if RENEW_BEFORE < remaining <= LIFETIME:  # more is left if the clock was ahead
        return
    try:
        world.disk.replace(path, issue(cluster, world))
    except DiskFullError as error:  # a start must not need free space
        if remaining <= timedelta():
            raise
        log.warning("the node's certificate cannot be renewed yet", reason=str(error))


def _remaining(cluster: Cluster, path: Path, world: World) -> timedelta:
    """Return how long the certificate in a file is still valid; zero if it cannot be used."""
    try:
        data = read_file(world.disk, path, FILE_SIZE_BYTES_MAX)
        certificate, signer, *others = x509.load_pem_x509_certificates(data)
        key = serialization.load_pem_private_key(data, None)
        for one in (certificate, signer):
            one.verify_directly_issued_by(signer)
        trusted = [authority.key.public_key() for authority in _trusted(cluster)]
        is_sound = (
            certificate.public_key() == key.public_key()
            and [one.public_key() for one in (signer, *others)] == trusted
        )
    except (FileNotFoundError, FileTooLargeError, *_DAMAGE):
        return timedelta()
    return certificate.not_valid_after_utc - _now(world) if is_sound else timedelta()


def _now(world: World) -> datetime:
    return datetime.fromtimestamp(wall_s(world.clock), UTC)
