"""Tokens that open one console of one server for ten minutes; whoever has the key can check them.

A token is, in URL-safe base64: version (1 byte), console (1), server (16), end (6), MAC (24).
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
    """What a token opens."""

    server_id: str
    console: Console


def new_token(key: bytes, access: Access, now_s: int) -> str:
    """Return a token that is good from now on."""
    said = bytes((_VERSION, _CONSOLES.index(access.console))) + UUID(access.server_id).bytes
    said += (now_s + LIFE_S).to_bytes(6)
    return urlsafe_b64encode(said + _mac(key, said)).decode()


def read_token(key: bytes, token: str, now_s: int) -> Access | None:
    """Return what a token opens; None if it is none of ours, or over."""
    if not _FORM.fullmatch(token):
        return None
    whole = urlsafe_b64decode(token)
    said, mac = whole[:-_MAC_SIZE_BYTES], whole[-_MAC_SIZE_BYTES:]
    if not hmac.compare_digest(mac, _mac(key, said)):
        return None
    if said[0] != _VERSION or int.from_bytes(said[18:]) <= now_s:
        return None
    return Access(str(UUID(bytes=said[2:18])), _CONSOLES[said[1]])


def console_url(key: bytes, origin: str, console: Console, server_id: str, now_s: int) -> str:
    """Return a console's URL as Nova has it: a page for VNC, a WebSocket for the serial line.

    Args:
        origin: where the user reaches its services, such as "https://cloud.example.org".
        console: which one.
        now_s: the time, in seconds since 1970.
    """
    path = f"{SERVICE}/{console}?token={new_token(key, Access(server_id, console), now_s)}"
    if console is Console.SERIAL:
        return f"ws{origin.removeprefix('http')}/{path}"
    return f"{origin}/{path}&path={path}"  # where noVNC's users look for the WebSocket


def _mac(key: bytes, said: bytes) -> bytes:
    own = blake3(key, derive_key_context=_CONTEXT).digest()
    return blake3(said, key=own).digest(_MAC_SIZE_BYTES)
