"""Keeps a slow write from acting on an outdated record of its container.

An object's voters need not know its container. They replace the old object before the container's
voters can refuse the listing row, and by then its payload is gone. That would destroy data after
two kinds of change:

- Versioning was switched on, so the old object must be kept.
- The container was deleted and created again. The objects of both have the same voters, which keep
  the record with the later timestamp.

So a writer sends a record only if it has seen the container within `TERM_S`, and both changes wait
that long.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import trio

from atoll.branch import Branch
from storage.model.container import ARCHIVE_KEYS, VERSIONING, ContainerRecord
from storage.model.errors import ContainerMissingError, UnavailableError
from storage.model.reserved import is_reserved
from storage.proxy.agreement.container_registers import ContainerRegisters
from storage.proxy.agreement.context import EngineContext
from storage.proxy.agreement.leases import LEASE_S, Leases

TERM_S: Final = 1.0
"""Long enough for a request's own lookup to cover its writes, also between distant sites."""

_GONE = Branch("object: a write outlasted its container, and was not sent")
_SWITCHED = Branch("object: a write outlasted a switch of versioning, and was not sent")


class WriteLeases:
    """The check that writers make, and the waits that it relies on.

    Args:
        leases: those that requests take on replicated containers, by name hash.
    """

    def __init__(
        self,
        context: EngineContext,
        containers: ContainerRegisters,
        leases: Leases[bytes, ContainerRecord],
    ) -> None:
        self._clock = context.clock
        self._placement = context.placement
        self._replicas = context.voters.replicas
        self._time = context.time
        self._replicated = leases
        # Other changes of these containers do not wait for leases, so nobody else may use them.
        self._unreplicated = Leases(containers.living)

    async def confirm(self, container: ContainerRecord, name_hash: bytes) -> None:
        """Check that a write may rely on a record. Call this after drawing its timestamp.

        Raises:
            ContainerMissingError: it was deleted, even if another one has its name now.
            UnavailableError: its versioning was switched, or too few of its replicas answer.
        """
        if is_reserved(container.account):  # neither happens to the system's containers
            return
        is_replicated = len(self._placement.container(name_hash)) > 1
        leases = self._replicated if is_replicated else self._unreplicated
        found = await leases.record(name_hash, trio.current_time() - TERM_S + LEASE_S)
        if found is not None and found.id != container.id:  # it may be the predecessor
            leases.drop(name_hash)
            found = await leases.record(name_hash)
        if found is None or found.id != container.id:
            _GONE.reached()
            raise ContainerMissingError(f"{container.name} was deleted")
        if found.changed > container.changed and _has_switched(container, found):
            _SWITCHED.reached()
            raise UnavailableError(f"the versioning of {container.name} was switched meanwhile")

    def term_after_deletion_s(self) -> float:
        """Return how long after a container's deletion its successor must wait to be created."""
        return 0.0 if self._has_one_device() else self._term_by_all_clocks_s()

    def term_after_update_s(self, values: Mapping[str, str]) -> float:
        """Return how long a change of a container's metadata must wait to be acknowledged."""
        if any(map(values.get, ARCHIVE_KEYS)):  # devices know nothing of Swift's archives
            return self._term_by_all_clocks_s()
        return TERM_S if VERSIONING in values and not self._has_one_device() else 0.0

    def _term_by_all_clocks_s(self) -> float:
        """Return a wait after which every clock is ahead of the timestamps of outdated writes."""
        # A node whose clock differs from a majority's by more than the drift draws no timestamps.
        return TERM_S + self._time.spread_s(2 * self._clock.drift_ms_max / 1000)

    def _has_one_device(self) -> bool:
        """Return whether every record is committed with its row, and so is refused with it."""
        return len(self._replicas) == 1


def _has_switched(known: ContainerRecord, later: ContainerRecord) -> bool:
    """Return whether versioning was switched, or another archive was set, between two records."""
    before, after = known.values, later.values
    has_new_archive = any(key in after and after[key] != before.get(key) for key in ARCHIVE_KEYS)
    return has_new_archive or later.versioned_since > known.changed
