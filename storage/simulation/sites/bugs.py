"""The patches of `storage.simulation.planted` for standbys, imports and replication."""

from __future__ import annotations

from typing import Any

from storage.importer import names
from storage.s3.marks import REPLICA
from storage.s3.replication.replicator import Replicator
from storage.simulation.patches import Patch, Real
from storage.sites.marks import MarkedPrimary
from storage.sites.recovery import Recovery


def ignore_waiting(real: Real, follower: Any, record: Any) -> Any:
    """Report progress as if no copy were unfinished."""
    waiting, follower._waiting = follower._waiting, {}
    try:
        return real(follower, record)
    finally:
        follower._waiting = waiting


def ignore_tokens(real: Real, before: Any, now: Any, *rest: Any) -> Any:
    """Overlook that a log has started anew."""
    return real(before._replace(tokens=now.tokens), now, *rest)


async def _skip(*_: Any, **__: Any) -> bool:
    return True


def _forget_completions(real: Real, replicator: Any, bucket: Any, record: Any, tags: Any) -> Any:
    system = {REPLICA: ""} if record.manifest_size_bytes else record.system
    return real(replicator, bucket, record._replace(system=system), tags)


WITHOUT_MARKS = tuple(Patch(MarkedPrimary, name, _skip) for name in ("check", "advance"))
WITHOUT_RECOVERY = (Patch(Recovery, "keep", _skip),)
WITHOUT_LOCAL_CHANGES = (Patch(names, "is_untouched", lambda *_: True),)
WITHOUT_MULTIPART = (Patch(Replicator, "_destinations", _forget_completions),)
