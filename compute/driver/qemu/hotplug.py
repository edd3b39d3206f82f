"""Hot-plugs vCPUs and memory, and grows disks, of a running guest. Failures raise `QmpError`."""

from __future__ import annotations

from contextlib import suppress

from atoll.qmp import Monitor, RefusedError
from compute.driver.qemu import mirror
from compute.driver.qemu.devices import MIB, dimm
from compute.driver.qemu.folder import Spec
from compute.protocol.desired_state import Disk


async def measure(monitor: Monitor, spec: Spec) -> tuple[int, tuple[int, ...]]:
    """Return a guest's vCPU count, and the sizes of its hot-plugged DIMMs in MiB."""
    if not spec.guest.grows:
        return spec.guest.vcpus, ()
    dimms = [one["data"] for one in await monitor.execute("query-memory-devices")]
    sizes_mib = tuple(one["size"] // MIB for one in sorted(dimms, key=lambda one: one["slot"]))
    return len(await monitor.execute("query-cpus-fast")), sizes_mib


async def grow(monitor: Monitor, spec: Spec, vcpus: int, memory_mib: int) -> None:
    """Hot-plug vCPUs and memory up to these totals. On cancel: it may be partly done."""
    _, dimms_mib = await measure(monitor, spec)
    if (more_mib := memory_mib - spec.guest.memory_mib - sum(dimms_mib)) > 0:
        backend, device = dimm(len(dimms_mib), more_mib)
        with suppress(RefusedError):  # no earlier attempt left one behind
            await monitor.execute("object-del", {"id": backend["id"]})
        await monitor.execute("object-add", backend)
        await monitor.execute("device_add", device)
    slots = await monitor.execute("query-hotpluggable-cpus")
    for slot in sorted(slots, key=lambda one: one["props"]["socket-id"])[:vcpus]:
        if "qom-path" not in slot:
            await monitor.execute("device_add", {"driver": slot["type"], **slot["props"]})


async def grow_disk(monitor: Monitor, disk: Disk) -> None:
    """Notify a guest that a disk grew.

    NBD sends the size only when a client connects. The server has closed the connection to force
    that, but QEMU notices only on its next read.
    """
    name = await mirror.widen(monitor, disk.id)
    await monitor.execute(
        "human-monitor-command", {"command-line": f'qemu-io {name} "read -q 0 512"'}
    )
    await monitor.execute("block_resize", {"node-name": name, "size": disk.size_bytes})
