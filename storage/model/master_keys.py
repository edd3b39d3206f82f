"""Which master keys a record needs. A device knows them only by their fingerprints."""

from __future__ import annotations

import json
from collections.abc import Callable, Collection
from typing import Final

from storage.model.mutation import Authority, PutObject
from storage.model.object import SEAL

FINGERPRINT: Final = "master"
"""In the JSON of a seal: the fingerprint of the master key that wraps its data key."""
CONTENT_KEY: Final = "x-atoll-content-key"
"""In system metadata: the same for a data key that is part of the object's content."""
RevokedKeys = Callable[[], Collection[str]]


def uses_revoked_key(put: PutObject, revoked_keys: RevokedKeys) -> bool:
    """Return whether a new write needs a master key that may be erased at any moment.

    Copies from other devices pass: a count finds their originals, and a rewrap may need them.
    """
    seal, inner = put.record.system.get(SEAL), put.record.system.get(CONTENT_KEY)
    if not (seal or inner) or put.authority >= Authority.PEER or not put.record.is_data:
        return False
    revoked = revoked_keys()
    return bool(revoked) and (inner in revoked or _fingerprint_in(seal or "{}") in revoked)


def _fingerprint_in(seal: str) -> str:
    try:
        return str(json.loads(seal).get(FINGERPRINT, ""))
    except (ValueError, AttributeError):  # another front door's format must not stop the device
        return ""
