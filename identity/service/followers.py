"""Sends changes of the roster to other machines of the cluster, for their storage workers.

A machine asks for the changes since its last known revision. Request and response are encrypted
with the cluster's secret, so nobody else can send, read or replay them.
"""

from __future__ import annotations

import msgpack

from atoll.crypto.sealer import Sealer, UnsealError
from identity.errors import UnknownCallerError
from identity.roster.file import RosterFile
from identity.service.publisher import find_stale
from identity.service.transaction import Transaction

REQUEST_LIFETIME_S = 60
"""How long a request is valid. The clocks of a cluster differ by less than that."""
_REQUEST, _RESPONSE = b"what changed", b"this changed"


def encode_request(sealer: Sealer, roster: RosterFile, now_s: float) -> bytes:
    """Return the encrypted request for the changes that a roster does not have yet."""
    return sealer.seal(msgpack.packb((int(now_s), roster.revision())), _REQUEST)


def respond(tx: Transaction, request: bytes) -> bytes:
    """Return the response to a request.

    Raises:
        UnknownCallerError: the request is not from a machine of the cluster, or is too old.
    """
    try:
        sent_s, revision = msgpack.unpackb(tx.sealer.open_credential(request, _REQUEST))
    except UnsealError as error:
        raise UnknownCallerError(
            "the request was not encrypted with this cluster's secret"
        ) from error
    if abs(tx.now_s - sent_s) > REQUEST_LIFETIME_S:
        raise UnknownCallerError("the request has expired, or the clocks differ")
    return tx.sealer.seal(msgpack.packb(find_stale(tx, revision)), _RESPONSE + request)


def apply_response(sealer: Sealer, roster: RosterFile, request: bytes, sealed: bytes) -> int:
    """Update a roster with the response to a request; return how many entries changed.

    Raises:
        UnsealError: it is not the response to this request.
        RosterError: the roster cannot be written.
    """
    response = sealer.open_credential(sealed, _RESPONSE + request)
    entries, revision, is_all = msgpack.unpackb(response)
    if entries or is_all:
        # On the active node, identity itself may have written something newer meanwhile.
        _, known = msgpack.unpackb(sealer.open(request, _REQUEST))
        roster.update(entries, revision, is_all=is_all, after=known)
    return len(entries)
