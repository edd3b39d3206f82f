"""Key pairs: the public keys with which users log in to their servers."""

from __future__ import annotations

import hashlib
from base64 import b64decode

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey, generate_private_key
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
)
from sqlalchemy import and_, delete, insert, select

from atoll.failures import ConflictError, InvalidError
from atoll.listing import Page
from atoll.sql.paging import read_page
from compute import model
from compute.errors import MissingError
from compute.service import certificates
from compute.service.work import Ref, Work, count

KEYS = model.key_pairs
_RSA_BITS = 2048
_RSA_EXPONENT = 65537


def generate(kind: str = "rsa") -> tuple[str, str]:
    """Return a new private key and its public one; it takes a tenth of a second.

    Args:
        kind: "rsa" or "ed25519".
    """
    key: RSAPrivateKey | Ed25519PrivateKey
    if kind == "ed25519":
        key, form = Ed25519PrivateKey.generate(), PrivateFormat.OpenSSH
    else:
        key = generate_private_key(_RSA_EXPONENT, _RSA_BITS)
        form = PrivateFormat.TraditionalOpenSSL
    private = key.private_bytes(Encoding.PEM, form, NoEncryption())
    public = key.public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH)
    return private.decode(), f"{public.decode()} Generated-by-Atoll"


def fingerprint(public_key: str) -> str:
    """Return the MD5 of a public key, by which Nova's users know it.

    Raises:
        InvalidError: it is none as OpenSSH writes them.
    """
    words = public_key.split(None, 2)
    try:
        kind, blob = words[0].encode(), b64decode(words[1], validate=True)
        size = int.from_bytes(blob[:4], "big")
        if blob[4 : 4 + size] != kind or len(blob) <= 4 + size:
            raise ValueError("the key is of another type than it says")
    except (IndexError, ValueError) as error:
        raise InvalidError("Keypair data is invalid: failed to generate fingerprint") from error
    return hashlib.md5(blob, usedforsecurity=False).digest().hex(":")


def list_keys(work: Work, user_id: str, page: Page) -> list[Ref]:
    """Return the key pairs of a user."""
    statement = select(KEYS).where(KEYS.c.user_id == user_id)
    return [dict(row) for row in read_page(work.connection, statement, KEYS, page).entries]


def get(work: Work, user_id: str, name: str) -> Ref:
    """Return a key pair of a user.

    Raises:
        MissingError: there is none of that name.
    """
    found = work.row(select(KEYS).where(KEYS.c.user_id == user_id, KEYS.c.name == name))
    if found is None:
        raise MissingError(f"Keypair {name} not found for user {user_id}")
    return found


def create(work: Work, user_id: str, name: str, public_key: str, kind: str = "ssh") -> Ref:
    """Keep a public key, or a certificate ("x509").

    Raises:
        ConflictError: the user has one of that name.
        QuotaError: the user has as many as they may.
    """
    mine = select(KEYS.c.id).where(KEYS.c.user_id == user_id)
    if work.row(mine.where(KEYS.c.name == name)):
        raise ConflictError(f"Key pair '{name}' already exists.")
    work.check_quota("key_pairs", 1, count(work, mine))
    public_key = public_key.removeprefix("\N{BYTE ORDER MARK}")
    row = {
        "id": work.new_id(),
        "user_id": user_id,
        "name": name,
        "kind": kind,
        "public_key": public_key,
        "fingerprint": (fingerprint if kind == "ssh" else certificates.fingerprint)(public_key),
        "created_at": work.now(),
    }
    work.connection.execute(insert(KEYS).values(row))
    return row


def ensure(work: Work, user_id: str, name: str, public_key: str) -> None:
    """Keep a public key, unless the user has one of that name."""
    try:
        get(work, user_id, name)
    except MissingError:
        create(work, user_id, name, public_key)


def remove(work: Work, user_id: str, name: str) -> None:
    """Delete a key pair; servers that have it keep it."""
    get(work, user_id, name)
    is_it = and_(KEYS.c.user_id == user_id, KEYS.c.name == name)
    work.connection.execute(delete(KEYS).where(is_it))
