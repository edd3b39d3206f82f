"""The volumes of a cluster, as commands and agents reach them through any of its nodes."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any, Final

import trio

from atoll.supervisor.answer import ask
from atoll.world import Network
from native.volume_counters import Totals
from storage.data_folder import StorageFolder
from storage.volume.errors import UnreachableError, error_named
from storage.volume.model import (
    DEFAULT_POOL,
    AttachmentInfo,
    ChangedRange,
    Changes,
    Finding,
    Limits,
    Mode,
    Origin,
    Rate,
    Room,
    SnapshotInfo,
    Usage,
    VolumeInfo,
)
from storage.volume.top import Activity

START_DEADLINE_S: Final = 10.0
RETRY_S: Final = 0.1
DEADLINE_S: Final = 600.0
WALK_DEADLINE_S: Final = 7 * 24 * 3600.0
"""For what goes through all of a volume."""
STAMPS_AT_ONCE: Final = 4096


class VolumeClient:
    """The volumes of one pool.

    Every method raises VolumeError or a subclass if it cannot be done, DamagedError if data is
    lost, and UnreachableError if the outcome is unknown. On cancel: it may be done.

    Args:
        network: connects to the node's `nbd` process.
        data: the folder of a running node.
        pool: the name space.
    """

    def __init__(self, network: Network, data: Path, pool: str = DEFAULT_POOL) -> None:
        self._network = network
        self._socket = StorageFolder(data).volume_control
        self._pool = pool

    async def volumes(self) -> list[VolumeInfo]:
        """Return all volumes, by name."""
        return [_volume(one) for one in await self.request("volumes")]

    async def get(self, name: str) -> VolumeInfo:
        """Return a volume."""
        return _volume(await self.request("get", name=name))

    async def create(
        self,
        name: str,
        size_bytes: int,
        origin: Origin | None = None,
        *,
        reserves: bool = False,
        is_encrypted: bool | None = None,
    ) -> VolumeInfo:
        """Make a volume of zeroes, or one that begins with a raw image. Neither takes time.

        Args:
            reserves: whether to keep enough space free to write all of it.
            is_encrypted: None for the node's `storage.volume_encryption`.
        """
        return _volume(
            await self.request(
                "create",
                name=name,
                size_bytes=size_bytes,
                origin=origin,
                reserves=reserves,
                is_encrypted=is_encrypted,
            )
        )

    async def is_reserved(self, name: str) -> bool | None:
        """Update a volume's reservation; return False if it is suspended, None if there is none."""
        reply: bool | None = await self.request("is_reserved", name=name)
        return reply

    async def resize(self, name: str, size_bytes: int, *, disconnects: bool = False) -> VolumeInfo:
        """Make a volume larger. Clients see it when they connect anew, which this can force."""
        reply = await self.request(
            "resize", name=name, size_bytes=size_bytes, disconnects=disconnects
        )
        return _volume(reply)

    async def snapshot(self, name: str, snapshot: str) -> VolumeInfo:
        """Keep the present state of a volume, which may be in use."""
        return _volume(await self.request("snapshot", name=name, snapshot=snapshot))

    async def snapshot_together(self, names: Sequence[str], snapshot: str) -> list[VolumeInfo]:
        """Give several volumes a snapshot of the same moment, or none of them."""
        views = await self.request("snapshot_together", names=list(names), snapshot=snapshot)
        return [_volume(view) for view in views]

    async def diff(self, name: str, base: str, snapshot: str, offset: int = 0) -> Changes:
        """Return a page of the ranges in which a snapshot differs from another."""
        page = await self.request("diff", name=name, base=base, snapshot=snapshot, offset=offset)
        return Changes([ChangedRange(**fields) for fields in page["ranges"]], page["next_offset"])

    async def clone(
        self,
        name: str,
        new: str,
        *,
        snapshot: str | None = None,
        size_bytes: int = 0,
        into: str = "",
        encrypts: bool | None = None,
    ) -> VolumeInfo:
        """Make a volume of a snapshot or of the present state. The source can be deleted then.

        Args:
            new: the name of the clone, which appears whole or not at all.
            size_bytes: the size of the clone, if it is to be larger.
            into: the pool of the clone, if it is another.
            encrypts: whether the clone of a plain source encrypts its own writes; see `create`.
        """
        reply = await self.request(
            "clone",
            name=name,
            new=new,
            snapshot=snapshot,
            size_bytes=size_bytes,
            into=into,
            encrypts=encrypts,
        )
        return _volume(reply)

    async def clone_together(self, sources: Mapping[str, str]) -> None:
        """Clone volumes as they all are at one moment. If that fails, some clones may be there.

        Args:
            sources: the name of each clone → that of its source, which may be in use.
        """
        await self.request("clone_together", sources=dict(sources))

    async def stamps(self, name: str, chunk_bytes: int) -> dict[int, str]:
        """Return stamps of a volume's chunks, by their number, without reading its data.

        Chunks with equal stamps have equal bytes, in any volumes at any times. Some have none.
        """
        found: dict[int, str] = {}
        for first in range(0, -(-(await self.get(name)).size_bytes // chunk_bytes), STAMPS_AT_ONCE):
            stop = first + STAMPS_AT_ONCE
            found.update(
                await self.request(
                    "stamps", name=name, chunk_bytes=chunk_bytes, first=first, stop=stop
                )
            )
        return found

    async def revert(
        self, name: str, snapshot: str | None = None, *, source: str | None = None
    ) -> VolumeInfo:
        """Give a detached volume the size and content of a snapshot.

        Args:
            snapshot: the snapshot of the source; None for its present state.
            source: a volume that is related by cloning; None for the volume itself.
        """
        return _volume(await self.request("revert", name=name, snapshot=snapshot, source=source))

    async def flatten(self, name: str) -> VolumeInfo:
        """Write all data of a volume again, in order, so that it shares none. It may be in use."""
        return _volume(await self.request("flatten", WALK_DEADLINE_S, name=name))

    async def seal(self, name: str) -> None:
        """Have the newest writes of a volume become objects soon, with all of their copies."""
        await self.request("seal", name=name)

    async def delete(self, name: str, snapshot: str | None = None) -> None:
        """Remove a detached volume without snapshots, or a snapshot."""
        await self.request("delete", name=name, snapshot=snapshot)

    async def delete_with_snapshots(self, name: str) -> None:
        """Remove a detached volume and all its snapshots, or nothing."""
        await self.request("delete_with_snapshots", name=name)

    async def attach(
        self,
        name: str,
        attachment: str,
        mode: Mode = Mode.ALONE,
        *,
        is_read_only: bool = False,
        is_remote: bool = False,
        has_failover: bool = False,
    ) -> AttachmentInfo:
        """Serve a volume on this node. While the attachment lasts, repeating gives the same.

        Args:
            attachment: a name for it.
            mode: what to do about other attachments that write.
            is_read_only: any number of these can be beside any others.
            is_remote: serve it over TCP with TLS.
            has_failover: do so on every node, and sync each write on a majority.
        """
        reply = await self.request(
            "attach",
            name=name,
            attachment=attachment,
            mode=mode,
            is_read_only=is_read_only,
            is_remote=is_remote,
            has_failover=has_failover,
        )
        return AttachmentInfo(**reply)

    async def detach(self, name: str, attachment: str) -> VolumeInfo:
        """End an attachment of any node, if it is there. Its clients are cut off."""
        return _volume(await self.request("detach", name=name, attachment=attachment))

    async def detach_revoked(self) -> None:
        """End the pool's attachments that revoked tokens created."""
        await self.request("detach_revoked")

    async def limit(self, name: str, limits: Limits) -> VolumeInfo:
        """Replace the limits of a volume, which may be in use."""
        return _volume(await self.request("limit", name=name, limits=asdict(limits)))

    async def usage(self, name: str) -> dict[str, Usage]:
        """Return the bytes of a volume (under "") and of its snapshots. It reads their maps."""
        reply = await self.request("usage", WALK_DEADLINE_S, name=name)
        return {key: Usage(**one) for key, one in reply.items()}

    async def activity(self) -> list[Activity]:
        """Return the counters of the volumes that this node serves, in all pools."""
        return [
            Activity(pool, name, {op: Totals(*fields) for op, fields in totals.items()}, debt_bytes)
            for pool, name, totals, debt_bytes in await self.request("activity")
        ]

    async def room(self) -> Room:
        """Return how much is used and free."""
        return Room(**await self.request("room"))

    async def salvage(self, device: int) -> list[Finding]:
        """Salvage the volumes of all pools whose damaged logs have a copy on a device."""
        return [
            Finding(**one) for one in await self.request("salvage", WALK_DEADLINE_S, device=device)
        ]

    async def set_quota(self, size_bytes: int) -> None:
        """Limit the sum of the sizes of the pool's volumes; 0 for no limit."""
        await self.request("set_quota", size_bytes=size_bytes)

    async def request(
        self, operation: str, patience_s: float = DEADLINE_S, **arguments: object
    ) -> Any:
        """Return the result of a method of `storage.volume.hosting.operations`, as JSON."""
        question = json.dumps({"do": operation, "pool": self._pool, **arguments})
        deadline_s = trio.current_time() + START_DEADLINE_S
        while True:
            try:
                with trio.move_on_after(patience_s):
                    answer = await ask(self._network, self._socket, question)
                    break
                raise UnreachableError(f"the volumes did not answer within {patience_s:g} s")
            except OSError as error:
                is_starting = isinstance(error, ConnectionRefusedError)
                if not is_starting or trio.current_time() > deadline_s:
                    reason = f"the process that has the volumes does not answer: {error}"
                    raise UnreachableError(reason) from error
                await trio.sleep(RETRY_S)
        if "error" in answer:
            raise error_named(answer.get("kind", ""), answer["error"])
        return answer["result"]


def _volume(reply: dict[str, Any]) -> VolumeInfo:
    return VolumeInfo(
        reply["name"],
        reply["size_bytes"],
        reply["clients"],
        tuple(AttachmentInfo(**one) for one in reply["attachments"]),
        tuple(SnapshotInfo(**one) for one in reply["snapshots"]),
        Limits(**{key: Rate(**one) for key, one in reply["limits"].items()}),
        reply.get("is_encrypted", False),
    )
