"""Transfers a guest's state between QEMU processes, for live migration and suspend.

The stream starts with three frames: the guest's current `Spec`, its config drive, and the tail of
its console log. QEMU's own migration stream follows. QEMU only sees one end of a socket pair.
"""

from __future__ import annotations

from dataclasses import replace

import trio

from atoll.qmp import COMMAND_DEADLINE_S, LostError, Monitor, RefusedError
from compute.driver.qemu.folder import Spec
from compute.driver.qemu.hotplug import measure
from compute.driver.qemu.machine import Machine
from compute.driver.qemu.process import POLL_S
from compute.driver.qemu.slots import slot_key
from compute.driver.streams import Buffered, SocketEnd, pour
from compute.protocol.desired_state import Guest

SILENCE_S_MAX = 60.0
_PARAMETERS = {"downtime-limit": 200, "max-bandwidth": 2**34}  # in ms, and in bytes a second
_CAPABILITIES = ("events", "auto-converge")  # the latter throttles a guest that writes too fast
_TCG_TRACKS_WRITES_SINCE = (9, 0, 0)
"""Older emulators miss some writes to pages that they have sent, which corrupts the guest."""


async def present_spec(machine: Machine) -> Spec:
    """Return a spec that reproduces a guest's current hardware, including hot-plugged devices."""
    spec = machine.spec
    vcpus, dimms_mib = await measure(machine.monitor, spec)
    # Agents of earlier releases refuse the field, and the spec says all about generation 0.
    hardware = spec.guest.hardware if spec.hardware.generation else None
    guest = replace(spec.guest, vcpus=vcpus, hardware=hardware)
    return replace(spec, guest=guest, dimms_mib=dimms_mib, slots=await machine.slots())


def adopt(sent: Spec, here: Spec) -> Spec:
    """Combine the sender's hardware with the disks, ports and user that the guest has here.

    Raises:
        RefusedError: the accelerator or the set of devices differs.
    """
    desired: Guest = here.guest
    if sent.accelerator != here.accelerator:
        raise RefusedError(f"it ran with {sent.accelerator}, and this host has {here.accelerator}")
    disks = [slot_key(disk) for disk in desired.disks if not disk.is_cd]
    if sorted(sent.slots) != sorted([*disks, *desired.ports]):
        raise RefusedError("its disks or interfaces differ between the two hosts")
    guest = replace(
        sent.guest, disks=desired.disks, ports=desired.ports, migration=desired.migration
    )
    return replace(sent, guest=guest, user=here.user, folders=here.folders)


async def emit(machine: Machine, stream: Buffered) -> None:
    """Migrate a guest's memory to a stream, leaving it stopped. On cancel: it may be stopped.

    Raises:
        OSError: the stream broke.
        RefusedError: QEMU aborted the migration.
        LostError: QEMU exited.
    """
    monitor = machine.monitor
    if machine.spec.accelerator == "tcg" and monitor.version < _TCG_TRACKS_WRITES_SINCE:
        await machine.pause()
    capabilities = [{"capability": name, "state": True} for name in _CAPABILITIES]
    await monitor.execute("migrate-set-capabilities", {"capabilities": capabilities})
    await monitor.execute("migrate-set-parameters", _PARAMETERS)
    with await monitor.share_socket("state") as ours:
        await monitor.execute("migrate", {"uri": "fd:state"})
        await pour(SocketEnd(ours), stream, SILENCE_S_MAX)
    outcome = await monitor.execute("query-migrate")
    if outcome["status"] != "completed":
        raise RefusedError(outcome.get("error-desc", "its memory could not be sent"))


async def loaded(monitor: Monitor) -> None:
    """Wait until QEMU has loaded the incoming state.

    Raises:
        LostError: QEMU exited, or did not finish in time.
    """
    with trio.move_on_after(COMMAND_DEADLINE_S):
        while (await monitor.execute("query-status"))["status"] == "inmigrate":
            await trio.sleep(POLL_S)
        return
    raise LostError("QEMU did not load its memory in time")
