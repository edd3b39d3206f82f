"""The slice table of a quota: which slices of it are leased to processes.

Each limited container or account has one table, an object in the system's account. It is changed
only by compare-and-swap, and never removed. If a table were removed and created again, it could
have the version of the old one, and a change would go unnoticed.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from storage.model.container import ContainerRecord
from storage.model.errors import (
    ObjectMissingError,
    OutcomeUnknownError,
    PreconditionFailedError,
    UnavailableError,
)
from storage.model.lineage import revision_of
from storage.model.object import ObjectRecord
from storage.model.quotas import Amount, Scope
from storage.model.reserved import QUOTA_SLICE_TABLES, SYSTEM_ACCOUNT
from storage.model.timestamp import Timestamp
from storage.proxy.engine import Attributes, BytesBody, Engine
from storage.proxy.system_containers import ensure_container

FORMAT: Final = "application/x-atoll-quota-ledger; version=1"


class Slice(NamedTuple):
    """A part of a quota that a process holds.

    Attributes:
        amount: the size of the part.
        expires_ms: when it expires, in milliseconds since 1970.
    """

    amount: Amount
    expires_ms: int


class SliceTable(NamedTuple):
    """The slices of a quota at some version.

    Attributes:
        version: changes with each write.
        slices: by the id of their holder.
    """

    version: Timestamp
    slices: Mapping[str, Slice]


class UnknownFormatError(UnavailableError):
    """A newer Atoll wrote the table. The operator has to upgrade this one."""


class SliceTables:
    """The slice tables of all quotas.

    Args:
        engine: the store.
    """

    def __init__(self, engine: Engine) -> None:
        self._engine = engine

    async def read(self, scope: Scope) -> SliceTable:
        """Return a table. If there is none yet, create an empty one.

        Raises:
            UnavailableError: too few replicas answer.
            UnknownFormatError: the table has an unknown format.
        """
        container = await self._container()
        record = await self._engine.object(container, scope.path)
        if record is None:
            record = await self._make(container, scope)
        return SliceTable(revision_of(record), parse_slices(record))

    async def write(self, scope: Scope, version: Timestamp, slices: Mapping[str, Slice]) -> bool:
        """Replace the slices of a table if it still has this version; return whether it did.

        If the outcome is unknown, return False, although the table may have been replaced.
        """

        def change(record: ObjectRecord) -> Attributes:
            if revision_of(record) != version:
                raise PreconditionFailedError(scope.path)
            return Attributes(FORMAT, {}, format_slices(slices))

        try:
            await self._engine.amend_object(await self._container(), scope.path, change)
        except (PreconditionFailedError, OutcomeUnknownError, ObjectMissingError):
            return False
        return True

    async def _container(self) -> ContainerRecord:
        return await ensure_container(self._engine, SYSTEM_ACCOUNT, QUOTA_SLICE_TABLES)

    async def _make(self, container: ContainerRecord, scope: Scope) -> ObjectRecord:
        def judge(current: ObjectRecord | None) -> None:
            if current is not None:
                raise PreconditionFailedError(scope.path)

        try:
            return await self._engine.put_object(
                container, scope.path, Attributes(FORMAT, {}, {}), BytesBody(), condition=judge
            )
        except PreconditionFailedError:
            record = await self._engine.object(container, scope.path)
            if record is None:
                raise UnavailableError(f"the slice table of {scope.path!r} vanished") from None
            return record


def format_slices(slices: Mapping[str, Slice]) -> dict[str, str]:
    """Return slices as they are stored: bytes, objects and expiry by holder."""
    return {
        holder: f"{amount.size_bytes} {amount.objects} {expires_ms}"
        for holder, (amount, expires_ms) in sorted(slices.items())
    }


def parse_slices(record: ObjectRecord) -> dict[str, Slice]:
    """Return the slices in a table's record.

    Raises:
        UnknownFormatError: the record has an unknown format.
    """
    if record.content_type != FORMAT:
        raise UnknownFormatError(f"the slice table of {record.name!r} is {record.content_type!r}")
    slices = {}
    for holder, value in record.given_system.items():
        size_bytes, objects, expires_ms = map(int, value.split())
        slices[holder] = Slice(Amount(size_bytes, objects), expires_ms)
    return slices
