"""Checks that the segments of a static large object, or the target of a static link, still exist.

The other cluster refuses such an object until it has the targets. It cannot get them from here once
they are deleted or replaced, so the sender must stop waiting.
"""

from __future__ import annotations

from storage.model.link import TARGET_ETAG, Chain, Link, LinkError, is_static, link_of
from storage.proxy.content.reading import Found
from storage.proxy.engine import Engine


async def check_targets(engine: Engine, start: Found) -> None:
    """Check everything that an object refers to by ETag, at any depth.

    Raises:
        LinkError: a target was deleted or replaced.
    """
    pending = [start]
    seen: set[tuple[Link, str]] = set()
    while pending:
        container, record = pending.pop()
        if etag := record.system.get(TARGET_ETAG):
            pending.append(await _resolve(engine, link_of(record), Chain(etag)))
        elif is_static(record) and (manifest := await engine.manifest(container, record)):
            for segment in manifest.segments:
                place = Link(record.account, segment.container, segment.name)
                if segment.is_inline or (place, segment.etag) in seen:
                    continue
                seen.add((place, segment.etag))
                found = await _resolve(engine, place, Chain())
                if found.record.etag != segment.etag:
                    raise LinkError(f"{place.path.decode()} was replaced")
                pending.append(found)


async def _resolve(engine: Engine, place: Link, chain: Chain) -> Found:
    """Return the object at the end of a chain of links, or raise LinkError."""
    while True:
        container = await engine.container(place.account, place.container)
        record = None if container is None else await engine.object(container, place.name)
        if container is None or record is None:
            raise LinkError(f"{place.path.decode()} does not exist")
        if (target := chain.next(record)) is None:
            return Found(container, record)
        place = target
