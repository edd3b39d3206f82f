"""Verifies the AWS signatures (versions 2 and 4) of requests that other services received.

Sources: "Signature Version 2 signing process" and "Signature Version 4 signing process" (AWS
General Reference); the description is that of Keystone's `/v3/ec2tokens` and `/v3/s3tokens`.
"""

from __future__ import annotations

import hmac
from base64 import b64encode, urlsafe_b64decode
from collections.abc import Mapping
from typing import Any
from urllib.parse import quote, urlsplit

from atoll.aws import sigv4

_V4 = sigv4.ALGORITHM.decode()


def is_ec2_signature(described: Mapping[str, Any], secret: str) -> bool:
    """Return whether an EC2 request was signed with the given secret key.

    Args:
        described: "verb", "host", "path", "params", "headers", "body_hash" and "signature".
        secret: the secret of the access key.
    """
    given = str(described.get("signature", ""))
    host = str(described.get("host", ""))
    hosts = {host, urlsplit(f"//{host}").hostname or host}  # some clients sign no port
    found = [_ec2_signature({**described, "host": one}, secret) for one in hosts]
    return bool(given) and any(hmac.compare_digest(given.encode(), one.encode()) for one in found)


def is_s3_signature(text: str, signature: str, secret: str) -> bool:
    """Return whether an S3 string to sign was signed with the given secret key.

    Args:
        text: the signed text, in URL-safe base64.
        signature: the signature from the client.
        secret: of the access key.
    """
    try:
        signed = urlsafe_b64decode(text + "=" * (-len(text) % 4))
    except ValueError:
        return False
    if signed.startswith(b"AWS4"):
        scope = signed.split(b"\n")[2] if signed.count(b"\n") > 2 else b""
        credential = sigv4.read_credential(b"-/" + scope)  # the text has no access key
        return not isinstance(credential, str) and sigv4.verify(
            secret, credential, signed, signature.encode()
        )
    expected = b64encode(hmac.digest(secret.encode(), signed, "sha1")).decode()
    return hmac.compare_digest(signature.encode(), expected.encode())


def _ec2_signature(described: Mapping[str, Any], secret: str) -> str:
    params: Mapping[str, Any] = described.get("params") or {}
    headers = {name.lower(): value for name, value in (described.get("headers") or {}).items()}
    authorization = str(headers.get("authorization", ""))
    if authorization.startswith(_V4) or params.get("X-Amz-Algorithm") == _V4:
        return _signature_v4(described, params, headers, secret)
    if params.get("SignatureVersion") != "2":
        return ""
    text = "\n".join((*_target(described), _query(params)))
    name = "sha1" if params.get("SignatureMethod") == "HmacSHA1" else "sha256"
    return b64encode(hmac.digest(secret.encode(), text.encode(), name)).decode()


def _signature_v4(
    described: Mapping[str, Any], params: Mapping[str, Any], headers: Mapping[str, Any], secret: str
) -> str:
    claimed = {
        name.strip(): value
        for name, _, value in (
            part.partition("=")
            for part in str(headers.get("authorization", "")).removeprefix(_V4).split(",")
        )
    }
    signed = claimed.get("SignedHeaders") or str(params.get("X-Amz-SignedHeaders", ""))
    credential = sigv4.read_credential(
        (claimed.get("Credential") or str(params.get("X-Amz-Credential", ""))).encode()
    )
    date = str(headers.get("x-amz-date") or params.get("X-Amz-Date", ""))
    verb, _, path = _target(described)
    names = [name for name in signed.split(";") if name in headers]
    lines = "".join(f"{name}:{str(headers[name]).strip()}\n" for name in names)
    query = "" if verb == "POST" else _query(params)
    body_hash = str(described.get("body_hash", ""))
    if isinstance(credential, str) or not date.encode().startswith(credential.date):
        return ""
    # Keystone's canonical request differs from AWS's: it skips signed headers that are absent.
    canonical = "\n".join((verb, path, query, lines, signed, body_hash)).encode()
    text = sigv4.string_to_sign(date.encode(), credential, canonical)
    return sigv4.sign(secret, credential, text).decode()


def _target(described: Mapping[str, Any]) -> tuple[str, str, str]:
    verb, host, path = (str(described.get(name, "")) for name in ("verb", "host", "path"))
    return verb.upper(), host, path


def _query(params: Mapping[str, Any]) -> str:
    pairs = sorted((str(name), str(value)) for name, value in params.items())
    return "&".join(f"{quote(name, safe='')}={quote(value, safe='-_~')}" for name, value in pairs)
