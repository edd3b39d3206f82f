"""Counts the data keys under each master key, and rewraps those under older versions.

It reads the devices' indexes, not the listings, so it also finds hidden containers, handoffs and
stale copies. Only records with a wrapped key count: an upload's key is in each of its parts.
"""

from __future__ import annotations

from collections import defaultdict
from contextlib import suppress
from enum import StrEnum
from itertools import islice
from typing import Any, Final

import trio

from atoll.errors import OperatorError
from atoll.together import together
from storage.duties.failures import EXPECTED
from storage.duties.leader import is_leader
from storage.model.checksum import DamagedError, unpack_body
from storage.model.container import ContainerRecord
from storage.model.errors import ObjectMissingError, PreconditionFailedError
from storage.model.index import IndexFailedError, walk
from storage.model.object import (
    POLICY_SIZE_BYTES,
    PREFIX_SIZE_BYTES,
    TABLE,
    ObjectRecord,
    decode_object,
)
from storage.model.reserved import SYSTEM_ACCOUNT, TIERS, VOLUMES, holds_user_data
from storage.node.decisions import read_payload
from storage.node.running import Running
from storage.proxy.engine import Attributes, BytesBody, if_unchanged
from storage.s3.encryption.keyring import CLUSTER_KEY
from storage.s3.encryption.node_keys import node_keyring
from storage.s3.encryption.seal import Mode, seal_of
from storage.volume import backups
from storage.volume.catalog.catalog import Catalog
from storage.volume.errors import ERRORS
from storage.volume.hosting.objects import StoreObjects
from storage.volume.increments.encryption import PURPOSE
from storage.volume.keys import DataKeys, metadata_for, version_of

UNENCRYPTED: Final = "(none)"
OBJECTS, VOLUME_KEYS, BACKUPS = KINDS = "objects", "volumes", "backups"
BATCH_ENTRIES: Final = 128
PAGE_S: Final = 2.0
COMMIT_S: Final = 30.0
CONCURRENCY: Final = 8
LIST_BYTES_MAX: Final = 16 * 2**20
_VISIBLE: Final = 1  # see `storage.model.versions`


class Action(StrEnum):
    """What a scan does besides counting."""

    COUNT = "count"
    REWRAP_OWN = "own"
    """Only the first voter's node rewraps a record, so that nodes do not compete."""
    REWRAP_ALL = "all"


