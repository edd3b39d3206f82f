"""Forwarding marks: such a mark says that a name has moved to another storage policy.

A mark is stored like a version of the name, and is the newest one. While names may get marks, every
write to them takes a round of agreement, so the newest record tells what was decided. If a record
is newer than a mark, its writer did not see the mark. Then the mark never was at a majority, and
never will be.
"""

from __future__ import annotations

from atoll.branch import Branch
from storage.model.errors import MovedError
from storage.model.mutation import Authority, Mutation, PutObject, WithdrawObject
from storage.model.object import FORWARDED, ObjectRecord
from storage.proxy.agreement.ballots import Ballot, OutvotedError
from storage.proxy.agreement.name import Name
from storage.proxy.agreement.quorum import Verdict, majority
from storage.proxy.agreement.voters import Voters

_FINISHED = Branch("object: somebody else's mark that a name moved on was brought to a majority")
_TAKEN_BACK = Branch("object: a mark that a name moved on was taken back, something newer is there")


async def forward(voters: Voters, name: Name, mark: ObjectRecord, ballot: Ballot) -> None:
    """Mark a name as moved to another storage policy.

    Args:
        voters: the devices.
        mark: see `storage.model.object.forwarding_mark`.
        ballot: the ballot of the round that checked that the new policy holds everything.

    Raises:
        OutvotedError: another round came between, or too few devices took the mark.
    """
    ballot.is_spent = True
    record = mark._replace(created=ballot.timestamp, changed=ballot.timestamp)
    group: list[Mutation] = [
        PutObject(name.policy, name.hash, record, authority=Authority.PEER, ballot=ballot.timestamp)
    ]
    votes = await voters.write(dict.fromkeys(name.voters, group), name.voters)
    if votes.verdict is not Verdict.ENOUGH:
        raise OutvotedError(f"{mark.name}: too few devices let it go on")


async def obey(
    voters: Voters,
    name: Name,
    versions: dict[bytes, dict[int, ObjectRecord | None]],
    ballot: Ballot | None,
) -> None:
    """Follow a mark that some replicas hold. Return only if the mark does not count.

    Args:
        voters: the devices.
        versions: what replicas hold of each version. A mark that does not count is removed from it.
        ballot: the ballot of the round, if any.

    Raises:
        MovedError: the name has moved.
        OutvotedError: it takes a round to find out, or another round came between.
    """
    marks = {number: one for number, one in versions[FORWARDED].items() if one is not None}
    mark = max(marks.values(), key=lambda one: one.changed)
    records = [one for found in versions.values() for one in found.values() if one is not None]
    if any(one.changed > mark.changed for one in records):
        _TAKEN_BACK.reached()
        del versions[FORWARDED]
        groups: dict[int, list[Mutation]] = {
            number: [WithdrawObject(name.policy, name.hash, FORWARDED, one.changed)]
            for number, one in marks.items()
        }
        await voters.write(groups, list(groups))
        return
    holders = sum(one.changed == mark.changed for one in marks.values())
    if holders < majority(len(name.voters)):
        if ballot is None:
            raise OutvotedError(f"{mark.name}: it may have gone on to another storage policy")
        _FINISHED.reached()
        await forward(voters, name, mark, ballot)
    raise MovedError(mark.name)
