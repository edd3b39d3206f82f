"""Checks signed tokens, without I/O (OpenID Connect Core 3.1.3.7, RFC 8725).

Keys come only from the caller. Keys and URLs in a token's header are never used.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Any, Final, TypeAlias

from joserfc import jws
from joserfc.errors import JoseError
from joserfc.jwk import ECKey, OKPKey, RSAKey

from atoll.failures import Failure
from atoll.json_input import parse_json
from atoll.oidc.claims import IdToken, flatten
from atoll.oidc.errors import ExpiredIdTokenError, InvalidIdTokenError

ALGORITHMS: Final = (
    *("RS256", "RS384", "RS512", "PS256", "PS384", "PS512"),
    *("ES256", "ES384", "ES512", "Ed25519"),
)
"""Only public-key algorithms. With HMAC, anybody could sign with a public key as the secret."""
TOKEN_LENGTH_MAX: Final = 20_000
SUBJECT_LENGTH_MAX: Final = 255
KEYS_MAX: Final = 100
RSA_BITS_MIN: Final = 2048
CLOCK_SKEW_S: Final = 60
"""How far a provider's clock may be ahead. Expiry has no such tolerance."""
_TIME_S_MAX: Final = 2**40

PublicKey: TypeAlias = RSAKey | ECKey | OKPKey
_KEY_TYPES: Final[dict[str, type[PublicKey]]] = {"RSA": RSAKey, "EC": ECKey, "OKP": OKPKey}
_MALFORMED: Final = (JoseError, Failure, ValueError, TypeError, KeyError, RecursionError)
_REGISTRY: Final = jws.JWSRegistry(algorithms=ALGORITHMS, strict_check_header=False)
_REGISTRY.max_header_length = TOKEN_LENGTH_MAX  # some providers put certificates there


class SignedToken:
    """A parsed token that is not yet trusted.

    Attributes:
        issuer: its claim "iss", by which the provider is chosen.

    Raises:
        InvalidIdTokenError: it is malformed, or uses an algorithm that is not accepted.
    """

    def __init__(self, text: str) -> None:
        if len(text) > TOKEN_LENGTH_MAX:
            raise InvalidIdTokenError(f"The token has more than {TOKEN_LENGTH_MAX} characters.")
        try:
            self._signed = jws.extract_compact(text.encode("ascii"), registry=_REGISTRY)
            self._header = dict(self._signed.headers())
            self._claims: dict[str, Any] = parse_json(self._signed.payload)
            self.issuer = str(self._claims["iss"])
        except _MALFORMED as error:
            raise InvalidIdTokenError("The token is not a signed JWT with an issuer.") from error
        if self._header.get("alg") not in ALGORITHMS:
            raise InvalidIdTokenError(
                f"The token must be signed with one of {', '.join(ALGORITHMS)}."
            )

    def is_signed_by(self, keys: Iterable[PublicKey]) -> bool:
        """Return whether one of some keys made the signature."""
        key_id = self._header.get("kid")
        for key in keys:
            if key_id is None or key.kid == key_id:
                with suppress(*_MALFORMED):  # such as a key for another algorithm
                    if jws.validate_compact(self._signed, key, registry=_REGISTRY):
                        return True
        return False

    def check_claims(self, now_s: float) -> IdToken:
        """Return the claims. Call it only after the signature was verified.

        Raises:
            InvalidIdTokenError: a required claim is missing, or the token is not valid now.
        """
        subject = self._claims.get("sub")
        if not isinstance(subject, str) or not 0 < len(subject) <= SUBJECT_LENGTH_MAX:
            raise InvalidIdTokenError("The token has no valid claim sub.")
        if not subject.isprintable():
            raise InvalidIdTokenError("The token's claim sub contains control characters.")
        if "events" in self._claims:  # signed with the same keys, for the same audience
            raise InvalidIdTokenError("A logout token is not an identity token.")
        issued_s = self._time_s("iat")
        if self._time_s("exp") <= now_s:
            raise ExpiredIdTokenError("The token has expired.")
        if max(issued_s, self._time_s("nbf", issued_s)) > now_s + CLOCK_SKEW_S:
            raise InvalidIdTokenError("The token is not valid yet.")
        return IdToken(self.issuer, subject, issued_s, flatten(self._claims))

    def _time_s(self, name: str, default: float | None = None) -> float:
        value = self._claims.get(name, default)
        if not isinstance(value, int | float) or not 0 <= value <= _TIME_S_MAX:
            raise InvalidIdTokenError(f"The token has no valid claim {name}.")
        return float(value)


def read_keys(entries: Sequence[Any]) -> list[PublicKey]:
    """Return the usable signing keys of a key set. As RFC 7517 asks, others are skipped."""
    keys = []
    for entry in entries[:KEYS_MAX]:
        with suppress(*_MALFORMED):
            key = _KEY_TYPES[entry["kty"]].import_key(entry)
            is_weak = isinstance(key, RSAKey) and key.public_key.key_size < RSA_BITS_MIN
            if entry.get("use", "sig") == "sig" and not is_weak:
                keys.append(key)
    return keys
