"""Hands on the notes about missing rows that a device holds, before it leaves the cluster.

A note is due a minute after its write (`storage.proxy.registers.owed_rows`), and a drain can end
sooner. A record that leaves a device takes only the note of its last change with it. That is not
enough, because a later change, such as one of metadata, may not write the version's row.
"""

from __future__ import annotations

from collections import defaultdict

import trio

from storage.model.due import Due, DueKind
from storage.model.errors import UnavailableError
from storage.model.mutation import OweRow
from storage.model.object import POLICY_SIZE_BYTES, PREFIX_SIZE_BYTES
from storage.placement.voters import Placement
from storage.proxy.agreement.context import EngineContext
from storage.proxy.agreement.quorum import Verdict
from storage.proxy.registers.owed_rows import GROUP_MAX
from storage.replica import reads
from storage.replica.interface import Replica


async def return_notes(context: EngineContext, replica: Replica, until_s: int) -> None:
    """Copy the notes that are due by `until_s` to their names' voters. On cancel: some are.

    Raises:
        UnavailableError: too few voters of a name accepted its notes.
        ReplicaFailedError: the device failed.
    """
    start = b""
    while page := await replica.read(reads.DUE_FROM, until_s, GROUP_MAX, start):
        groups, needed = defaultdict[int, list[OweRow]](list), set[tuple[int, ...]]()
        for due in page:
            if due.kind == DueKind.LIST_NAME and (voters := _voters_of(context.placement, due)):
                needed.add(voters)
                for number in voters:
                    groups[number].append(OweRow(due.key, *due.names))
        if needed:
            votes = await context.voters.write(groups, *sorted(needed))
            if votes.verdict is not Verdict.ENOUGH:
                raise UnavailableError("too few devices accepted the notes about missing rows")
        start = page[-1].key + b"\0"
        await trio.lowlevel.checkpoint()  # cached reads do not yield, and a backlog can be long


def _voters_of(placement: Placement, note: Due) -> tuple[int, ...]:
    """Return the voters of a note's name; none if this node does not know its storage policy."""
    policy = int.from_bytes(note.subject[:POLICY_SIZE_BYTES])
    if policy not in placement.policies:
        return ()
    return placement.object(policy, note.subject[POLICY_SIZE_BYTES:PREFIX_SIZE_BYTES])
