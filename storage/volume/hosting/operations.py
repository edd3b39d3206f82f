"""The other end of `storage.volume.client`: one JSON object each way."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import asdict, replace
from functools import partial
from typing import Any

from atoll.log import get_logger
from storage.volume import groups
from storage.volume.catalog.register import PASSING, Attachment, Phase, Register
from storage.volume.changes import SnapshotDiff
from storage.volume.errors import ERRORS, VolumeError
from storage.volume.hosting.activity import read_activity
from storage.volume.hosting.doors import Doors
from storage.volume.model import (
    AttachmentInfo,
    Limits,
    Mode,
    Origin,
    Rate,
    SnapshotInfo,
    VolumeInfo,
)
from storage.volume.nbd.exports import Exports, export_name
from storage.volume.remote.revocation import Revocations
from storage.volume.top import Activity
from storage.volume.volumes import Volumes, check_name

log = get_logger()

Json = dict[str, Any]


async def answer(volumes: Volumes, exports: Exports, doors: Doors, question: str) -> Json:
    """Return {"result": …}, or {"error": …, "kind": …}."""
    try:
        asked = json.loads(question)
        operations = Operations(volumes, exports, doors, asked.pop("pool"))
        operations.fingerprint = asked.pop("fingerprint", "")
        return {"result": await getattr(operations, f"_do_{asked.pop('do')}")(**asked)}
    except ERRORS as error:
        return {"error": str(error), "kind": type(error).__name__}
    except (ValueError, TypeError, KeyError, AttributeError) as error:
        log.error("invalid volume request", error)
        return {"error": f"not understood: {question}"}


class Operations:
    """Has a method `_do_NAME` for each of `VolumeClient`.

    Attributes:
        fingerprint: 16 hex digits that identify a request which may be repeated, or empty.
    """

    def __init__(self, volumes: Volumes, exports: Exports, doors: Doors, pool: str) -> None:
        check_name(pool)
        self.fingerprint = ""
        self._volumes = volumes
        self._exports = exports
        self._doors = doors
        self._pool = pool

    def _key(self, name: str, pool: str = "") -> str:
        check_name(name)
        check_name(pool := pool or self._pool)
        return f"{pool}/{name}"

    async def _do_volumes(self) -> list[Json]:
        found = await self._volumes.catalog.of_pool(self._pool)
        return [self._shown(one) for one in found if one.phase == Phase.READY]

    async def _do_get(self, name: str) -> Json:
        register = await self._volumes.catalog.named(self._key(name))
        view = self._shown(register)
        for attachment, info in zip(register.attachments, view["attachments"], strict=True):
            info.update(await self._failover_fields(attachment))
        return view

    async def _do_create(
        self,
        name: str,
        size_bytes: int,
        origin: list[str] | None,
        reserves: bool = False,
        is_encrypted: bool | None = None,
    ) -> Json:
        image = Origin(*origin) if origin else None
        key = self._key(name)
        return await self._create_once(
            key,
            partial(
                self._volumes.create,
                key,
                size_bytes,
                image,
                reserves=reserves,
                is_encrypted=self._or_default(is_encrypted),
            ),
        )

    def _or_default(self, encrypts: bool | None) -> bool:
        return self._volumes.readers.keys.is_default if encrypts is None else encrypts

    async def _create_once(self, key: str, create: Callable[..., Awaitable[Register]]) -> Json:
        """Create a volume, or return the one that an earlier attempt of this request created."""
        try:
            return self._shown(await create(id_=self._volumes.draw_id(self.fingerprint)))
        except VolumeError:
            stored = await self._volumes.catalog.registers.get(key) if self.fingerprint else None
            if stored and stored.phase == Phase.READY and stored.id.endswith(self.fingerprint):
                return self._shown(stored)
            raise

    async def _do_is_reserved(self, name: str) -> bool | None:
        register = await self._volumes.catalog.named(self._key(name))
        return await self._volumes.accounting.check(register.id)

    async def _do_resize(self, name: str, size_bytes: int, disconnects: bool) -> Json:
        register = await self._volumes.resize(self._key(name), size_bytes)
        if disconnects:
            await self._volumes.disconnect(register.attachments)
        return self._shown(register)

    async def _do_snapshot(self, name: str, snapshot: str) -> Json:
        return self._shown(await self._volumes.snapshot(self._key(name), snapshot))

    async def _do_snapshot_together(self, names: list[str], snapshot: str) -> list[Json]:
        keys = [self._key(name) for name in names]
        registers = await groups.snapshot_together(self._volumes, keys, snapshot, self.fingerprint)
        return [self._shown(register) for register in registers]

    async def _do_diff(self, name: str, base: str, snapshot: str, offset: int) -> Json:
        register = await self._volumes.catalog.named(self._key(name))
        return asdict(await SnapshotDiff(self._volumes, register, base, snapshot).read(offset))

    async def _do_clone(
        self,
        name: str,
        new: str,
        snapshot: str | None,
        size_bytes: int,
        into: str = "",
        encrypts: bool | None = None,
    ) -> Json:
        key, new_key = self._key(name), self._key(new, into)
        return await self._create_once(
            new_key,
            partial(
                self._volumes.clone,
                key,
                snapshot,
                new_key,
                size_bytes,
                encrypts=self._or_default(encrypts),
            ),
        )

    async def _do_clone_together(self, sources: Mapping[str, str]) -> None:
        keys = {self._key(new): self._key(name) for new, name in sources.items()}
        await groups.clone_together(self._volumes, keys)

    async def _do_stamps(
        self, name: str, chunk_bytes: int, first: int, stop: int
    ) -> list[tuple[int, str]]:
        found = await self._volumes.stamps(self._key(name), chunk_bytes, range(first, stop))
        return list(found.items())

    async def _do_revert(self, name: str, snapshot: str | None, source: str | None) -> Json:
        key, source_key = self._key(name), self._key(source or name)
        return self._shown(await self._volumes.revert(key, snapshot, source_key))

    async def _do_flatten(self, name: str) -> Json:
        return self._shown(await self._volumes.flatten(self._key(name)))

    async def _do_seal(self, name: str) -> None:
        await self._volumes.seal(self._key(name))

    async def _do_salvage(self, device: int) -> list[Json]:
        return [asdict(one) for one in await self._volumes.salvage(device)]

    async def _do_delete(self, name: str, snapshot: str | None) -> None:
        key = self._key(name)
        if snapshot is None:
            await self._volumes.delete(key)
        else:
            kept = (await self._volumes.catalog.named(key)).snapshot(snapshot)
            await self._exports.wait_unused(kept.id, f"{name}@{snapshot} is being read")
            await self._volumes.delete_snapshot(key, snapshot)

    async def _do_delete_with_snapshots(self, name: str) -> None:
        for kept in (await self._volumes.catalog.named(key := self._key(name))).snapshots:
            await self._exports.wait_unused(kept.id, f"{name}@{kept.name} is being read")
        await self._volumes.delete(key, with_snapshots=True)

    async def _do_attach(
        self,
        name: str,
        attachment: str,
        mode: str,
        is_read_only: bool,
        is_remote: bool,
        has_failover: bool = False,
        creator: str = "",
    ) -> Json:
        key = self._key(name)
        if has_failover:
            await self._volumes.catalog.named(key)  # a wrong name opens no port
            await self._doors.failover.open_all()
        elif is_remote:
            await self._doors.open_remote()
        attach = partial(
            self._volumes.attach,
            key,
            attachment,
            Mode(mode),
            is_read_only=is_read_only,
            is_remote=is_remote,
            has_failover=has_failover,
            creator=creator,
        )
        if creator:
            created = await Revocations(self._volumes).attach(key, creator, attach)
        else:
            created = await attach()
        return asdict(self._attachment(key, created)) | await self._failover_fields(created)

    async def _failover_fields(self, attachment: Attachment) -> Json:
        """Return the fields of `AttachmentInfo` that need a call to each node."""
        if not attachment.has_failover:
            return {}
        return {
            "addresses": await self._doors.failover.addresses(),
            "authority": self._doors.failover.authority,
            "clients": await self._exports.clients_anywhere(attachment.token),
        }

    async def _do_detach(self, name: str, attachment: str) -> Json:
        return self._shown(await self._volumes.detach(self._key(name), attachment))

    async def _do_detach_revoked(self) -> None:
        await Revocations(self._volumes).enforce_in(self._pool)

    async def _do_limit(self, name: str, limits: Mapping[str, Mapping[str, int]]) -> Json:
        wanted = Limits(**{kind: Rate(**rate) for kind, rate in limits.items()})
        return self._shown(await self._volumes.limit(self._key(name), wanted))

    async def _do_usage(self, name: str) -> Json:
        found = await self._volumes.usage(self._key(name))
        open_bytes = self._volumes.open_bytes(await self._volumes.catalog.named(self._key(name)))
        found[""] = replace(found[""], open_bytes=open_bytes)
        return {snapshot: asdict(one) for snapshot, one in found.items()}

    async def _do_activity(self) -> list[Activity]:
        return await read_activity(self._volumes, self._exports)

    async def _do_room(self) -> Json:
        return asdict(await self._volumes.room(self._pool))

    async def _do_set_quota(self, size_bytes: int) -> None:
        await self._volumes.set_quota(self._pool, size_bytes)

    def _attachment(self, key: str, one: Attachment) -> AttachmentInfo:
        export, socket, uri = export_name(key, ":", one.token), None, None
        if one.has_failover:
            socket, uri = str(self._doors.socket), self._doors.failover.uri(export)
        elif one.node == self._volumes.cluster.node:
            socket, uri = str(self._doors.socket), self._doors.uri(export, is_remote=one.is_remote)
        clients = self._exports.clients(one.token)
        return AttachmentInfo(
            one.name, one.node, one.is_read_only, export, socket, uri, clients, one.has_failover
        )

    def _shown(self, register: Register) -> Json:
        key, uri = register.key, self._doors.uri
        snapshots = tuple(
            SnapshotInfo(one.name, one.size_bytes, one.made_s, uri(export_name(key, "@", one.name)))
            for one in register.snapshots
            if one.name[0] != PASSING
        )
        attachments = tuple(self._attachment(key, one) for one in register.attachments)
        name, clients = register.name, sum(one.clients for one in attachments)
        return asdict(
            VolumeInfo(
                name,
                register.size_bytes,
                clients,
                attachments,
                snapshots,
                register.limits,
                bool(register.encryption),
            )
        )
