"""Lists everything that a standby follows, at either site."""

from __future__ import annotations

from collections.abc import AsyncGenerator

from storage.model.reserved import SYSTEM_ACCOUNT
from storage.model.sites import KEY_CONTAINERS, Subject
from storage.node.site_record import ScanPosition
from storage.sites.protocol import SiteReader

Page = list[tuple[Subject, object]]
"""Subjects, each with a summary that is equal at both sites if the subject is."""


async def walk(reader: SiteReader, start: ScanPosition) -> AsyncGenerator[Page]:
    """Yield all subjects from a position on, sorted by name. No page is empty."""
    parents: Page = [(Subject(SYSTEM_ACCOUNT, name), None) for name in KEY_CONTAINERS]
    for parent, summary in parents + await collections(reader):
        if parent[:2] < start[1:3]:
            continue
        if summary is not None:
            yield [(parent, summary)]
        # A name without its last character precedes the name.
        after = start.name[:-1] if parent[:2] == start[1:3] else ""
        marker = (after, b"") if parent.container else None
        while marker is not None:
            entries, marker = await reader.children(parent, marker)
            if entries:
                yield [(Subject(*parent[:2], *entry[:2]), entry[2]) for entry in entries]


async def collections(reader: SiteReader) -> Page:
    """Return each account, followed by its containers."""
    listed: Page = []
    for account, _, summary in (await reader.children(Subject(""), ("", b"")))[0]:
        listed.append((Subject(account), summary))
        marker: tuple[str, bytes] | None = "", b""
        while marker is not None:
            entries, marker = await reader.children(Subject(account), marker)
            listed += [(Subject(account, name), settings) for name, _, settings in entries]
    return listed
