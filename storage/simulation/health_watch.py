"""Compares the verdict of `atoll status` with the faults that the run has injected."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

import trio

from storage.fleet.health import check_counts, check_fleet
from storage.fleet.status import fleet_status
from storage.node.report import Report
from storage.simulation.activity import Activity, RunContext
from storage.simulation.checker import ViolationError
from storage.simulation.cluster import Cluster
from storage.simulation.deaths import DEVICE_DIES, NODE_DIES, RETURNS
from storage.simulation.faults import (
    CLOCKS_SKEWED,
    CREATION_STALLS,
    DELETION_STALLS,
    SLOW_LINK,
    WRITER_STALLS,
)
from storage.simulation.inspection import expect
from storage.simulation.machine import Machine

SHARE = 0.06
LOOK_S = 2.0
RECOVERY_S_MAX = 120
SURVIVED = frozenset(
    (
        *("worker dies at a step", "worker is killed", "client hangs up", "a connection breaks"),
        *("a node is cut off", "a node is cut off one way", SLOW_LINK, CLOCKS_SKEWED),
        *("an operator changes the devices", "an operator cancels a change"),
        *(DEVICE_DIES, NODE_DIES, RETURNS, "an operator removes a dead device"),
        *(CREATION_STALLS, DELETION_STALLS, WRITER_STALLS),
    )
)
"""The faults that leave a readable copy of everything, though perhaps not for every node."""
_LOSSES = ("unreadable", "objects_lost")


class HealthWatch(Activity):
    """Reads the status as a node would that reaches all others, so network faults hide nothing."""

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        run.cluster.need_jobs("ledger")
        run.cluster.faults.kinds &= SURVIVED  # any other fault could explain every verdict

    @classmethod
    def is_wanted(cls, run: RunContext) -> bool:
        """Return true for some runs with several copies."""
        return run.cluster.shape.replicas > 1 and run.draws("health", SHARE)

    async def background(self) -> None:
        """Check that no loss is reported, and that a dead device is."""
        while True:
            await trio.sleep(LOOK_S)
            fleet = status_of(self._run.cluster)
            for reason in check_counts(fleet):
                expect(reason.check not in _LOSSES, f"no fault explains this: {reason.message}")
            if dead := self._dead(fleet):
                expect(dead <= _devices_down(fleet), f"health misses one of dead devices {dead}")
                self._run.outcomes["health: a dead device was reported"] += 1

    async def check_at_rest(self) -> None:
        """Wait until the status shows the dead devices, and nothing else that is wrong."""
        for _ in range(RECOVERY_S_MAX):
            if not (problems := list(self._errors(status_of(self._run.cluster)))):
                self._run.outcomes["health: all is well"] += 1
                return
            await trio.sleep(1)
        raise ViolationError(f"the cluster has healed, but health is wrong: {problems}")

    def _errors(self, fleet: Mapping[str, Any]) -> Iterator[str]:
        """Yield what is untrue in the status of a healed cluster."""
        yield from (reason.message for reason in check_counts(fleet))
        dead, count = self._dead(fleet), fleet["durability"]
        if (down := _devices_down(fleet)) != dead:
            yield f"devices {down} are down, but {dead} are dead"
        if not count or not dead <= set(count["silent"]):
            yield f"devices {dead} are dead, and the count of copies is {count}"

    def _dead(self, fleet: Mapping[str, Any]) -> set[int]:
        return {device["device"] for device in fleet["devices"]} & self._run.cluster.absent


def status_of(cluster: Cluster) -> dict[str, Any]:
    """Return the status of the fleet at this moment."""
    rings = cluster.newest
    reports: dict[str, Report | None] = dict.fromkeys(rings.members)
    for machine in cluster.machines:
        if machine.host.is_up and machine.host.address in reports:
            reports[machine.host.address] = _report(machine)
    return fleet_status(rings, reports, {})


def _report(machine: Machine) -> Report:
    """Return a supervisor's report. A process is starting until it has a status."""
    roles = [
        {
            "role": process.name.partition("-")[0],
            "name": process.name,
            "phase": "running" if status else "starting",
            "reason": "",
            "status": status,
        }
        for process, status in machine.statuses().items()
    ]
    return {"is_up": True, "is_stopping": False, "listen": "", "uptime_s": 0, "roles": roles}


def _devices_down(fleet: Mapping[str, Any]) -> set[int]:
    """Return the devices that health calls down."""
    reasons = check_fleet(fleet, clock_drift_s_max=0)
    return {int(one.message.split()[1]) for one in reasons if one.check == "device_down"}
