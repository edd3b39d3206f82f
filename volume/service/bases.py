"""Bases: an image is converted once for each pool, and its volumes are clones of that disk."""

from __future__ import annotations

from collections.abc import Mapping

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
    for row in work.where(bases, image_id=image.id, pool=backend.pool):
        if row["status"] != "error":
            return row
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
    return work.create(bases, id=order.disk_id, status="creating", **told)


def prepare(work: Work, image: Image) -> Ref:
    """Have the base of an image where volumes go by default.

    Raises:
        NoHostError: there is no room for it.
    """
    backend = backends.place(work, Request(size_bytes=image.size_bytes))
    return ensure(work, backend, image, max(1, image.size_gib_min))


def listed(work: Work) -> list[Ref]:
    """Return all bases."""
    return work.rows(select(bases))


def delete(work: Work, base: Mapping[str, str]) -> None:
    """Delete a base; its clones stay."""
    work.remove(bases, base["id"])
    orders.give(work, backends.get(work, base["pool"]).name, End(disk_id=base["id"]))
