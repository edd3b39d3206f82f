"""Finds the versions of this site that its listings may lack, for a full comparison.

An interrupted write can leave a record without its row. The listing is repaired a minute later,
when the comparison may have ended. Until then the record's devices have a note of it; see
`storage.proxy.registers.owed_rows`.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Sequence
from functools import partial
from typing import Final

from storage.model.due import Due, DueKind, last_owed_row_s
from storage.model.object import PREFIX_SIZE_BYTES
from storage.model.sites import Subject, is_followed
from storage.replica import reads
from storage.replica.interface import Replica
from storage.sites.site import Site
from storage.sites.versions import subject_of

PAGE: Final = 512


async def unlisted_versions(site: Site, accounts: Sequence[str]) -> AsyncGenerator[list[Subject]]:
    """Yield pages of versions whose rows are unconfirmed, from the devices that respond."""
    voters = site.store.records.context.voters
    until_s = last_owed_row_s(site.store.clock, site.now_ms())
    starts = dict.fromkeys(voters.replicas, b"")
    while numbers := [number for number in starts if number in voters.replicas]:
        pages = await voters.read_each(partial(_read_page, until_s, starts), numbers)
        starts = {number: start for number, (_, start) in pages.items() if start}
        subjects = {subject for page, _ in pages.values() for subject in page}
        yield sorted(subject for subject in subjects if is_followed(accounts, subject))


async def _read_page(
    until_s: int, starts: dict[int, bytes], replica: Replica
) -> tuple[list[Subject], bytes]:
    """Return a device's next versions, and where its following page starts; empty at the end."""
    entries: list[Due] = await replica.read(reads.DUE_FROM, until_s, PAGE, starts[replica.number])
    subjects = [
        subject_of(record)
        for due in entries
        if due.kind == DueKind.LIST_NAME
        for record in await replica.read(reads.RECORDS, due.subject[:PREFIX_SIZE_BYTES])
        if record.is_visible and record.created == due.names[-1]
    ]
    return subjects, entries[-1].key + b"\0" if len(entries) == PAGE else b""
