"""Hot-plugs vCPUs and memory, and grows disks, of a running guest. Failures raise `QmpError`."""

from __future__ import annotations

from contextlib import suppress

from atoll.qmp import Monitor, RefusedError
from compute.driver.qemu.devices import MIB, device_name, dimm
from compute.driver.qemu.folder import Spec
from compute.protocol.desired_state import Disk


async def measure(monitor: Monitor, spec: Spec) -> tuple[int, tuple[int, ...]]:
    """Return how many processors a guest has, and the sizes of its added memory in MiB."""
    if not spec.guest.grows:
        return spec.guest.vcpus, ()
    dimms = [one["data"] for one in await monitor.execute("query-memory-devices")]
    sizes_mib = tuple(one["size"] // MIB for one in sorted(dimms, key=lambda one: one["slot"]))
    return len(await monitor.execute("query-cpus-fast")), sizes_mib


async def grow(monitor: Monitor, spec: Spec, vcpus: int, memory_mib: int) -> None:
    """Plug in what a guest lacks of a size. On cancel: it has a part of that."""
    _, dimms_mib = await measure(monitor, spec)
    if (more_mib := memory_mib - spec.guest.memory_mib - sum(dimms_mib)) > 0:
        backend, device = dimm(len(dimms_mib), more_mib)
        with suppress(RefusedError):  # none is left of an earlier attempt
            await monitor.execute("object-del", {"id": backend["id"]})
        await monitor.execute("object-add", backend)
        await monitor.execute("device_add", device)
    places = await monitor.execute("query-hotpluggable-cpus")
    for place in sorted(places, key=lambda one: one["props"]["socket-id"])[:vcpus]:
        if "qom-path" not in place:
            await monitor.execute("device_add", {"driver": place["type"], **place["props"]})


async def grow_disk(monitor: Monitor, disk: Disk) -> None:
    """Tell a guest that a disk grew.

    NBD tells a size only to who connects. The disk's server has hung up for that, but QEMU notices
    only when it next reads.
    """
    name = device_name(disk.id)
    await monitor.execute(
        "human-monitor-command", {"command-line": f'qemu-io {name} "read -q 0 512"'}
    )
    await monitor.execute("block_resize", {"node-name": name, "size": disk.size_bytes})
