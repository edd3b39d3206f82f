"""Bases: an image is converted once for each pool, and its volumes are clones of that disk.

They are the hosts' cache of images: over its limit, a pool drops the least recently used.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping

from sqlalchemy import select

from atoll.json_types import Json
from volume.clients.images import Image
from volume.model import bases
from volume.protocol import GIB, End, Import
from volume.service import backends, tasks
from volume.service.scheduler import Backend, Request
from volume.service.tasks import Purpose
from volume.service.transaction import Transaction


def ensure(tx: Transaction, backend: Backend, image: Image, size_gib_max: int) -> Json:
    """Return the base of an image on a back end. It may be cloned at once: orders keep their turn.

    Args:
        tx: the transaction.
        backend: where it is needed.
        image: that it is made of.
        size_gib_max: at which the conversion is stopped.
    """
    used = {"size_bytes": image.disk_size_bytes, "used_ms": tx.now_ms}
    for row in tx.where(bases, image_id=image.id, pool=backend.pool):
        if row["status"] != "error":
            tx.change(bases, row["id"], **used)
            return row | used
        delete(tx, row)
    order = Import(
        disk_id=tx.new_id(),
        size_bytes=size_gib_max * GIB,
        image_id=image.id,
        image_size_bytes=image.size_bytes,
        place=image.place,
        digest=image.digest,
        is_raw=image.is_raw,
        is_wrapped=image.is_wrapped,
    )
    tasks.give(tx, backend.name, order, order.disk_id, Purpose.BASE)
    told = {"image_id": image.id, "pool": backend.pool}
    return tx.create(bases, id=order.disk_id, status="creating", **told, **used)


def prepare(tx: Transaction, image: Image, host: str = "") -> Json:
    """Have the base of an image where volumes go by default: those of a host, or of any.

    Raises:
        NoHostError: there is no room for it.
    """
    backend = backends.place(tx, Request(size_bytes=image.size_bytes, host=host))
    return ensure(tx, backend, image, max(1, image.size_gib_min))


def listed(tx: Transaction) -> list[Json]:
    """Return all bases."""
    return tx.rows(select(bases))


def surplus(found: Iterable[Json], size_bytes_max: int, pinned: Collection[str] = ()) -> list[Json]:
    """Return the bases that have to go, so that each pool is within a limit.

    Those of pinned images stay. So does a pool's most recently used, or an image over the limit
    would be converted for every volume.
    """
    ready = sorted(
        (one for one in found if one["status"] == "available"), key=lambda one: one["used_ms"]
    )
    latest = {one["pool"]: one for one in ready}
    held: Counter[str] = Counter()
    for one in ready:
        held[one["pool"]] += one["size_bytes"]
    going = []
    for one in ready:
        stays = one["image_id"] in pinned or one is latest[one["pool"]]
        if held[one["pool"]] > size_bytes_max and not stays:
            held[one["pool"]] -= one["size_bytes"]
            going.append(one)
    return going


def evict(tx: Transaction, image_id: str) -> None:
    """Delete the bases of an image in all pools."""
    for base in tx.where(bases, image_id=image_id):
        delete(tx, base)


def delete(tx: Transaction, base: Mapping[str, str]) -> None:
    """Delete a base; its clones stay."""
    tx.remove(bases, base["id"])
    tasks.give(tx, backends.get(tx, base["pool"]).name, End(disk_id=base["id"]))
