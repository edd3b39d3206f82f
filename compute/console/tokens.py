"""Signed tokens that open one console of one server for ten minutes. They are not stored.

A token is, in URL-safe base64: version (1 byte), console (1), server (16), expiry (6), MAC (24).
"""

from __future__ import annotations

import hmac
import re
from base64 import urlsafe_b64decode, urlsafe_b64encode
from dataclasses import dataclass
from uuid import UUID

from blake3 import blake3

from compute.driver.interface import Console

SERVICE = "console"
LIFE_S = 600
_VERSION = 1
_CONSOLES = (Console.VNC, Console.SERIAL)
_CONTEXT = "atoll 2026 tokens that open consoles"
_FORM = re.compile(r"[A-Za-z0-9_-]{64}")
_MAC_SIZE_BYTES = 24


@dataclass(frozen=True, slots=True)
class Access:
    """The server and console that a token grants access to."""

    server_id: str
    console: Console


def new_token(key: bytes, access: Access, now_s: int) -> str:
    """Return a token that expires `LIFE_S` seconds after `now_s`."""
    payload = bytes((_VERSION, _CONSOLES.index(access.console))) + UUID(access.server_id).bytes
    payload += (now_s + LIFE_S).to_bytes(6)
    return urlsafe_b64encode(payload + _mac(key, payload)).decode()


def read_token(key: bytes, token: str, now_s: int) -> Access | None:
    """Return the access that a token grants; None if it is invalid or has expired."""
    if not _FORM.fullmatch(token):
        return None
    decoded = urlsafe_b64decode(token)
    payload, mac = decoded[:-_MAC_SIZE_BYTES], decoded[-_MAC_SIZE_BYTES:]
    if not hmac.compare_digest(mac, _mac(key, payload)):
        return None
    if payload[0] != _VERSION or int.from_bytes(payload[18:]) <= now_s:
        return None
    return Access(str(UUID(bytes=payload[2:18])), _CONSOLES[payload[1]])


def console_url(key: bytes, origin: str, console: Console, server_id: str, now_s: int) -> str:
    """Return a console's URL in Nova's form: a page for VNC, a WebSocket for the serial console.

    Args:
        origin: the cloud's public base URL, such as "https://cloud.example.org".
        now_s: the Unix time.
    """
    path = f"{SERVICE}/{console}?token={new_token(key, Access(server_id, console), now_s)}"
    if console is Console.SERIAL:
        return f"ws{origin.removeprefix('http')}/{path}"
    return f"{origin}/{path}&path={path}"  # noVNC clients read the WebSocket's path from here


def _mac(key: bytes, payload: bytes) -> bytes:
    mac_key = blake3(key, derive_key_context=_CONTEXT).digest()
    return blake3(payload, key=mac_key).digest(_MAC_SIZE_BYTES)
