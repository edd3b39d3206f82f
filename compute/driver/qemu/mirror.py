"""Mirrors a running guest's disk to another export, and switches over. Failures raise `QmpError`.

All state is in QEMU, so an agent can continue after a crash between any two commands:

1. `start` opens the target as the disk's second node. The job `copy` mirrors to it.
2. `sync` pauses the guest, and ends `copy` with equal disks. The job `flush` has nothing to copy;
   it becomes ready only if the target confirms a flush, which the end of `copy` does not check.
3. `switch` completes `flush`, which puts the target in place of the source.
4. `clear` removes the jobs, and the node that the guest does not use.

A job's id names its target. `copy` stays until step 4, so that a later agent knows the target.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace

import trio

from atoll.qmp import LostError, Monitor, RefusedError
from compute.driver.interface import Mirror, MirrorPhase, mirror_key
from compute.driver.qemu.devices import device_name, disk_node, explain, node_names
from compute.driver.qemu.process import POLL_S
from compute.protocol.desired_state import Disk

JOB_DEADLINE_S = 20.0
"""How long a job may take to end or to flush while the guest is paused."""
_COPY, _FLUSH = "copy", "flush"
_COPYING, _READY, _CONCLUDED = ("created", "running", "paused"), ("ready", "standby"), "concluded"


@dataclass(frozen=True, slots=True)
class _Job:
    """A job of QEMU. `prefix` is "NODE.KEY": the target's node and its `mirror_key`."""

    prefix: str
    kind: str
    status: str
    error: str

    @property
    def id(self) -> str:
        return f"{self.prefix}.{self.kind}"

    @property
    def node(self) -> str:
        return self.prefix.partition(".")[0]


async def observe(monitor: Monitor, disk_id: str) -> Mirror:
    """Return the state of the mirror of a disk that has two nodes."""
    jobs = await _jobs(monitor, disk_id)
    copy, flush = jobs.get(_COPY), jobs.get(_FLUSH)
    if copy is None:
        return Mirror(target="", phase=MirrorPhase.FAILED, reason="the copy was interrupted")
    target = copy.prefix.partition(".")[2]
    if reason := copy.error or (flush.error if flush else ""):
        return Mirror(target=target, phase=MirrorPhase.FAILED, reason=reason)
    if copy.status == _CONCLUDED and (await monitor.execute("query-status"))["running"]:
        return Mirror(target=target, phase=MirrorPhase.FAILED, reason="the guest was resumed")
    if flush and flush.status in _READY:
        return Mirror(target=target, phase=MirrorPhase.SYNCED)
    phase = MirrorPhase.COPYING if copy.status in _COPYING else MirrorPhase.READY
    return Mirror(target=target, phase=phase)


async def start(monitor: Monitor, disk: Disk, folders: Mapping[str, int]) -> None:
    """Start to copy a disk to its `swap_uri`, unless it has a mirror."""
    if await _jobs(monitor, disk.id):
        return
    await clear(monitor, disk.id)
    source = await _attached_node(monitor, disk.id)
    (node,) = set(node_names(disk.id)) - {source}
    export = disk_node(replace(disk, uri=disk.swap_uri), folders)
    try:
        await monitor.execute("blockdev-add", {**export, "node-name": node})
        sizes_bytes = await node_sizes(monitor)
        if sizes_bytes[node] > sizes_bytes[source]:  # QEMU mirrors only between equal sizes
            await monitor.execute("blockdev-del", {"node-name": node})
            window = {**_window(node), "size": sizes_bytes[source]}
            window["file"] = {**export, "node-name": window["file"]}
            await monitor.execute("blockdev-add", window)
        prefix = f"{node}.{mirror_key(disk.swap_uri)}"
        await _start_job(monitor, source, prefix, _COPY)
    except RefusedError as error:
        await clear(monitor, disk.id)
        raise RefusedError(explain(str(error), folders)) from error


async def sync(monitor: Monitor, disk_id: str) -> None:
    """Pause the guest, and make the target of a ready mirror a durable copy of the disk."""
    await monitor.execute("stop")
    copy = await _wait(monitor, disk_id, _COPY, (*_READY, _CONCLUDED))
    if copy.status != _CONCLUDED:  # for a ready mirror, this means to finish without switching
        await monitor.execute("block-job-cancel", {"device": copy.id})
    if error := (await _wait(monitor, disk_id, _COPY, [_CONCLUDED])).error:
        raise RefusedError(error)
    await _flush(monitor, disk_id, copy.prefix)


