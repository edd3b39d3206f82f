"""The tokens with which machines join a cluster.

A token is `PREFIX` and URL-safe base64 of the msgpack of a `Ticket`, followed by 4 bytes of its
BLAKE3 hash. Nothing is stored: any node derives the ticket's key again from the cluster's secret.
So a token is worthless once it has expired, or that secret was replaced.

A *legacy* token, as releases up to 0.3.0 print it, is base64 of the JSON of the secrets themselves.
"""

from __future__ import annotations

import base64
import json
from dataclasses import asdict
from pathlib import Path
from typing import NamedTuple

import msgpack
from blake3 import blake3

from atoll.cluster import Cluster, parse_cluster, require_cluster
from atoll.config.settings import address_error
from atoll.errors import OperatorError
from atoll.feature_record import read_record
from atoll.features import unfinished
from atoll.world import World, wall_s
from storage.model.features import KEY_ROTATION
from storage.placement.node_file import read_node

PREFIX = "atoll1_"
LIFETIME_S = 86_400
ROTATING = "the cluster's keys are being replaced; let atoll cluster rotate-keys end, or repeat it"
_CHECKSUM_BYTES = 4
_CONTEXT = "atoll 2026 join token"


class Ticket(NamedTuple):
    """The right to fetch a cluster's secrets until some time, from the node at `seed`."""

    cluster_id: bytes
    expires_s: int
    key: bytes
    seed: str


class LegacyToken(NamedTuple):
    """A cluster's secrets at the time when the token was printed."""

    cluster: Cluster
    seed: str


def issue_ticket(cluster: Cluster, expires_s: int, seed: str = "") -> Ticket:
    """Return a ticket under the current secret."""
    material = bytes.fromhex(cluster.token_secret) + expires_s.to_bytes(8)
    key = blake3(material, derive_key_context=_CONTEXT).digest()
    return Ticket(bytes.fromhex(cluster.cluster_id), expires_s, key, seed)


def create_token(world: World, data: Path, lifetime_s: int | None = None) -> str:
    """Return a token of the node in a folder; a legacy one while older releases may still join.

    Raises:
        OperatorError: there is no cluster, or it cannot issue such a token now.
    """
    cluster, seed = require_cluster(world.disk, data), read_node(world.disk, data).address
    if cluster.is_rotating:
        raise OperatorError(ROTATING)
    if KEY_ROTATION.name in read_record(world.disk, data).active:
        expires_s = int(wall_s(world.clock)) + (lifetime_s or LIFETIME_S)
        return encode_ticket(issue_ticket(cluster, expires_s, seed))
    if lifetime_s:
        raise unfinished(KEY_ROTATION)
    return legacy_token(cluster, seed)


def encode_ticket(ticket: Ticket) -> str:
    """Return a ticket as one word."""
    body = msgpack.packb(ticket)
    checked = body + blake3(body).digest(_CHECKSUM_BYTES)
    return PREFIX + base64.urlsafe_b64encode(checked).decode().rstrip("=")


def legacy_token(cluster: Cluster, seed: str = "") -> str:
    """Return a token that every release can read."""
    text = json.dumps({**asdict(cluster), "seed": seed}, separators=(",", ":"))
    return base64.urlsafe_b64encode(text.encode()).decode()


def read_token(token: str) -> Ticket | LegacyToken:
    """Return the content of a token, which may be wrapped over lines; raises OperatorError."""
    word = "".join(token.lstrip("\ufeff").split())
    try:
        return _read_ticket(word) if word.startswith(PREFIX) else _read_legacy(word)
    except (ValueError, KeyError, TypeError, RecursionError) as error:
        message = "the token is not valid; copy all of what atoll cluster token shows"
        raise OperatorError(message) from error


def seed_of(token: Ticket | LegacyToken) -> str:
    """Return the address of the node that printed a token; raises OperatorError if it has none."""
    if address_error(token.seed):
        raise OperatorError(
            "the token has no address: it is from an earlier release, or from a cloud that atoll "
            "cluster init did not create; run: atoll node join HOST:PORT --token TOKEN"
        )
    return token.seed


def _read_ticket(word: str) -> Ticket:
    checked = base64.urlsafe_b64decode(word.removeprefix(PREFIX) + "==")
    ticket = Ticket(*msgpack.unpackb(checked[:-_CHECKSUM_BYTES]))
    if list(map(type, ticket)) != [bytes, int, bytes, str] or ticket.expires_s < 0:
        raise ValueError("a field is malformed")
    if encode_ticket(ticket) != word:
        raise ValueError("the checksum is wrong")
    return ticket


def _read_legacy(word: str) -> LegacyToken:
    fields = json.loads(base64.urlsafe_b64decode(word))
    cluster = parse_cluster(fields)
    for value in (cluster.cluster_id, cluster.hash_salt):
        bytes.fromhex(value)
    return LegacyToken(cluster, str(fields.get("seed", "")))
