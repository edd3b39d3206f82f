"""Records the sessions that guests hold, so that these outlive a rotation of the cluster's secret.

Atoll cannot invalidate credentials that programs cache. Whoever has the old secret can forge any
token, but not one with a recorded hash. The tokens themselves are stored nowhere.
"""

from __future__ import annotations

from typing import Final

from blake3 import blake3

from storage.model.reserved import INSTANCE_SESSIONS, SYSTEM_ACCOUNT
from storage.proxy.agreement.request_scope import note_record_read
from storage.proxy.engine import Attributes, BytesBody, Engine
from storage.proxy.system_containers import ensure_container

LIFETIME_S: Final = 2 * 3600


async def record_session(engine: Engine, token: str, now_s: float) -> None:
    """Record a new session. On cancel: it may be recorded."""
    container = await ensure_container(engine, SYSTEM_ACCOUNT, INSTANCE_SESSIONS)
    attributes = Attributes("", {}, {"x-delete-at": str(int(now_s) + LIFETIME_S)})
    await engine.put_object(container, _name(token), attributes, BytesBody(), size_bytes=0)


async def is_recorded(engine: Engine, token: str, now_s: float) -> bool:
    """Return whether a session was recorded. A stolen node may have written one without expiry."""
    note_record_read()
    record = (await engine.look_up(SYSTEM_ACCOUNT, INSTANCE_SESSIONS, _name(token))).record
    return record is not None and now_s <= record.changed_s + LIFETIME_S


def _name(token: str) -> str:
    return blake3(token.encode()).hexdigest()
