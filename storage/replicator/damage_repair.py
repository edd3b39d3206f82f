"""Repairs damaged copies at once, from a replica that is undamaged.

When a reader or the auditor finds a damaged payload, the device sets it aside and enters the record
into its ledger. The partition counts as short until the payload is back. This module works through
those entries. A straggler that got a record without its payload has such an entry, too. If no voter
has the payload, it is looked for in the trash.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from atoll.branch import Branch
from atoll.world import Clock
from storage.device.comparison import Copy
from storage.device.ledger import Damage
from storage.duties.copying import copy_record
from storage.duties.duty import Duty
from storage.duties.failures import isolate
from storage.duties.worker_pool import work_off, workers_for
from storage.model.object import Where, object_prefix, outranks
from storage.placement.voters import Placement
from storage.proxy.agreement.quorum import majority
from storage.proxy.payloads.copying import set_aside
from storage.replica import reads
from storage.replica.interface import Replica
from storage.replica.latencies import Latencies
from storage.replica.local import LocalReplica
from storage.rpc.bundles import read_bundle

DAMAGES_A_ROUND = 256
REPAIRS_AT_ONCE = 8
RETRY_DELAY_S_MIN = 1.0
RETRY_DELAY_S_MAX = 300.0
RETRIES_MAX = 65_536
"""A straggler's backlog has no limit. Beyond so many failures, the oldest lose their delay."""
_MENDED = Branch("repair: a damaged copy was made whole")


@dataclass(slots=True)
class RepairReport:
    """The result of a round.

    Attributes:
        repaired: copies that were repaired.
        left: copies that were not: no replica has them undamaged, or none answers.
    """

    repaired: int = 0
    left: int = 0


class _Retry(NamedTuple):
    at_s: float
    delay_s: float


class DamageRepair:
    """Repairs the damaged copies on one device.

    Args:
        clock: monotonic time.
        placement: the rings.
        replicas: all devices of the cluster.
        local: the device.
        duty: is charged for what is moved.
        restore: restores what is needed of a name, given its hash, from the trash of any device.
    """

    def __init__(
        self,
        clock: Clock,
        placement: Placement,
        replicas: Mapping[int, Replica],
        local: LocalReplica,
        duty: Duty,
        latencies: Latencies | None = None,
        restore: Callable[[bytes], Awaitable[bool]] | None = None,
    ) -> None:
        self._restore = restore
        self._latencies = (latencies or Latencies(replicas, {})).payloads
        self._clock = clock
        self._placement = placement
        self._replicas = replicas
        self._local = local
        self._duty = duty
        self._after = b""
        self._retries: dict[bytes, _Retry] = {}

    async def run_once(self) -> RepairReport:
        """Repair the next damaged copies; those that failed before are tried less and less often.

        On cancel: finished repairs remain.

        Raises:
            ReplicaFailedError: the device itself cannot be read.
        """
        report = RepairReport()
        damages = await self._local.read(reads.DAMAGES, self._after, DAMAGES_A_ROUND)
        is_last = len(damages) < DAMAGES_A_ROUND
        if is_last and not self._after:  # this page has all damages
            keys = {damage.key for damage in damages}
            self._retries = {key: one for key, one in self._retries.items() if key in keys}
        self._after = b"" if is_last else damages[-1].key

        async def repair(damage: Damage) -> None:
            retry = self._retries.get(damage.key, _Retry(0.0, RETRY_DELAY_S_MIN))
            if retry.at_s > self._clock.monotonic_s():
                report.left += 1
            elif await self._mend(damage):
                _MENDED.reached()
                self._retries.pop(damage.key, None)
                report.repaired += 1
            else:
                delay_s = min(2 * retry.delay_s, RETRY_DELAY_S_MAX)
                at_s = self._clock.monotonic_s() + retry.delay_s
                self._retries[damage.key] = _Retry(at_s, delay_s)
                if len(self._retries) > RETRIES_MAX:
                    del self._retries[next(iter(self._retries))]
                report.left += 1

        is_distant = bool(damages) and any(map(self._latencies.is_distant, self._replicas))
        await work_off(damages, repair, workers_for(REPAIRS_AT_ONCE, is_distant))
        return report

    async def _mend(self, damage: Damage) -> bool:
        """Copy a record with its payload from the fastest voter that has it undamaged."""
        policy, name_hash = damage.policy, damage.name_hash
        voters = self._placement.object(policy, name_hash)
        hollow_count = int(self._local.number in voters)
        for number in self._latencies.fastest_first(voters):
            if number == self._local.number or number not in self._replicas:
                continue
            source, meter = self._replicas[number], self._latencies.meter(number)
            with isolate(f"the object with hash {name_hash.hex()} on device {number}"):
                _, copies = await read_bundle(source, policy, [name_hash])
                for copy in copies:
                    if copy.record.version_id != damage.version_id:
                        continue
                    if copy.is_hollow:
                        hollow_count += 1
                        if copy.record.location.where == Where.INLINE:
                            # The trash is used only once the voters know of their damage.
                            prefix = object_prefix(policy, name_hash)
                            await set_aside(source, prefix, copy.record.write_id)
                        continue
                    if await self._is_outdated(policy, copy):
                        continue
                    if await copy_record(
                        copy, policy, source, self._local, self._duty, meter=meter
                    ):
                        return True
        # A search asks every device, so an outage alone must not start one for each damage.
        if self._restore is not None and hollow_count >= majority(len(voters)):
            with isolate(f"the trashed copies of the object with hash {name_hash.hex()}"):
                return await self._restore(name_hash)
        return False

    async def _is_outdated(self, policy: int, copy: Copy) -> bool:
        """Tell whether the device would ignore a copy, which `copy_record` counts as a success."""
        _, ours = await read_bundle(self._local, policy, [copy.name_hash])
        return any(
            own.record.version_id == copy.record.version_id
            and own.record.payload_id != copy.record.payload_id  # older metadata does no harm
            and outranks(own.record, copy.record)
            for own in ours
        )
