"""The patches of `storage.simulation.planted` for overwrites that fail on their way."""

from __future__ import annotations

from functools import partial
from typing import Any

import storage.simulation.run
from storage.model.errors import OutcomeUnknownError
from storage.proxy.agreement.ballots import Ballots
from storage.proxy.registers.copies import Copies
from storage.proxy.registers.writes import Writes
from storage.simulation.checker import Name
from storage.simulation.patches import Patch, Real
from storage.simulation.scenarios import AMENDMENTS, SMALL, suffering
from storage.simulation.workload import Client

_VOTERS = 3


async def _skip_count(_real: Real, *_arguments: Any) -> None:
    """Assume that a majority has the payload."""


async def _reach_one(
    name: Name, rank: int, real: Real, writes: Any, target: Any, *arguments: Any, **options: Any
) -> None:
    """Send a name's record to one voter only, as if its writer died then."""
    if (target.container.name, target.object_name) != name:
        await real(writes, target, *arguments, **options)
        return
    number = target.name.voters[rank]
    await writes._voters.write({number: [arguments[0][number]]}, [number])
    raise OutcomeUnknownError("the writer died")


async def _miss_one(
    rank: int, real: Real, ballots: Any, key: bytes, numbers: Any, **options: Any
) -> Any:
    """Start a round that one voter misses."""
    return await real(ballots, key, numbers, **{"without": [numbers[rank]], **options})


async def _alternate(real: Real, client: Any, name: Name) -> str:
    """Let each voter in turn take an overwrite that fails, and miss a change of metadata."""
    outcome: str = await client._do("put", name)
    for rank in range(_VOTERS):
        with Patch(Writes, "send", partial(_reach_one, name, rank)).applied():
            await client._do("put", name)
        with Patch(Ballots, "prepare", partial(_miss_one, rank)).applied():
            outcome = await real(client, name)
        await client._do("head", name)
    return outcome


UNCOUNTED_COPIES = (Patch(Copies, "ensure_majority", _skip_count),)
FAILED_OVERWRITES = (
    SMALL,
    AMENDMENTS,
    Patch(storage.simulation.run, "count_clients", lambda *_: 1),  # a reader would finish them
    Patch(Client, "_amend", _alternate),
    suffering(),
)
