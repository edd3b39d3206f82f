"""The names under which clients find volumes, and who may use which.

    [POOL/]VOLUME:TOKEN       an attachment that this node serves; the token is its secret
    [POOL/]VOLUME:id-HASH     its public name, on the Unix socket only
    [POOL/]VOLUME@SNAPSHOT    a snapshot, for the owner of the data folder

Other users of this machine also need a grant (`storage.volume.nbd.grants`).

An attachment that ended is refused for ever. So a client that comes back after a failure never
takes older data for those that it had.
"""

from __future__ import annotations

import hmac
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from enum import Enum
from weakref import WeakValueDictionary

import trio
from typing_extensions import Buffer

from atoll import ticking
from native.volume import PageMap
from native.volume_counters import Counters
from storage.rpc.connection import Reply
from storage.volume.budget import BUFFERS_SHARE
from storage.volume.catalog.register import PASSING, Attachment, Phase, Register
from storage.volume.changes import SnapshotDiff
from storage.volume.errors import EndedError, InUseError, UnreachableError
from storage.volume.export import Export, FrozenExport
from storage.volume.front.attached import Attached
from storage.volume.front.failover import FailoverConnection
from storage.volume.model import DEFAULT_POOL, NAME
from storage.volume.nbd.grants import fingerprint
from storage.volume.nbd.rounds import Rounds
from storage.volume.nbd.wire import NO_EXPORT
from storage.volume.volumes import Volumes
from storage.volume.waiting import Signal

LEAVING_S = 2.0
WATCH_S = 1.0
MOVE_POLL_S = 0.5


class Trust(Enum):
    """Who a client is."""

    OWNER = "the owner of the data folder"
    LOCAL = "another user of this machine"
    REMOTE = "somebody on the network"


@dataclass(frozen=True, slots=True, eq=False)
class _Client:
    """A connection: the token of its attachment or the id of its snapshot, and how to end it."""

    uses: str
    disconnect: Callable[[], None]
    has_left: Callable[[], bool]
    key: str
    family: str
    export: Export


def export_name(key: str, mark: str, rest: str) -> str:
    """Return the name of an attachment (":") or of a snapshot ("@")."""
    return key.removeprefix(f"{DEFAULT_POOL}/") + mark + rest


def _find_attachment(register: Register, token: str, trust: Trust) -> Attachment | None:
    for one in register.attachments:
        is_named = trust != Trust.REMOTE and token == fingerprint(one.token)
        is_named |= hmac.compare_digest(one.token.encode(), token.encode())
        if is_named:
            return one if one.is_remote or trust != Trust.REMOTE else None
    return None


