"""Sends changes of the roster to other machines of the cluster, for their storage workers.

A machine asks for the changes since its last known revision. Request and answer are encrypted with
the cluster's secret, so nobody else can send, read or replay them.
"""

from __future__ import annotations

import msgpack

from atoll.sealer import Sealer, UnsealError
from identity.errors import UnknownCallerError
from identity.roster.file import RosterFile
from identity.service.publisher import find_stale
from identity.service.transaction import Transaction

QUESTION_LIFETIME_S = 60
"""How long a request is valid. The clocks of a cluster differ by less than that."""
_QUESTION, _ANSWER = b"what changed", b"this changed"


def make_question(sealer: Sealer, roster: RosterFile, now_s: float) -> bytes:
    """Return the encrypted request for the changes that a roster does not have yet."""
    return sealer.seal(msgpack.packb((int(now_s), roster.revision())), _QUESTION)


def answer(tx: Transaction, question: bytes) -> bytes:
    """Return the answer to a question.

    Raises:
        UnknownCallerError: the question is not from a machine of the cluster, or is too old.
    """
    try:
        asked_s, revision = msgpack.unpackb(tx.sealer.open(question, _QUESTION))
    except UnsealError as error:
        raise UnknownCallerError(
            "the request was not encrypted with this cluster's secret"
        ) from error
    if abs(tx.now_s - asked_s) > QUESTION_LIFETIME_S:
        raise UnknownCallerError("the request has expired, or the clocks differ")
    return tx.sealer.seal(msgpack.packb(find_stale(tx, revision)), _ANSWER + question)


def take_answer(sealer: Sealer, roster: RosterFile, question: bytes, sealed: bytes) -> int:
    """Update a roster with the answer to a question; return how many entries changed.

    Raises:
        UnsealError: it is not the answer to this question.
        RosterError: the roster cannot be written.
    """
    entries, revision, is_all = msgpack.unpackb(sealer.open(sealed, _ANSWER + question))
    if entries or is_all:
        roster.update(entries, revision, is_all=is_all)
    return len(entries)
