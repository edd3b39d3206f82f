"""Tells whether a client has changed an imported version, without a trace in the write path.

An imported version stores a hash of the attributes with which it was imported.
"""

from __future__ import annotations

import json
from typing import Final

from blake3 import blake3

from storage.model.imports import is_imported
from storage.model.lock import HOLD, MODE, UNTIL
from storage.model.object import ObjectRecord
from storage.proxy.engine import Attributes
from storage.s3.access.acl import ACL
from storage.s3.attributes.new import REDIRECT
from storage.s3.attributes.tags import TAGS
from storage.swift.metadata import OBJECT_SYSTEM_HEADERS

FINGERPRINT: Final = "x-atoll-source-fingerprint"
"""In system metadata of an imported version: the hash."""
MUTABLE: Final = (*OBJECT_SYSTEM_HEADERS, REDIRECT, ACL, TAGS, MODE, UNTIL, HOLD)
"""The system metadata that clients of either side can change."""


def fingerprint(attributes: Attributes | ObjectRecord) -> str:
    """Return a hash of everything about a version that clients can change."""
    system = {name: attributes.system[name] for name in MUTABLE if name in attributes.system}
    state = (attributes.content_type, dict(attributes.metadata), system)
    return blake3(json.dumps(state, sort_keys=True).encode()).hexdigest(12)


def is_untouched(record: ObjectRecord) -> bool:
    """Tell whether a version was imported, and has not been changed here since."""
    if not (record.is_visible and is_imported(record)):
        return False
    return not record.is_data or record.system.get(FINGERPRINT) == fingerprint(record)


def is_same_write(stored: ObjectRecord, remote: ObjectRecord) -> bool:
    """Tell whether a version here has the content that the source lists for it."""
    if stored.is_null and stored.written != remote.written:
        return False
    return (stored.state, stored.etag, stored.size_bytes) == (
        remote.state,
        remote.etag,
        remote.size_bytes,
    )
