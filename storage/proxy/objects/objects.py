"""Looks up the records of objects."""

from __future__ import annotations

from functools import partial

from storage.model.container import ContainerRecord
from storage.model.errors import (
    MovedError,
    UnavailableError,
)
from storage.model.object import (
    ObjectRecord,
)
from storage.proxy.agreement.name import Name
from storage.proxy.agreement.request_scope import request_scope
from storage.proxy.engine import Lookup, OpenedPayload
from storage.proxy.objects.move_follower import MoveFollower
from storage.proxy.objects.stored import StoredPayloads
from storage.proxy.payloads.reading import InlinePayload
from storage.proxy.registers.records import Records
from storage.replica import reads


class Objects:
    """Finds the versions of a name, in whichever storage policy it lives."""

    def __init__(self, records: Records, payloads: StoredPayloads, moves: MoveFollower) -> None:
        self._moves = moves
        self._placement = records.context.placement
        self._voters = records.context.voters
        self._reachable = records.reachable
        self._registers = records.registers
        self._writes = records.writes
        self._recorder = records.recorder
        self._payloads = payloads

    async def find(
        self, container: ContainerRecord, name: str, version: bytes | None = None
    ) -> ObjectRecord | None:
        """Return an object's current record, or a version; see `Engine.object`."""
        record = await self.trace(container, name, version)
        return record if self._is_shown(record, container, version) else None

    def _is_shown(
        self, record: ObjectRecord | None, container: ContainerRecord, version: bytes | None
    ) -> bool:
        if version is None:
            return self._recorder.lives(record, container)
        return self._recorder.is_there(record, container)

    async def find_current(self, container: ContainerRecord, name: str) -> ObjectRecord | None:
        """Return an object's current record, or the delete marker that hides it."""
        record = await self.trace(container, name)
        return record if self._recorder.is_there(record, container) else None

    async def trace(
        self, container: ContainerRecord, name: str, version: bytes | None = None
    ) -> ObjectRecord | None:
        """Return a version, or the tombstone that is left of it."""
        if request_scope.get() is None:
            return await self._moves.read(container, partial(self._trace, name, version))
        if container.is_moving:
            return await self._trace(name, version, container)
        return await self._read(container, name, version)

    async def _trace(
        self, name: str, version: bytes | None, container: ContainerRecord
    ) -> ObjectRecord | None:
        if container.is_moving:
            return (await self._read_moving(container, name, version))[1]
        return await self._read(container, name, version)

    async def all_copies(self, container: ContainerRecord, name: str) -> list[ObjectRecord]:
        """See `Engine.all_copies`."""
        return await self._moves.read(container, partial(self._copies, name)) or []

    async def _copies(self, name: str, container: ContainerRecord) -> list[ObjectRecord] | None:
        copies: list[ObjectRecord] = []
        for view in (container, container.moved) if container.is_moving else (container,):
            copies += await self._read_all_voters(self._writes.name(view, name))
        return [record for record in copies if record.container_id == container.id] or None

    async def _read_all_voters(self, name: Name) -> list[ObjectRecord]:
        answers = await self._voters.read(
            name.voters, lambda replica: replica.read(reads.RECORDS, name.prefix), everyone=True
        )
        if len(answers) < len(name.voters):
            raise UnavailableError("a device that may hold a record of the object is down")
        return [record for records in answers.values() for record in records]

    async def _read_moving(
        self, container: ContainerRecord, name: str, version: bytes | None
    ) -> tuple[ContainerRecord, ObjectRecord | None]:
        """Return the container with the policy in which a name lives, and the record there."""
        try:
            record = await self._read(container, name, version)
            await self._read(container, name)  # still here, so what was read is valid
        except MovedError:
            return container.moved, await self._read(container.moved, name, version)
        return container, record

    async def _read(
        self, container: ContainerRecord, name: str, version: bytes | None = None
    ) -> ObjectRecord | None:
        """Return an object's record in any state, for a reader; some policies allow stale ones."""
        where = self._writes.name(container, name)
        try:
            if version is None:
                return await self._registers.current(where)
            return await self._registers.version(where, version)
        except UnavailableError as error:
            return await self._reachable.object(container, where, version, error)

    async def peek(
        self, container: ContainerRecord, name: str, with_payload: bool
    ) -> Lookup | None:
        """Look an object up in a container that may be outdated; None if one read cannot tell."""
        if container.is_moving or container.policy not in self._placement.policies:
            return None
        where = self._writes.name(container, name)
        answer = await self._registers.peek(where, with_payload)
        if answer is None:
            return None
        record, whole = answer[0].head, answer[1]
        if record is None or not self._recorder.lives(record, container):
            return Lookup(container)
        return Lookup(container, record, self._open(record, where, whole) if with_payload else None)

    async def prefetch_versions(self, container: ContainerRecord, name: str) -> None:
        """See `Engine.prefetch_versions`."""
        scope = request_scope.get()
        if scope is None or container.is_moving or container.policy not in self._placement.policies:
            return
        where = self._writes.name(container, name)
        try:
            sight = await self._registers.peek_sight(where)
        except (UnavailableError, MovedError):
            return
        if sight is not None:
            scope.sight = (sight, where.prefix)

    async def settle(self, policy: int, name_hash: bytes) -> None:
        """Finish or take back what only a minority holds of a name; see `Registers`."""
        voters = self._placement.object(policy, name_hash)
        await self._registers.settle(Name(policy, name_hash, voters))

    async def find_with_payload(
        self, container: ContainerRecord, name: str, version: bytes | None = None
    ) -> tuple[ObjectRecord, OpenedPayload] | None:
        """Return the record as `find` does, and its payload to open; with one read if possible."""
        where = self._writes.name(container, name)
        whole: bytes | None = None
        if container.is_moving:
            home, record = await self._read_moving(container, name, version)
            where = self._writes.name(home, name)
        elif version is not None:
            record = await self._read(container, name, version)
        else:
            try:
                record, whole = await self._registers.current_with_payload(where)
            except UnavailableError as error:
                record = await self._reachable.object(container, where, version, error)
        if record is None or not self._is_shown(record, container, version):
            return None
        return record, self._open(record, where, whole)

    def _open(self, record: ObjectRecord, where: Name, whole: bytes | None) -> OpenedPayload:
        if whole is not None:
            return InlinePayload(whole)
        return self._payloads.open_cached(record, where.policy, where.hash)
