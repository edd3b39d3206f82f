"""Bases: an image is converted once for each pool, and its volumes are clones of that disk.

They are the hosts' cache of images: over its limit, a pool drops the least recently used.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping

from sqlalchemy import select

from volume.images import Image
from volume.model import bases
from volume.scheduler import Backend, Request
from volume.service import backends, orders
from volume.service.orders import Purpose
from volume.service.work import Ref, Work
from volume.wanted import GIB, End, Import


def ensure(work: Work, backend: Backend, image: Image, size_gib_max: int) -> Ref:
    """Return the base of an image on a back end. It may be cloned at once: orders keep their turn.

    Args:
        work: the transaction.
        backend: where it is needed.
        image: that it is made of.
        size_gib_max: at which the conversion is stopped.
    """
    used = {"size_bytes": image.disk_size_bytes, "used_ms": work.now_ms}
    for row in work.where(bases, image_id=image.id, pool=backend.pool):
        if row["status"] != "error":
            work.change(bases, row["id"], **used)
            return row | used
        delete(work, row)
    order = Import(
        disk_id=work.new_id(),
        size_bytes=size_gib_max * GIB,
        image_id=image.id,
        image_size_bytes=image.size_bytes,
        place=image.place,
        digest=image.digest,
        is_raw=image.is_raw,
        is_wrapped=image.is_wrapped,
    )
    orders.give(work, backend.name, order, order.disk_id, Purpose.BASE)
    told = {"image_id": image.id, "pool": backend.pool}
    return work.create(bases, id=order.disk_id, status="creating", **told, **used)


def prepare(work: Work, image: Image, host: str = "") -> Ref:
    """Have the base of an image where volumes go by default: those of a host, or of any.

    Raises:
        NoHostError: there is no room for it.
    """
    backend = backends.place(work, Request(size_bytes=image.size_bytes, host=host))
    return ensure(work, backend, image, max(1, image.size_gib_min))


def listed(work: Work) -> list[Ref]:
    """Return all bases."""
    return work.rows(select(bases))


def surplus(found: Iterable[Ref], size_bytes_max: int, pinned: Collection[str] = ()) -> list[Ref]:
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


def evict(work: Work, image_id: str) -> None:
    """Delete the bases of an image in all pools."""
    for base in work.where(bases, image_id=image_id):
        delete(work, base)


def delete(work: Work, base: Mapping[str, str]) -> None:
    """Delete a base; its clones stay."""
    work.remove(bases, base["id"])
    orders.give(work, backends.get(work, base["pool"]).name, End(disk_id=base["id"]))
