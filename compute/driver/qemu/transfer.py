"""How a guest's state leaves one process and enters another, on this host or elsewhere.

The stream has three frames: the guest's `Spec` as it is by now, its config drive, and the end of
its console. QEMU's own migration stream follows. QEMU only ever sees one end of a socket pair.
"""

from __future__ import annotations

from dataclasses import replace

import trio

from atoll.qmp import COMMAND_DEADLINE_S, LostError, Monitor, RefusedError
from compute.driver.qemu.devices import device_id, slot_key
from compute.driver.qemu.folder import Spec
from compute.driver.qemu.hotplug import measure
from compute.driver.qemu.process import LOOK_S
from compute.driver.streams import Buffered, SocketEnd, pour
from compute.protocol.desired_state import Guest

SILENCE_S_MAX = 60.0
_PARAMETERS = {"downtime-limit": 200, "max-bandwidth": 2**34}  # in ms, and in bytes a second
_CAPABILITIES = ("events", "auto-converge")  # which slows a guest that writes faster than we send


async def present_spec(monitor: Monitor, spec: Spec) -> Spec:
    """Return what a process must be started with to have the hardware that a guest has now."""
    slots = {}
    for device in (await monitor.execute("query-pci"))[0]["devices"]:
        if key := device_id(device["qdev_id"]):
            if device["class_info"].get("desc") != "Ethernet controller":
                serial = {"path": f"/machine/peripheral/{device['qdev_id']}", "property": "serial"}
                key = await monitor.execute("qom-get", serial) or key
            slots[key] = device["slot"]
    vcpus, dimms_mib = await measure(monitor, spec)
    return replace(spec, guest=replace(spec.guest, vcpus=vcpus), dimms_mib=dimms_mib, slots=slots)


def adopt(sent: Spec, here: Spec) -> Spec:
    """Return the hardware that a guest comes with, and the disks, ports and user that it has here.

    Raises:
        RefusedError: they do not fit each other.
    """
    wanted: Guest = here.guest
    if sent.accelerator != here.accelerator:
        raise RefusedError(f"it ran with {sent.accelerator}, and this host has {here.accelerator}")
    if sorted(sent.slots) != sorted([*map(slot_key, wanted.disks), *wanted.ports]):
        raise RefusedError("it has other disks or interfaces than it is to have here")
    guest = replace(sent.guest, disks=wanted.disks, ports=wanted.ports, migration=wanted.migration)
    return replace(sent, guest=guest, user=here.user, folders=here.folders)


async def emit(monitor: Monitor, stream: Buffered) -> None:
    """Send a guest's memory; it stands still afterwards. On cancel: it goes on, or was sent.

    Raises:
        OSError: the stream broke.
        RefusedError: QEMU gave up.
        LostError: QEMU has gone.
    """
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
    """Wait until QEMU has taken in all that it was sent.

    Raises:
        LostError: it could not, and ended.
    """
    with trio.move_on_after(COMMAND_DEADLINE_S):
        while (await monitor.execute("query-status"))["status"] == "inmigrate":
            await trio.sleep(LOOK_S)
        return
    raise LostError("it does not take its memory")
