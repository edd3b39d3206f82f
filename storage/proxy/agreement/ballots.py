"""Rounds of agreement: writes that depend on the present state happen one after the other.

The leader of a round draws a ballot, which is a timestamp. A majority of the name's voters promises
to take nothing older for that name. From then on, only what these voters hold can have been
committed. That stays so until a round with a greater ballot, or a newer plain write, comes between.
So the leader may read, judge, and write one record under the ballot. If it finds another client's
write that only a minority holds, it writes that one instead, and needs another round for its own.

After Lamport, "Paxos Made Simple" (2001), and Rystsov, "CASPaxos" (2018). A plain write is a ballot
without a prepare phase: it replaces whatever is there, so it need not read that first.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

import trio

from atoll.branch import Branch
from storage.model.errors import UnavailableError
from storage.model.mutation import Mutation, Promise, Status
from storage.model.timestamp import Timestamp
from storage.proxy.agreement.context import EngineContext
from storage.proxy.agreement.quorum import Tally, Verdict, majority

PAUSE_S_MIN = 0.001
"""The shortest pause before a retry: leaders that retry at once would keep outvoting each other."""
PAUSE_S_MAX = 1.0
_CONTESTED = Branch("round: another one had a greater ballot")


class OutvotedError(UnavailableError):
    """Another round of agreement came between; a retry may succeed."""


class Ballot:
    """What the leader of a round may write, once.

    Attributes:
        timestamp: the timestamp of the record that is written under it.
        voters: the devices that gave their promise.
        is_spent: whether something was written.
        copies: by payload id, the voters that were seen to have the payload after their promise.
    """

    __slots__ = ("copies", "is_spent", "timestamp", "voters")

    def __init__(self, timestamp: Timestamp, voters: Sequence[int]) -> None:
        self.timestamp = timestamp
        self.voters = voters
        self.is_spent = False
        self.copies: dict[bytes, set[int]] = {}


class Ballots:
    """Begins rounds."""

    def __init__(self, context: EngineContext) -> None:
        self._world = context.world
        self._clock = context.clock
        self._voters = context.voters
        self._attempts_max = context.settings.attempts_max

    async def prepare(
        self,
        key: bytes,
        numbers: Sequence[int],
        *,
        is_deletion: bool = False,
        without: Collection[int] = (),
    ) -> Ballot:
        """Begin a round: get promises from a majority of the voters. On cancel: nothing is lost.

        Args:
            is_deletion: see `storage.model.mutation.Promise`.
            without: voters that are not asked; the majority must come from the others.

        Raises:
            UnavailableError: too few voters answer, or too many rounds compete.
        """
        asked = [number for number in numbers if number not in without]
        for attempt in range(self._attempts_max):
            began = trio.current_time()
            timestamp = self._clock.now()
            ask: list[Mutation] = [Promise(key, timestamp, is_deletion)]
            tally = Tally(asked, majority(len(numbers)))
            votes = await self._voters.write(dict.fromkeys(asked, ask), tally)
            if votes.verdict is Verdict.ENOUGH:
                return Ballot(timestamp, votes.accepted_by())
            if votes.refusal is Status.AHEAD:
                raise UnavailableError("this node's clock is ahead of the others'")
            if votes.refusal is not Status.PROMISED:
                raise UnavailableError("too few devices answered")
            _CONTESTED.reached()
            self._clock.observe(votes.newest_detail())
            await self.pause(attempt, began)
        raise UnavailableError("too many writers at once")

    async def pause(self, attempt: int, began: float) -> None:
        """Pause at random before a retry, so that another leader can finish its round.

        The pause grows with the duration of the attempt and the number of failures.

        Args:
            attempt: how many attempts failed before this one.
            began: when this attempt began, by trio's clock.
        """
        took_s = trio.current_time() - began
        pause_s = min(max(took_s, PAUSE_S_MIN) * 2**attempt, PAUSE_S_MAX)
        await trio.sleep(pause_s * self._world.random.random())