async def switch(monitor: Monitor, disk_id: str) -> None:
    """Make the paused guest use the target of a synced mirror, and close the source."""
    copy = (await _jobs(monitor, disk_id)).get(_COPY)
    if copy and await _attached_node(monitor, disk_id) != copy.node:
        flush = await _flush(monitor, disk_id, copy.prefix)
        await monitor.execute("job-complete", {"id": flush.id})
        flush = await _wait(monitor, disk_id, _FLUSH, [_CONCLUDED])
        if await _attached_node(monitor, disk_id) != copy.node:
            raise RefusedError(flush.error or "QEMU did not switch to the new disk")
    await clear(monitor, disk_id)


async def clear(monitor: Monitor, disk_id: str) -> None:
    """Cancel a disk's jobs, and close those of its nodes that no device uses."""
    jobs = await _jobs(monitor, disk_id)
    for job in (jobs[kind] for kind in (_FLUSH, _COPY) if kind in jobs):
        with suppress(RefusedError):  # it has concluded
            await monitor.execute("job-cancel", {"id": job.id})
        await _wait(monitor, disk_id, job.kind, [_CONCLUDED])
        await monitor.execute("job-dismiss", {"id": job.id})
    for node in node_names(disk_id):
        with suppress(RefusedError):  # it is in use, or does not exist
            await monitor.execute("blockdev-del", {"node-name": node})


async def widen(monitor: Monitor, disk_id: str) -> str:
    """Let a disk use all of a larger export that it was mirrored to; return its node."""
    node = await _attached_node(monitor, disk_id)
    window = _window(node)
    if window["file"] in await node_sizes(monitor):
        await monitor.execute("blockdev-reopen", {"options": [window]})
    return node


def _window(node: str) -> dict[str, object]:
    """Return the options of a node that can limit the size of the export below it."""
    return {"driver": "raw", "node-name": node, "file": f"{node}e", "discard": "unmap"}


async def _flush(monitor: Monitor, disk_id: str, prefix: str) -> _Job:
    """Return the job `flush` once it is ready. One that has failed is started again."""
    job = (await _jobs(monitor, disk_id)).get(_FLUSH)
    if job and job.status == _CONCLUDED:
        await monitor.execute("job-dismiss", {"id": job.id})
    if job is None or job.status == _CONCLUDED:
        await _start_job(monitor, await _attached_node(monitor, disk_id), prefix, _FLUSH)
    job = await _wait(monitor, disk_id, _FLUSH, (*_READY, _CONCLUDED))
    if job.status == _CONCLUDED:
        raise RefusedError(job.error)
    return job


async def _start_job(monitor: Monitor, source: str, prefix: str, kind: str) -> None:
    arguments = {
        "job-id": f"{prefix}.{kind}",
        "device": source,
        "target": prefix.partition(".")[0],
        "sync": "full" if kind == _COPY else "none",
        "copy-mode": "write-blocking",  # or a guest that keeps writing could outrun the copy
        "auto-dismiss": False,
    }
    await monitor.execute("blockdev-mirror", arguments)


async def _wait(monitor: Monitor, disk_id: str, kind: str, statuses: Collection[str]) -> _Job:
    with trio.move_on_after(JOB_DEADLINE_S):
        while job := (await _jobs(monitor, disk_id)).get(kind):
            if job.status in statuses:
                return job
            await trio.sleep(POLL_S)
        raise RefusedError("its disk is not being copied")
    raise LostError(f"the {kind} of its disk did not finish within {JOB_DEADLINE_S:g} s")


async def _jobs(monitor: Monitor, disk_id: str) -> dict[str, _Job]:
    """Return the jobs of a disk by their kind."""
    jobs = {}
    for entry in await monitor.execute("query-jobs"):
        prefix, _, kind = entry["id"].rpartition(".")
        if prefix.startswith(device_name(disk_id)):
            jobs[kind] = _Job(prefix, kind, entry["status"], entry.get("error", ""))
    return jobs


async def _attached_node(monitor: Monitor, disk_id: str) -> str:
    """Return the node that the guest's device reads and writes."""
    for entry in await monitor.execute("query-block"):
        if (node := entry.get("inserted", {}).get("node-name")) in node_names(disk_id):
            return str(node)
    raise RefusedError("the disk is not attached")


async def node_sizes(monitor: Monitor) -> dict[str, int]:
    """Return the size in bytes of each block node, by name."""
    nodes = await monitor.execute("query-named-block-nodes", {"flat": True})
    return {node["node-name"]: node["image"]["virtual-size"] for node in nodes}
