"""The cache of bases. A base is an image converted to a disk, once per pool; volumes clone it.

A pool that exceeds its limit evicts its least recently used bases.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable

from volume.clients.images import Image
from volume.model import BaseRow, bases
from volume.protocol import GIB, Delete, Import
from volume.service import backends, tasks
from volume.service.scheduler import Backend, Request
from volume.service.tasks import Purpose
from volume.service.transaction import Transaction


def ensure(tx: Transaction, backend: Backend, image: Image, size_gib_max: int) -> BaseRow:
    """Return an image's base on a back end, and queue its creation if there is none.

    A clone of it may be queued at once, because tasks on one disk run in order. The conversion
    fails if the disk would exceed `size_gib_max`.
    """
    used = {"size_bytes": image.disk_size_bytes, "used_ms": tx.now_ms}
    for row in tx.where(bases, image_id=image.id, pool=backend.pool):
        if row["status"] != "error":
            tx.change(bases, row["id"], **used)
            return tx.get(bases, row["id"])
        delete(tx, row)
    task = Import(
        disk_id=tx.new_id(),
        size_bytes=size_gib_max * GIB,
        image_id=image.id,
        image_size_bytes=image.size_bytes,
        place=image.location,
        digest=image.digest,
        is_raw=image.is_raw,
        is_wrapped=image.is_wrapped,
    )
    tasks.enqueue(tx, backend.name, task, task.disk_id, Purpose.BASE)
    columns = {"image_id": image.id, "pool": backend.pool}
    return tx.create(bases, id=task.disk_id, status="creating", **columns, **used)


def prepare(tx: Transaction, image: Image, host: str = "") -> BaseRow:
    """Create an image's base on the default back end of `host`, or of any host.

    Raises:
        NoHostError: no back end has the capacity.
    """
    backend = backends.schedule(tx, Request(size_bytes=image.size_bytes, host=host))
    return ensure(tx, backend, image, max(1, image.size_gib_min))


def listed(tx: Transaction) -> list[BaseRow]:
    """Return all bases."""
    return tx.where(bases)


def surplus(
    candidates: Iterable[BaseRow], size_bytes_max: int, pinned: Collection[str] = ()
) -> list[BaseRow]:
    """Return the bases to evict so that each pool is within a limit.

    The bases of pinned images are kept. So is each pool's most recently used base, or an image
    larger than the limit would be converted again for every volume.
    """
    ready = sorted(
        (base for base in candidates if base["status"] == "available"),
        key=lambda base: base["used_ms"],
    )
    latest = {base["pool"]: base for base in ready}
    used_bytes: Counter[str] = Counter()
    for base in ready:
        used_bytes[base["pool"]] += base["size_bytes"]
    evicted = []
    for base in ready:
        stays = base["image_id"] in pinned or base is latest[base["pool"]]
        if used_bytes[base["pool"]] > size_bytes_max and not stays:
            used_bytes[base["pool"]] -= base["size_bytes"]
            evicted.append(base)
    return evicted


def evict(tx: Transaction, image_id: str) -> None:
    """Delete the bases of an image in all pools."""
    for base in tx.where(bases, image_id=image_id):
        delete(tx, base)


def delete(tx: Transaction, base: BaseRow) -> None:
    """Delete a base; its clones are not affected."""
    tx.remove(bases, base["id"])
    tasks.enqueue(tx, backends.get(tx, base["pool"]).name, Delete(disk_id=base["id"]))
