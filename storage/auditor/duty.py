"""The keeper's duty to check that this node's devices still have all that they should have."""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import asdict

import trio

from atoll.log import get_logger
from atoll.ticking import rest
from atoll.world import World, wall_s
from storage.auditor.auditor import Auditor
from storage.auditor.dates import POLL_INTERVAL_S, read_dates
from storage.auditor.presence import Presence
from storage.device.probe import Probe
from storage.duties.duty import Duty
from storage.duties.failures import isolate, set_round_interval
from storage.model.index import IndexFailedError
from storage.node.local_devices import LocalDevice
from storage.node.node import Node
from storage.settings import StorageSettings

PRESENCE_INTERVAL_S = 20.0
PART_OF_INTERVAL = 24
"""After an audit, a device rests for the interval divided by this, whatever the audit found."""
REST_S_MAX = 3600.0
NEW_DEVICE_S = 900.0
"""After a start, a device's first audit waits this long: it would read what was just written."""
PROBES_MAX = 4
"""Each is a process, and all devices of a node tend to be due at the same time."""
log = get_logger()


class AuditDuty:
    """Audits all devices of a node at once, each with its own budget.

    Args:
        world: clock and threads.
        node: this one.
        settings: how often to audit.
        count: is told what was done.
        duty: is charged for the work.
        probe: reads the index in a device's folder before the audit. It returns the reason if
            reading the index kills the process that does it, and raises `OSError` if that process
            cannot start.

    Attributes:
        facts: about the last audit of each device, for `atoll status`.
    """

    def __init__(
        self,
        world: World,
        node: Node,
        settings: StorageSettings,
        count: Callable[[str, int], None],
        duty: Duty,
        probe: Probe,
    ) -> None:
        self._world = world
        self._node = node
        self._interval_s = settings.audit_interval_s
        self._rest_s = min(self._interval_s / PART_OF_INTERVAL, REST_S_MAX)
        self._has_damage = trio.Event()
        self._count = count
        self._duty = duty
        self._probe = probe
        self._begun_s: dict[int, float] = {}
        self._started_s = world.clock.monotonic_s()
        self._running: set[int] = set()
        self._probes = trio.CapacityLimiter(PROBES_MAX)
        self.facts: dict[str, object] = {}

    async def run(self) -> None:
        """Audit devices, and check for missing payload files in between, for ever."""
        set_round_interval(max(self._rest_s, POLL_INTERVAL_S))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._look_for_payloads)
            while True:
                await rest(min(self._interval_s, POLL_INTERVAL_S))
                for number, device in self._node.devices.items():
                    if device.replica.failed is None and self._is_rested(number):
                        self._running.add(number)
                        nursery.start_soon(self._try_audit, number, device)

    def suspect_damage(self) -> None:
        """Sample the payloads soon: where one had to be repaired, others may be missing."""
        self._has_damage.set()

    def _is_rested(self, number: int) -> bool:
        age_s = self._world.clock.monotonic_s() - self._begun_s.get(number, -math.inf)
        return number not in self._running and age_s > self._rest_s

    def _is_too_new(self, number: int, device: LocalDevice) -> bool:
        """Return whether a first audit must wait; it would slow down the filling of a newcomer."""
        clock, is_joining = self._world.clock, number in self._node.placement.joining
        delay_s = self._interval_s if is_joining else min(self._rest_s, NEW_DEVICE_S)
        if clock.monotonic_s() >= self._started_s + delay_s:
            return False
        try:
            return not any(map(any, read_dates(device.index, wall_s(clock)).values()))
        except IndexFailedError:  # the audit finds out whether the index is corrupt
            return False

    async def _try_audit(self, number: int, device: LocalDevice) -> None:
        try:
            with isolate(f"device {number}", OSError), self._duty.part() as duty:
                await self._audit(number, device, duty)
        except OSError as error:  # the probe's process cannot start now
            log.warning("audit postponed", device=number, reason=str(error))
        finally:
            self._running.discard(number)

    async def _audit(self, number: int, device: LocalDevice, duty: Duty) -> None:
        """Audit a device if some of it was not verified within the interval.

        What will be due soon is audited as well, so that the device is read in one go.
        """
        auditor = Auditor(self._world, device.index, device.folder, device.replica, duty)
        now_s = wall_s(self._world.clock)
        if not auditor.is_due(now_s - self._interval_s) or self._is_too_new(number, device):
            return
        self._begun_s[number] = self._world.clock.monotonic_s()
        async with self._probes:
            killer = await self._probe(device.folder.root)
        if killer is not None:
            reason = f"reading the index crashed the process ({killer})"
            await self._world.threads.run(device.folder.fail, reason)
            log.error("device failed", device=number, reason=reason)
            return
        with self._duty.round():
            report = await auditor.run_once(now_s - self._interval_s / 2)
        self.facts[f"device_{number}"] = asdict(report)
        self._count("payloads_damaged", report.payloads_damaged)
        found = report.payloads_damaged or report.entries_damaged or report.failures
        (log.error if found else log.info)("audited", device=number, **asdict(report))

    async def _look_for_payloads(self) -> None:
        """Search for missing payloads at the start, and after damage was found."""
        devices = list(self._node.devices.items())
        rounds = {
            number: Presence(
                self._world, device.index, device.folder.payloads, device.replica, self._duty
            )
            for number, device in devices
        }
        while True:
            self._has_damage = trio.Event()
            for number, device in devices:
                if device.replica.failed is None:
                    with isolate(f"the payload files of device {number}"):
                        self._count("payloads_gone", await rounds[number].run_once())
                        if rounds[number].is_searching:
                            self.suspect_damage()
            await rest(PRESENCE_INTERVAL_S)
            await self._has_damage.wait()