class KeyScan:
    """A part of a scan.

    Attributes:
        counts: by key, version and kind, before any rewrapping. One of three copies adds a third.
        error: the last failure to rewrap.
    """

    def __init__(self, running: Running, action: Action) -> None:
        self._node, self._store = running.node, running.node.store
        self._action = action
        self._keyring = node_keyring(running.world, running.data, running.config)
        self._data_keys = DataKeys.of_node(running.world, running.data)
        self._containers: dict[tuple[str, str, bytes], ContainerRecord | None] = {}
        self._limit = trio.CapacityLimiter(CONCURRENCY)
        self.counts: defaultdict[tuple[str, int, str], float] = defaultdict(float)
        self.error = ""

    async def scan_batch(self, number: int, start: bytes) -> bytes | None:
        """Scan a device from a key on; return where to continue, or None at the end."""
        device = self._node.local.by_number.get(number)
        if device is None or device.replica.failed is not None:
            raise OperatorError("it is down")
        if not start:  # a commit that began before a key was revoked must end before the count
            await device.replica.take([], COMMIT_S)
        try:
            with device.index.snapshot() as snapshot:
                entries = list(islice(walk(snapshot, TABLE, start, b""), BATCH_ENTRIES))
            records = [
                (key, decode_object(key, unpack_body(body)))
                for key, body in entries
                if key[PREFIX_SIZE_BYTES] == _VISIBLE
            ]
        except DamagedError as error:
            raise OperatorError(f"its index is damaged: {error}") from error
        except IndexFailedError as error:
            raise OperatorError(f"its index cannot be read: {error}") from error
        self._containers.clear()  # a policy move relies on each request reading them anew
        with self._node.epochs.request():
            async with together() as nursery:
                for key, record in records:
                    # The key of a tier object is in the record that points to it.
                    if record.is_data and not record.container.startswith(TIERS):
                        await self._visit(key, record, nursery)
        return entries[-1][0] + b"\0" if len(entries) == BATCH_ENTRIES else None

    async def scan_volumes(self) -> None:
        """Scan the registers of all volumes."""
        if await self._store.container(SYSTEM_ACCOUNT, VOLUMES) is None:
            return
        registers = Catalog(StoreObjects(self._node, VOLUMES), self._store.world.random).registers
        for name in await registers.names():
            if (register := await registers.get(name)) is None:
                continue
            version = version_of(register.encryption.wrapped_key) if register.encryption else 0
            self.counts[CLUSTER_KEY if version else UNENCRYPTED, version, VOLUME_KEYS] += 1
            if version and self._action is not Action.COUNT:
                try:
                    await registers.change(name, lambda now: now and self._data_keys.renewed(now))
                except ERRORS as error:
                    self.error = f"volume {name}: {error}"

    async def _visit(self, key: bytes, record: ObjectRecord, nursery: trio.Nursery) -> None:
        policy = int.from_bytes(key[:POLICY_SIZE_BYTES])
        voters = self._node.placement.object(policy, key[POLICY_SIZE_BYTES:PREFIX_SIZE_BYTES])
        share, seal = 1 / len(voters), seal_of(record.system)
        rewraps = self._action is Action.REWRAP_ALL or (
            self._action is Action.REWRAP_OWN and is_leader(voters, self._node.replicas)
        )
        if seal is None and record.size_bytes and not record.manifest_size_bytes:
            if holds_user_data(record.account, record.container):
                self.counts[UNENCRYPTED, 0, OBJECTS] += share
        elif seal and seal.wrapped_key and seal.mode is not Mode.CUSTOMER:
            name, version = self._keyring.name_of(seal), seal.key_version or 1
            if version == self._keyring.newest_of(name):
                self.counts[name, version, OBJECTS] += share
            elif container := await self._container_of(record):
                self.counts[name, version, OBJECTS] += share
                if rewraps:
                    nursery.start_soon(self._rewrap, container, record)
        is_list = backups.is_list(record.container, record.name)
        if is_list and (container := await self._container_of(record)):
            await self._visit_backup(container, record.name, share, rewraps=rewraps)

    async def _container_of(self, record: ObjectRecord) -> ContainerRecord | None:
        """Return a record's container; None if that was deleted, so that nobody can read it."""
        key = record.account, record.container, record.container_id
        if key not in self._containers:
            container = await self._store.container(record.account, record.container)
            self._containers[key] = container if container and container.id == key[2] else None
        return self._containers[key]

    async def _rewrap(self, container: ContainerRecord, record: ObjectRecord) -> None:
        try:
            async with self._limit:
                await self._store.reseal(
                    container, record.name, record.version_id, self._keyring.rewrap
                )
        except EXPECTED as error:
            self.error = f"{record.account}/{record.container}/{record.name}: {error}"

    async def _visit_backup(
        self, container: ContainerRecord, name: str, share: float, *, rewraps: bool
    ) -> None:
        """Count the key inside a backup's list. A tenant's object may merely look like one."""
        store = self._store
        record = await store.objects.find(container, name)
        if record is None or record.size_bytes > LIST_BYTES_MAX or record.manifest_size_bytes:
            return
        if (seal := seal_of(record.system)) and seal.mode is Mode.CUSTOMER:
            return
        with suppress(ObjectMissingError, PreconditionFailedError):  # it was deleted or replaced
            data = await read_payload(store, container, record)
            wrapped = backups.key_in_list(data)
            if not self._data_keys.is_own(wrapped, PURPOSE):
                return
            self.counts[CLUSTER_KEY, version_of(wrapped), BACKUPS] += share
            if rewraps and self._data_keys.is_outdated(wrapped):
                secret = self._data_keys.unwrap(wrapped, PURPOSE, name)
                wrapped = self._data_keys.wrap(secret, PURPOSE)
                data = backups.list_with_key(data, wrapped)
                attributes = Attributes(record.content_type, record.metadata, metadata_for(wrapped))
                condition = if_unchanged(record.write_id)
                await store.put_object(
                    container, name, attributes, BytesBody(data), condition=condition
                )


async def scan_page(running: Running, device: int | None, start: str, action: str) -> Any:
    """Scan a device for a short time, or without one the volumes.

    Returns:
        The rows of `KeyScan.counts`, its error, and the next start in hex; None at the end.
    """
    scan, deadline = KeyScan(running, Action(action)), trio.current_time() + PAGE_S
    cursor = None if device is None else bytes.fromhex(start)
    try:
        if device is None:
            await scan.scan_volumes()
        while device is not None and cursor is not None and trio.current_time() < deadline:
            cursor = await scan.scan_batch(device, cursor)
    except ERRORS as error:
        raise OperatorError(str(error)) from error
    rows = [(*key, count) for key, count in scan.counts.items()]
    return rows, scan.error, None if cursor is None else cursor.hex()
