"""The states of a server in Nova's words, and how they follow from what its host tells."""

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
"""The states that say no more than what the guest does."""

POWERING_ON, POWERING_OFF, RESTORING = "powering-on", "powering-off", "restoring"
REBOOTING, REBOOTING_HARD = "rebooting", "rebooting_hard"
PAUSING, UNPAUSING, SUSPENDING, RESUMING = "pausing", "unpausing", "suspending", "resuming"
POWER_TASKS = (
    *(POWERING_ON, POWERING_OFF, RESTORING, REBOOTING, REBOOTING_HARD),
    *(PAUSING, UNPAUSING, SUSPENDING, RESUMING),
)
"""Tasks that end by what hosts tell. All others are sagas."""
DELETING, REBUILDING, MIGRATING = "deleting", "rebuilding", "migrating"
RESIZING, REVERTING, RECOVERING = "resize_migrating", "resize_reverting", "reboot_started_hard"

TRANSIENT = 503
"""The code of a fault that ends by itself, as soon as the guest is as it should be."""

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
"""The numbers that Nova has for what a guest does; 0 is for all else."""


def status_of(vm_state: str, task_state: str) -> str:
    """Return the status that users see."""
    return STATUS_OF_TASK.get(task_state) or STATUS_OF_STATE[vm_state]


def is_as_wanted(power: str, starts: int, found: Found | None) -> bool:
    """Return whether a guest does what it is to do, since the start that it is to have."""
    if power == Power.OFF:
        return found is None or found.phase is Phase.DEAD
    return found is not None and found.starts >= starts and found.phase in _PHASES[power]


@dataclass(frozen=True, slots=True)
class State:
    """Where a server stands.

    Attributes:
        vm: what it is.
        task: what is being done to it.
        power: what its guest is to do.
    """

    vm: str
    task: str
    power: str


def settle(state: State, starts: int, found: Found | None, *, may_heal: bool = False) -> State:
    """Return where a server stands once its host has told how the guest is.

    Args:
        state: where it stood.
        starts: how often it was to be started.
        found: the guest; None where there is none.
        may_heal: whether it is in an error that is transient.
    """
    is_idle = not state.task and (may_heal or state.vm in OF_POWER.values())
    if not is_idle and state.task not in POWER_TASKS:
        return state
    if is_as_wanted(state.power, starts, found):
        return State(OF_POWER[state.power], "", state.power)
    if found and found.starts >= starts and found.phase is Phase.HALTED:  # from inside
        return State(STOPPED, "", Power.OFF)
    return state
