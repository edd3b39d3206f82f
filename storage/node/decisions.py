"""Decides once which rings come next, by a compare-and-swap on an object in the store itself.

The object holds the complete rings. So a step takes effect even if the process that decided on it
dies at once.
"""

from __future__ import annotations

from dataclasses import replace

from atoll.errors import RefusedError
from storage.model.container import ContainerRecord
from storage.model.errors import ObjectMissingError, PreconditionFailedError
from storage.model.object import ObjectRecord
from storage.model.path import PathHasher
from storage.model.policies import Policies
from storage.model.reserved import RINGS, SYSTEM_ACCOUNT
from storage.placement.rings import CONTAINERS
from storage.placement.rings_file import RingsFile, Stage
from storage.proxy.engine import Attributes, BytesBody, Engine
from storage.proxy.system_containers import ensure_container

NAME = "newest"
FORMAT = "application/x-atoll-rings; version=1"
ATTEMPTS_MAX = 8
_EPOCH = "epoch"


def record_hashes(hasher: PathHasher, policies: Policies) -> dict[str, bytes]:
    """Return the hashes of the object and of its container, by the name of their ring."""
    return {
        CONTAINERS: hasher(SYSTEM_ACCOUNT, RINGS),
        policies[0].ring_name: hasher(SYSTEM_ACCOUNT, RINGS, NAME),
    }


class Decisions:
    """The newest rings that were decided on.

    Args:
        engine: the store.
    """

    def __init__(self, engine: Engine) -> None:
        self._engine = engine

    async def newest(self, epoch: int) -> RingsFile | None:
        """Return the newest rings if they are newer than the epoch, else None.

        Raises:
            RefusedError: the stored rings are damaged.
        """
        container = await self._engine.container(SYSTEM_ACCOUNT, RINGS)
        record = None if container is None else await self._engine.object(container, NAME)
        if container is None or record is None or _epoch_of(record) <= epoch:
            return None
        try:
            return RingsFile.load(await read_payload(self._engine, container, record))
        except ObjectMissingError:
            return None  # replaced in the meantime; the next look finds the new one

    async def is_current(self, epoch: int) -> bool:
        """Return whether no rings after an epoch were decided on."""
        container = await self._engine.container(SYSTEM_ACCOUNT, RINGS)
        record = None if container is None else await self._engine.object(container, NAME)
        return record is None or _epoch_of(record) <= epoch

    async def decide(self, file: RingsFile) -> bool:
        """Propose the next rings; return whether these, and no others, were chosen.

        Raises:
            OutcomeUnknownError: they may have been chosen or not; reading again tells.
        """

        def is_next(current: ObjectRecord | None, /) -> None:
            # The stored epoch lags if `atoll cluster init` or `recover` wrote the last rings.
            if current is not None and _epoch_of(current) >= file.epoch:
                raise PreconditionFailedError("other rings were decided on")

        container = await ensure_container(self._engine, SYSTEM_ACCOUNT, RINGS)
        data = file.dump()
        try:
            await self._engine.put_object(
                container,
                NAME,
                Attributes(FORMAT, {}, {_EPOCH: str(file.epoch)}),
                BytesBody(data),
                size_bytes=len(data),
                condition=is_next,
            )
        except PreconditionFailedError:
            return False
        return True

    async def start_change(self, base: RingsFile, file: RingsFile) -> RingsFile | None:
        """Propose a change, and return the rings that start it; None if another change came first.

        Planning can take longer than the time between two fences. These change only the epoch and
        the floor, so a plan for rings at rest stays valid. Raises as `decide`.

        Args:
            base: the rings from which it was planned.
        """
        for _ in range(ATTEMPTS_MAX):
            if await self.decide(file):
                return file
            if base.stage is not Stage.REST:
                break
            if (newest := await self.newest(base.epoch)) is None:
                continue  # they were replaced during the read
            if newest != replace(
                base, cluster_id=file.cluster_id, epoch=newest.epoch, floor=newest.floor
            ):
                break
            file = replace(file, epoch=newest.epoch + 1, floor=newest.floor)
        return None


async def read_payload(engine: Engine, container: ContainerRecord, record: ObjectRecord) -> bytes:
    """Return all bytes of an object.

    Raises:
        ObjectMissingError: it was replaced or deleted.
    """
    async with engine.open(container, record) as payload:
        if payload.whole is not None:
            return bytes(payload.whole)
        return b"".join([bytes(one) async for one in payload.read(0, record.size_bytes)])


def _epoch_of(record: ObjectRecord) -> int:
    if record.content_type != FORMAT:
        raise RefusedError(f"the newest rings are {record.content_type!r}; this program is older")
    return int(record.system[_EPOCH])