class Exports:
    """The exports of this node, and their clients.

    Attributes:
        counters: by key, of the volumes that have clients here. Snapshots are not counted.
        rounds: schedules the connections of all listeners.
        former_addresses: those of this node that registers may still have.
    """

    def __init__(self, volumes: Volumes) -> None:
        self.counters = WeakValueDictionary[str, Counters]()
        self.rounds = Rounds(self.share_bytes)
        self.former_addresses: set[str] = set()
        self._volumes = volumes
        self._node = volumes.cluster.node
        self._clients: list[_Client] = []
        self._left = Signal()
        volumes.cluster.methods["export.disconnect"] = self._disconnect
        volumes.cluster.methods["export.clients"] = self._count

    def clients(self, uses: str | None = None) -> int:
        """Return how many connections there are: all, or those of one token or snapshot."""
        return sum(uses in (None, one.uses) for one in self._clients)

    async def clients_anywhere(self, token: str) -> int:
        """Return the connections of a failover attachment, on the nodes that respond."""
        cluster, count = self._volumes.cluster, 0
        for node in cluster.nodes():
            with suppress(UnreachableError):
                count += (await cluster.call(node, "export.clients", (token,))).value
        return count

    async def watch_failovers(self) -> None:
        """Disconnect clients that wait here in vain and can use another node, until cancelled."""
        while True:
            await ticking.rest(WATCH_S)
            async with trio.open_nursery() as nursery:
                for client in self._clients:
                    if isinstance(client.export, FailoverConnection) and client.export.is_stalled:
                        nursery.start_soon(client.export.disconnect_if_isolated)

    def share_bytes(self) -> int:
        """Return each connection's share of the memory budget."""
        total_bytes = self._volumes.copies.budget.size_bytes * BUFFERS_SHARE
        return int(total_bytes / max(1, len(self._clients)))

    def families(self) -> dict[str, str]:
        """Return the family of each volume that has clients here, by its key."""
        return {client.key: client.family for client in self._clients}

    async def wait_unused(self, uses: str, refusal: str) -> None:
        """Raise InUseError if something has clients that are not just leaving."""
        with trio.move_on_after(LEAVING_S):
            return await self._left.until(lambda: not self.clients(uses))
        raise InUseError(refusal)

    async def names(self) -> list[str]:
        """Return the names of all exports of the default pool, secrets included."""
        names = []
        for one in await self._volumes.catalog.of_pool(DEFAULT_POOL):
            names += [
                f"{one.name}:{each.token}"
                for each in one.attachments
                if each.is_served_by(self._node)
            ]
            names += [
                f"{one.name}@{each.name}" for each in one.snapshots if each.name[0] != PASSING
            ]
        return names

    async def bitmaps(self, name: str) -> dict[str, SnapshotDiff]:
        """Return the dirty bitmaps of a snapshot's export: one for each of the other snapshots."""
        path, _, target = name.partition("@")
        register = await self._register(path) if target else None
        names = [s.name for s in register.snapshots if s.name[0] != PASSING] if register else []
        if register is None or target not in names:
            return {}
        names.remove(target)
        return {base: SnapshotDiff(self._volumes, register, base, target) for base in names}

    async def _register(self, path: str) -> Register | None:
        key = path if "/" in path else f"{DEFAULT_POOL}/{path}"
        is_key = all(map(NAME.fullmatch, key.split("/", 1)))
        return await self._volumes.catalog.registers.get(key) if is_key else None

    async def _register_after_move(self, path: str, token: str, trust: Trust) -> Register | None:
        """Return a register once a client's attachment no longer has a former address."""
        while True:
            formers = self.former_addresses - {self._node}  # the move may end during the read
            register = await self._register(path)
            attachment = _find_attachment(register, token, trust) if register and formers else None
            if not attachment or attachment.has_failover or attachment.node not in formers:
                return register
            await trio.sleep(MOVE_POLL_S)

    @asynccontextmanager
    async def open(
        self,
        name: str,
        trust: Trust = Trust.OWNER,
        disconnect: Callable[[], None] = lambda: None,
        has_left: Callable[[], bool] = lambda: False,
        is_granted: Callable[[str], bool] = lambda _: False,
    ) -> AsyncIterator[Export]:
        """Serve an export.

        Connections of the same attachment whose clients have left are ended first. A write of
        theirs that still waits would overwrite what the new client writes.

        A client with `Trust.LOCAL` is served only if `is_granted(name)` is true.

        After this node has moved, it waits for the attachment to follow. The caller sets the
        deadline.

        Raises:
            VolumeError: there is none of this name, for this client.
        """
        volumes = self._volumes
        path, mark, rest = name.partition("@" if trust == Trust.OWNER and "@" in name else ":")
        register = await self._register_after_move(path, rest, trust)
        key = register.key if register else path
        export: Export
        if register and register.phase == Phase.READY and mark == "@":
            snapshot = await volumes.stored(register, rest)
            reader, uses = volumes.readers.of(register.family), snapshot.id
            export = FrozenExport(
                reader,
                PageMap(snapshot.root or 0),
                snapshot.size_bytes,
                volumes.copies.budget,
                volumes.readers.keys.cipher(register),
            )
        elif (
            register
            and (attachment := _find_attachment(register, rest, trust))
            and attachment.is_served_by(self._node)
            and (trust != Trust.LOCAL or is_granted(name))
        ):
            volumes.readers.keys.cipher(register)  # refuses without the key
            uses = attachment.token
            route, counters = volumes.route(register.ref), self.counters.setdefault(key, Counters())
            if attachment.has_failover:
                export = FailoverConnection(register, attachment, volumes, counters, disconnect)
            else:
                export = Attached(register, attachment, route, volumes.owner, counters)
        else:
            raise EndedError(NO_EXPORT)
        for old in self._clients:
            if old.uses == uses and old.has_left():
                old.disconnect()
        client = _Client(uses, disconnect, has_left, key, register.family, export)
        self._clients.append(client)
        try:
            yield export
        finally:
            self._clients.remove(client)
            self._left.notify()

    async def _count(self, _: Buffer, token: str) -> Reply:
        await trio.lowlevel.checkpoint()
        return Reply(self.clients(token))

    async def _disconnect(self, _: Buffer, token: str) -> Reply:
        for one in self._clients:
            if one.uses == token:
                one.disconnect()
        await trio.lowlevel.checkpoint()
        return Reply(None)
