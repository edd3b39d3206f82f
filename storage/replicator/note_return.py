"""Hands on the notes about missing rows that a device holds, before it leaves the cluster.

A note is due a minute after its write (`storage.proxy.registers.owed_rows`), and a drain can end
sooner. A record that leaves a device takes only the note of its last change with it. That is not
enough, because a later change, such as one of metadata, may not write the version's row.
"""

from __future__ import annotations

from collections import defaultdict

from storage.model.due import Due, DueKind, last_owed_row_s
from storage.model.errors import UnavailableError
from storage.model.mutation import OweRow
from storage.model.object import POLICY_SIZE_BYTES, PREFIX_SIZE_BYTES
from storage.proxy.agreement.context import EngineContext
from storage.proxy.agreement.quorum import Verdict
from storage.proxy.registers.owed_rows import GROUP_MAX
from storage.replica import reads
from storage.replica.interface import Replica


async def return_notes(context: EngineContext, replica: Replica, now_ms: int) -> None:
    """Copy a device's notes to the voters of their names. On cancel: some are copied.

    Names on which it still votes are left out, because their writers will clear most of the notes.

    Raises:
        UnavailableError: too few voters of a name accepted its notes.
        ReplicaFailedError: the device failed.
    """
    until_s, start = last_owed_row_s(max(now_ms, context.clock.latest_ms)), b""
    while page := await replica.read(reads.DUE_FROM, until_s, GROUP_MAX, start):
        notes = defaultdict[tuple[int, ...], list[OweRow]](list)
        for due in page:
            voters = _voters_of(context, due) if due.kind == DueKind.LIST_NAME else ()
            if voters and replica.number not in voters:
                notes[voters].append(OweRow(due.key, *due.names))
        for voters, group in notes.items():
            votes = await context.voters.write(dict.fromkeys(voters, group), voters)
            if votes.verdict is not Verdict.ENOUGH:
                raise UnavailableError("too few devices accepted the notes about missing rows")
        start = page[-1].key + b"\0"


def _voters_of(context: EngineContext, note: Due) -> tuple[int, ...]:
    """Return the voters of a note's name; none if its storage policy has been removed."""
    policy = int.from_bytes(note.subject[:POLICY_SIZE_BYTES])
    if policy not in context.placement.policies:
        return ()
    return context.placement.object(policy, note.subject[POLICY_SIZE_BYTES:PREFIX_SIZE_BYTES])
