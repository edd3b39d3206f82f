"""The bearer token of `mc admin prometheus generate`: a JWT signed with a key's secret (HS512)."""

from __future__ import annotations

import hmac
from base64 import urlsafe_b64decode, urlsafe_b64encode

from atoll.failures import InvalidError
from atoll.json_input import parse_json
from storage.auth.keys import AccessKey, Keys
from storage.s3.errors import S3Error


async def identify_scraper(authorization: bytes, keys: Keys, now_s: float) -> AccessKey:
    """Return the key that signed the token in an Authorization header; raises S3Error."""
    scheme, _, token = authorization.partition(b" ")
    signed, _, signature = token.strip().rpartition(b".")
    key_id = _subject(signed.partition(b".")[2], now_s) if scheme.lower() == b"bearer" else ""
    if key_id and (key := await keys.find(key_id)):
        # The algorithm is fixed, so the token's header has no say.
        expected = urlsafe_b64encode(hmac.digest(key.secret.encode(), signed, "sha512"))
        if hmac.compare_digest(signature, expected.rstrip(b"=")):
            return key
    raise S3Error("AccessDenied", "Send a valid token from mc admin prometheus generate.")


def _subject(payload: bytes, now_s: float) -> str:
    """Return the access key that a token names; empty if it is malformed, foreign or expired."""
    try:
        claims = parse_json(urlsafe_b64decode(payload + b"=="))
        is_current = claims["iss"] == "prometheus" and claims["exp"] > now_s
        return claims["sub"] if is_current and isinstance(claims["sub"], str) else ""
    except (InvalidError, ValueError, KeyError, TypeError):
        return ""
