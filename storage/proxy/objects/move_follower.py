"""Lets background work use a container record from before a policy move.

Such a record names the former policy, in which every object seems to be missing. Requests of
clients need none of this, and skip it: each stage of a move waits until older requests have ended.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final, TypeVar

from atoll.branch import Branch
from storage.model.container import MOVE, ContainerRecord
from storage.model.errors import (
    ContainerMissingError,
    ObjectMissingError,
    PayloadLostError,
    UnavailableError,
)
from storage.model.reserved import is_reserved
from storage.proxy.engine import OpenedPayload, Payload
from storage.proxy.listings.containers import Containers

T = TypeVar("T")
_MOVED_AWAY: Final = (ObjectMissingError, PayloadLostError, UnavailableError)
_FOLLOWED = Branch("move: background work had a container record of an earlier stage")


class MoveFollower:
    """Compares container records with their leases.

    A lease is recent enough, because a move lets all leases expire before it acts on a new stage.
    """

    def __init__(self, containers: Containers, attempts_max: int) -> None:
        self._containers = containers
        self._attempts_max = attempts_max

    async def current(self, known: ContainerRecord) -> ContainerRecord:
        """Return a record with the present policy and stage; `known` itself if it has them.

        All else stays as the caller saw it, so that devices still refuse a write that was planned
        before versioning was switched. A writer must have registered its epoch before this call.

        Raises:
            ContainerMissingError: it was deleted, even if another one has its name now.
        """
        if is_reserved(known.account) or not known.generation:
            return known  # the system's containers never move, nor does one that is only planned
        recent = await self._containers.recent(known.account, known.name)
        if recent is None and is_reserved(known.name):
            return known  # a purge has deleted it, and so its objects really are absent
        if recent is None or recent.generation > known.generation:
            raise ContainerMissingError(f"{known.name} was deleted")
        if recent.id != known.id or _stage_time(recent) <= _stage_time(known):
            return known
        _FOLLOWED.reached()
        metadata = {**known.metadata, MOVE: recent.metadata[MOVE]}
        return known._replace(policy=recent.policy, metadata=metadata)

    async def read(
        self, known: ContainerRecord, read: Callable[[ContainerRecord], Awaitable[T]]
    ) -> T:
        """Read with the current record, and again if nothing was found and a move came between."""
        current = await self.current(known)
        for _ in range(self._attempts_max):
            used = current
            try:
                result = await read(used)
            except _MOVED_AWAY:
                if (current := await self.current(used)) is used:
                    raise
            else:
                if result is not None or (current := await self.current(used)) is used:
                    return result
        raise UnavailableError(f"{known.name} kept moving between storage policies during a read")


def _stage_time(container: ContainerRecord) -> bytes:
    return container.metadata.get(MOVE, ("", b""))[1]


class FollowedPayload:
    """The context manager of a payload whose container may have moved since its record was read.

    Args:
        open_in: opens the payload if `container` is still current.
        reopen: finds the same payload with a later record of the container.
    """

    _opened: OpenedPayload

    def __init__(
        self,
        moves: MoveFollower,
        container: ContainerRecord,
        open_in: Callable[[ContainerRecord], OpenedPayload],
        reopen: Callable[[ContainerRecord], Awaitable[OpenedPayload]],
    ) -> None:
        self._moves = moves
        self._container = container
        self._open_in = open_in
        self._reopen = reopen

    async def __aenter__(self) -> Payload:
        return await self._moves.read(self._container, self._enter)

    async def _enter(self, container: ContainerRecord) -> Payload:
        if container is self._container:
            self._opened = self._open_in(container)
        else:
            self._opened = await self._reopen(container)
        return await self._opened.__aenter__()

    async def __aexit__(self, *_: object) -> None:
        await self._opened.__aexit__(None, None, None)
