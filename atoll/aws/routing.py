"""One address for all of AWS's APIs: the signature of a request names its service.

The store's workers relay requests for other services to the control process. A header vouches for
the client's address and scheme, on which policies and the audit log depend.
"""

from __future__ import annotations

import hmac
import json
import re
from hashlib import sha256
from typing import Final

from atoll.aws.query import error_document, error_fields
from atoll.http.asgi import Scope, Send

RELAY_HEADER: Final = b"x-atoll-relayed-for"
_SERVICE: Final = re.compile(rb"(?:/|%2[Ff])([a-z0-9-]{1,64})(?:/|%2[Ff])aws4_request")
_REGION: Final = re.compile(rb"(?:/|%2[Ff])([a-z0-9-]{1,63})" + _SERVICE.pattern)
_CONTEXT: Final = b"atoll 2026 relayed request"


def signed_service(scope: Scope) -> str:
    """Return the service in the credential scope of a request; empty if it has none."""
    match = _SERVICE.search(_signature(scope))
    return match[1].decode() if match else ""


def signed_region(scope: Scope) -> str:
    """Return the region in the credential scope of a request; empty if it has no valid one."""
    match = _REGION.search(_signature(scope))
    return match[1].decode() if match else ""


def vouch_for(scope: Scope, secret: bytes) -> bytes:
    """Return the value of `RELAY_HEADER` for a request. It is valid only with its signature."""
    client = scope.get("client")
    origin = f"{scope['scheme']} {client[0] if client else ''}".encode()
    return origin + b" " + _digest(origin, scope, secret)


def restore_client(scope: Scope, secret: bytes) -> None:
    """Set the scheme and client of a relayed request. A header that is not ours is ignored."""
    origin, _, digest = dict(scope["headers"]).get(RELAY_HEADER, b"").rpartition(b" ")
    if origin and hmac.compare_digest(digest, _digest(origin, scope, secret)):
        scope["scheme"], _, address = origin.decode().partition(" ")
        scope["client"] = (address, 0) if address else None


async def send_error(scope: Scope, send: Send, status: int, code: str, message: str) -> None:
    """Send an error for a request that no service receives, in the request's protocol."""
    if b"x-amz-target" in dict(scope["headers"]):
        kind, body = (
            b"application/x-amz-json-1.1",
            json.dumps({"__type": code, "message": message}).encode(),
        )
    else:
        kind, body = b"text/xml", error_document(error_fields(status, code, message), "", "")
    headers = [(b"content-type", kind), (b"content-length", b"%d" % len(body))]
    await send({"type": "http.response.start", "status": status, "headers": headers})
    await send({"type": "http.response.body", "body": body})


async def refuse_service(scope: Scope, send: Send, service: str) -> None:
    """Send the error for a service that this cloud does not run."""
    message = f"This cloud does not run the service {service}."
    await send_error(scope, send, 400, "InvalidAction", message)


def _signature(scope: Scope) -> bytes:
    signature: bytes = dict(scope["headers"]).get(b"authorization") or scope.get(
        "query_string", b""
    )
    return signature


def _digest(origin: bytes, scope: Scope, secret: bytes) -> bytes:
    text = b"\n".join((_CONTEXT, origin, _signature(scope)))
    return hmac.new(secret, text, sha256).hexdigest().encode()
