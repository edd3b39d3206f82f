"""Decides which nodes may communicate, sans-IO: how both sides describe and prove themselves.

Each side sends a `Hello` with a new nonce, and compares what must be equal on both sides. Then each
side proves that it has the cluster's key, with a keyed BLAKE3 over its role and the exact bytes of
both hellos. The key itself, and the salt that places names, never leave a node.
"""

from __future__ import annotations

import hmac
from collections.abc import Mapping
from typing import Any, NamedTuple

import msgpack
from blake3 import blake3

from atoll import __version__
from atoll.features import Announcement, find_obstacle, infer_announcement
from storage.model.features import FEATURES, NAMES, named
from storage.rpc.errors import ProtocolError

VERSIONS = (3, 2)
"""The protocol versions that this program supports, the preferred one first.

Both have the same messages. A node of 0.3.0 that stores shards accepts only 3.
"""
NONCE_SIZE_BYTES = 32
PROOF_SIZE_BYTES = 32
CALLER = b"caller"
SERVER = b"server"
_MAGIC = "atoll-rpc"
_KEY_CONTEXT = "atoll 2026-01 rpc handshake key"
_SALT_CONTEXT = "atoll 2026-01 rpc hash salt fingerprint"


class Hello(NamedTuple):
    """How a side describes itself.

    Attributes:
        salt_fingerprint: the fingerprint of the salt that places names; see `salt_fingerprint`.
        rings: lineage and version of each ring that it has, by name.
        versions: the protocol versions that it supports, the preferred one first.
        nonce: new for each connection.
        features: the names of those that it supports; see `storage.model.features`.
        required: the names of the active cluster features, which the other side must support.
        number: that of its node; meaningful only with an address.
        address: that of its node; empty if it has not joined yet, or runs 0.4.0 or older.
        epoch: that of its rings; None if it has none, is moving, or runs 0.4.0 or older.
    """

    cluster_id: str
    node_id: str
    salt_fingerprint: bytes
    rings: Mapping[str, tuple[str, int]]
    versions: tuple[int, ...] = VERSIONS
    nonce: bytes = b""
    features: frozenset[str] = NAMES
    release: str = __version__
    required: frozenset[str] = frozenset()
    number: int = 0
    address: str = ""
    epoch: int | None = None


def announced_in(hello: Hello) -> Announcement:
    """Return the release and the features of a side."""
    return Announcement(hello.release, hello.features)


def salt_fingerprint(hash_salt: bytes) -> bytes:
    """Return a value that identifies a salt without revealing it."""
    return blake3(hash_salt, derive_key_context=_SALT_CONTEXT).digest(16)


def handshake_key(cluster_key: bytes) -> bytes:
    """Return the key for proofs."""
    return blake3(cluster_key, derive_key_context=_KEY_CONTEXT).digest()


def pack_hello(hello: Hello) -> bytes:
    """Return a hello in its wire format."""
    appended = sorted(hello.features), hello.release, sorted(hello.required)
    node = hello.number, hello.address, hello.epoch
    packed: bytes = msgpack.packb(
        (_MAGIC, hello.versions, *hello[:3], dict(hello.rings), hello.nonce, *appended, *node)
    )
    return packed


def unpack_hello(data: bytes) -> Hello:
    """Return a hello from its wire format; fields that a later version appends are ignored.

    Raises:
        ProtocolError: the data is no hello.
    """
    try:
        fields = msgpack.unpackb(data, use_list=False)
        magic, versions, cluster_id, node_id, fingerprint, rings, nonce = fields[:7]
        sound = (
            magic == _MAGIC
            and all(isinstance(version, int) for version in versions)
            and isinstance(cluster_id, str)
            and isinstance(node_id, str)
            and isinstance(fingerprint, bytes)
            and isinstance(nonce, bytes)
            and len(nonce) == NONCE_SIZE_BYTES
        )
        known = {str(name): (str(one), int(version)) for name, (one, version) in rings.items()}
        if len(fields) > 9:
            side = Announcement(str(fields[8]), frozenset(map(str, fields[7])))
        else:
            side = infer_announcement(FEATURES, is_misnumbered=len(fields) > 7)
        required = frozenset(map(str, fields[9] if len(fields) > 9 else ()))
        number, address = (int(fields[10]), str(fields[11])) if len(fields) > 11 else (0, "")
        epoch = int(fields[12]) if len(fields) > 12 and fields[12] is not None else None
    except (TypeError, ValueError, AttributeError, OverflowError) as error:
        raise ProtocolError("no hello") from error
    if not sound:
        raise ProtocolError("no hello")
    hello = Hello(cluster_id, node_id, fingerprint, known, tuple(versions), nonce)
    return hello._replace(
        features=frozenset(side.features),
        release=side.release,
        required=required,
        number=number,
        address=address,
        epoch=epoch,
    )


def find_difference(ours: Hello, theirs: Hello, node_id: str | None = None) -> str:
    """Return why the two sides cannot communicate, in words for both; empty if they can.

    Different versions of rings are no reason, because new rings may be on their way at any time.

    Args:
        ours: the hello of this side.
        theirs: the hello of the other side.
        node_id: the id that the other side must have, if any.
    """
    if not set(ours.versions) & set(theirs.versions):
        spoken, known = _listed(theirs.versions), _listed(ours.versions)
        return f"protocol version is {spoken}, it should be {known}"
    if theirs.cluster_id != ours.cluster_id:
        return f"cluster id is {theirs.cluster_id}, it should be {ours.cluster_id}"
    if theirs.salt_fingerprint != ours.salt_fingerprint:
        return (
            f"the hash salt's fingerprint is {theirs.salt_fingerprint.hex()}, "
            f"it should be {ours.salt_fingerprint.hex()}"
        )
    if node_id is not None and theirs.node_id != node_id:
        return f"node id is {theirs.node_id}, it should be {node_id}"
    for name in sorted(set(ours.rings) & set(theirs.rings)):
        lineage, wanted = theirs.rings[name][0], ours.rings[name][0]
        if lineage != wanted:
            return f"the lineage of ring {name} is {lineage}, it should be {wanted}"
    return find_obstacle(named(ours.required), {"": announced_in(theirs)})


def prove(key: bytes, role: bytes, caller_hello: bytes, server_hello: bytes) -> bytes:
    """Return the proof of one side.

    Args:
        key: see `handshake_key`.
        role: `CALLER` or `SERVER`.
        caller_hello: in its packed form.
        server_hello: in its packed form.
    """
    proof = blake3(key=key)
    for part in (role, caller_hello, server_hello):
        proof.update(len(part).to_bytes(4) + part)
    return proof.digest(PROOF_SIZE_BYTES)


def is_proven(proof: Any, wanted: bytes) -> bool:
    """Compare a proof in constant time."""
    return isinstance(proof, bytes) and hmac.compare_digest(proof, wanted)


def _listed(versions: tuple[int, ...]) -> str:
    return " or ".join(str(version) for version in versions) or "none"
