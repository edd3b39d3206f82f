"""Nova's server states, and the transitions that hosts' reports cause."""

from __future__ import annotations

from dataclasses import dataclass

from compute.driver.interface import Found, Phase
from compute.protocol.desired_state import Power

BUILDING, ACTIVE, STOPPED, PAUSED = "building", "active", "stopped", "paused"
SUSPENDED, RESCUED, RESIZED = "suspended", "rescued", "resized"
SHELVED, OFFLOADED = "shelved", "shelved_offloaded"
ERROR, SOFT_DELETED, DELETED = "error", "soft-delete", "deleted"
OF_POWER: dict[str, str] = {
    Power.ON: ACTIVE,
    Power.OFF: STOPPED,
    Power.PAUSED: PAUSED,
    Power.SUSPENDED: SUSPENDED,
}
"""The `vm_state` for each power state, when nothing else applies to a server."""

POWERING_ON, POWERING_OFF, RESTORING = "powering-on", "powering-off", "restoring"
REBOOTING, REBOOTING_HARD = "rebooting", "rebooting_hard"
PAUSING, UNPAUSING, SUSPENDING, RESUMING = "pausing", "unpausing", "suspending", "resuming"
POWER_TASKS = (
    *(POWERING_ON, POWERING_OFF, RESTORING, REBOOTING, REBOOTING_HARD),
    *(PAUSING, UNPAUSING, SUSPENDING, RESUMING),
)
"""The tasks that a host's report completes. All other tasks belong to sagas."""
DELETING, REBUILDING, MIGRATING = "deleting", "rebuilding", "migrating"
RESIZING, REVERTING, RECOVERING = "resize_migrating", "resize_reverting", "reboot_started_hard"
SWAPPING = "swapping_volume"

TRANSIENT = 503
"""The code of a fault that clears once the guest reaches its desired state."""

STATUS_OF_TASK = {
    REBOOTING: "REBOOT",
    REBOOTING_HARD: "HARD_REBOOT",
    RECOVERING: "HARD_REBOOT",
    REBUILDING: "REBUILD",
    MIGRATING: "MIGRATING",
    RESIZING: "RESIZE",
    REVERTING: "REVERT_RESIZE",
}
STATUS_OF_STATE = {
    BUILDING: "BUILD",
    ACTIVE: "ACTIVE",
    STOPPED: "SHUTOFF",
    PAUSED: "PAUSED",
    SUSPENDED: "SUSPENDED",
    RESCUED: "RESCUE",
    RESIZED: "VERIFY_RESIZE",
    SHELVED: "SHELVED",
    OFFLOADED: "SHELVED_OFFLOADED",
    ERROR: "ERROR",
    SOFT_DELETED: "SOFT_DELETED",
    DELETED: "DELETED",
}
_PHASES: dict[str, tuple[Phase, ...]] = {
    Power.ON: (Phase.RUNNING,),
    Power.PAUSED: (Phase.PAUSED, Phase.READY, Phase.ARRIVED),
    Power.SUSPENDED: (Phase.SAVED,),
}
POWER_STATES: dict[str, int] = {
    **dict.fromkeys((Phase.RUNNING, Phase.STALLED), 1),
    **dict.fromkeys(_PHASES[Power.PAUSED], 3),
    **dict.fromkeys((Phase.HALTED, Phase.DEAD), 4),
    Phase.BROKEN: 6,
    Phase.SAVED: 7,
}
"""Nova's `power_state` number for each phase of a guest. All other phases are 0."""


def status_of(vm_state: str, task_state: str) -> str:
    """Return the status that users see."""
    return STATUS_OF_TASK.get(task_state) or STATUS_OF_STATE[vm_state]


def is_as_desired(power: str, starts: int, guest: Found | None) -> bool:
    """Return whether a guest is in the desired power state, after all requested starts."""
    if power == Power.OFF:
        return guest is None or guest.phase is Phase.DEAD
    return guest is not None and guest.starts >= starts and guest.phase in _PHASES[power]


@dataclass(frozen=True, slots=True)
class State:
    """A server's `vm_state`, its `task_state`, and its guest's desired power state."""

    vm: str
    task: str
    power: str


def reconcile(state: State, starts: int, guest: Found | None, *, may_heal: bool = False) -> State:
    """Return a server's new state, given its host's report.

    Args:
        starts: how many starts were requested.
        guest: the reported guest, or None if the host does not have it.
        may_heal: whether the server is in a transient error.
    """
    is_idle = not state.task and (may_heal or state.vm in OF_POWER.values())
    if not is_idle and state.task not in POWER_TASKS:
        return state
    if is_as_desired(state.power, starts, guest):
        return State(OF_POWER[state.power], "", state.power)
    if guest and guest.starts >= starts and guest.phase is Phase.HALTED:  # shut itself down
        return State(STOPPED, "", Power.OFF)
    return state
