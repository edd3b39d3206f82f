"""The encoded content of a token. It contains only ids; everything else is looked up.

The format is a msgpack list that begins with its version. Ids of 32 hexadecimal digits, which most
are, take 16 bytes. Other ids stay text.
"""

from __future__ import annotations

import re
from typing import NamedTuple

import msgpack

CLAIM_VERSION = 1
METHODS = (
    "password",
    "token",
    "application_credential",
    "totp",
    "ec2credential",
    "oauth1",
    "external",
    "mapped",
)
"""The login methods.

A token contains their positions in this list, so the order must not change.
"""

PRIMARY_METHODS = frozenset(("password", "token", "totp", "external", "mapped"))
"""The methods by which users log in themselves. With any other method, the rights are delegated."""

_HEX_ID = re.compile(r"[0-9a-f]{32}")


class Claim(NamedTuple):
    """The content of a token.

    Attributes:
        user_id: the token's user.
        methods: the methods of `METHODS` by which the user logged in.
        target: the scope, in the format of `identity.rbac.roles`; empty for none.
        issued_s: when it was issued, in seconds since 1970.
        expires_s: when it expires, in seconds since 1970.
        audit_ids: its own audit id, and that of the first token of its chain, if that is another
            one.
        trust_id: the trust that gives its rights, if any.
        application_credential_id: the application credential that it was issued for, if any.
        access_token_id: the access token of OAuth 1, if any.
    """

    user_id: str
    methods: tuple[str, ...]
    target: str
    issued_s: int
    expires_s: int
    audit_ids: tuple[str, ...]
    trust_id: str = ""
    application_credential_id: str = ""
    access_token_id: str = ""

    @property
    def delegation_id(self) -> str:
        """The trust, application credential or access token that limits its rights, if any."""
        return self.trust_id or self.application_credential_id or self.access_token_id

    @property
    def is_delegated(self) -> bool:
        """Whether its rights are delegated. Such rights must not be delegated further."""
        return bool(self.delegation_id) or not PRIMARY_METHODS.issuperset(self.methods)


def pack_claim(claim: Claim) -> bytes:
    """Return a claim as bytes."""
    body: bytes = msgpack.packb(
        (
            CLAIM_VERSION,
            _pack_id(claim.user_id),
            sum(1 << METHODS.index(method) for method in claim.methods),
            claim.target[:1],
            _pack_id(claim.target[1:]),
            claim.issued_s,
            claim.expires_s,
            claim.audit_ids,
            *map(_pack_id, claim[6:]),
        )
    )
    return body


def unpack_claim(data: bytes) -> Claim | None:
    """Decode a claim; return None if a later version encoded it."""
    version, user, methods, kind, scope, issued_s, expires_s, audit_ids, *rest = msgpack.unpackb(
        data, use_list=False
    )
    if version != CLAIM_VERSION:
        return None
    return Claim(
        _unpack_id(user),
        _METHODS_OF[methods],
        kind + _unpack_id(scope),
        issued_s,
        expires_s,
        audit_ids,
        *map(_unpack_id, rest),
    )


_METHODS_OF = tuple(
    tuple(method for place, method in enumerate(METHODS) if number >> place & 1)
    for number in range(1 << len(METHODS))
)


def _pack_id(text: str) -> bytes | str:
    return bytes.fromhex(text) if _HEX_ID.fullmatch(text) else text


def _unpack_id(packed: bytes | str) -> str:
    return packed.hex() if isinstance(packed, bytes) else packed
