"""CSI's node service. It mounts the devices that the connector provides."""

from __future__ import annotations

import json
import os
from functools import partial
from pathlib import Path
from typing import Any, Final

import trio

from atoll.json_types import Json
from atoll.log import get_logger
from atoll.supervisor.answer import ask
from atoll.world import Network
from storage.csi import mounts
from storage.csi.arguments import Access, name_for, read_access, require
from storage.csi.connector import SOCKET, VOLUMES_MAX
from storage.csi.errors import EXPECTED, CsiError
from storage.csi.messages import Message

_CAPABILITIES: Final = (1, 2, 3)
"""STAGE_UNSTAGE_VOLUME, GET_VOLUME_STATS and EXPAND_VOLUME."""
_BYTES, _INODES = 1, 2
_OLD_CONNECTOR: Final = (
    "this node's connector is from Atoll 0.4.0, which can store wrong data; "
    "drain the node, and delete its connector pod"
)

log = get_logger()


class Node:
    """The service csi.v1.Node. Each call continues from what the mount table shows."""

    def __init__(self, network: Network, node_id: str, state: Path) -> None:
        self._network = network
        self._node_id = node_id
        self._connector = state.absolute() / SOCKET

    async def node_get_capabilities(self, _: Message) -> Json:
        """Return the optional calls that are supported."""
        return {"capabilities": [{"rpc": {"value": value}} for value in _CAPABILITIES]}

    async def node_get_info(self, _: Message) -> Json:
        """Return this node's id."""
        return {"node_id": self._node_id, "max_volumes_per_node": VOLUMES_MAX}

    async def node_stage_volume(self, request: Message) -> None:
        """Connect a volume, and unless it is a raw block device, format and mount it."""
        require(request, "volume_id", "staging_target_path", "volume_capability")
        access, path = read_access(request.volume_capability), Path(request.staging_target_path)
        await self._require_proof(request)
        device = await self._request("connect", request, self._node_id, access.is_read_only)
        if access.is_block:
            return
        if (mount := mounts.find(path)) and mount.device == device:
            if access.fs_type not in ("", mount.fs_type):
                message = f"{request.volume_id} is staged as {mount.fs_type}"
                raise CsiError("ALREADY_EXISTS", message)
            await mounts.grow(path)
            return
        try:
            await self._mount(request, access, device, path)
        except EXPECTED:
            try:  # the kubelet does not unstage a volume whose staging has failed
                await self.node_unstage_volume(request)
            except EXPECTED as error:
                log.warning("cannot undo a stage", volume=request.volume_id, reason=str(error))
            raise

    async def _mount(self, request: Message, access: Access, device: str, path: Path) -> None:
        await mounts.unmount(path)  # that of a connection that has ended
        has_data = partial(self._request, "has_data", request)
        fs_type = await mounts.ensure_file_system(device, access.fs_type, has_data)
        flags = ["ro" if mounts.is_read_only(device) else "rw", *access.flags]
        if fs_type == "xfs":
            flags.append("nouuid")  # a clone has the UUID of its source
        await mounts.run("mount", "-t", fs_type, "-o", ",".join(flags), "--", device, path)
        await mounts.grow(path)  # a clone may be larger than its source

    async def node_unstage_volume(self, request: Message) -> None:
        """Unmount and disconnect a volume."""
        require(request, "volume_id", "staging_target_path")
        await mounts.unmount(Path(request.staging_target_path))
        await self._request("disconnect", request)

    async def node_publish_volume(self, request: Message) -> None:
        """Bind a staged file system or device to a workload's path."""
        require(request, "volume_id", "target_path", "volume_capability", "staging_target_path")
        access, target = read_access(request.volume_capability), Path(request.target_path)
        is_read_only = access.is_read_only or request.readonly
        await self._require_proof(request)
        if access.is_block:  # a read-only mount would not protect a writable device
            source = device = await self._request("connect", request, self._node_id, is_read_only)
        else:
            source = request.staging_target_path
            try:
                staged = await self._find(request, source)
            except CsiError:  # after a restart of the connector, the kubelet does not stage again
                await self.node_stage_volume(request)
                staged = await self._find(request, source)
            device, is_read_only = staged.device, is_read_only or staged.is_read_only
        if mount := mounts.find(target):
            if (mount.device, mount.is_read_only) != (device, is_read_only):
                raise CsiError("ALREADY_EXISTS", f"{target} is mounted with another device or mode")
            return
        if access.is_block:
            target.touch()
        else:
            target.mkdir(exist_ok=True)
        await mounts.bind(source, target, is_read_only=is_read_only)

    async def node_unpublish_volume(self, request: Message) -> None:
        """Unmount and remove a workload's path."""
        require(request, "volume_id", "target_path")
        await mounts.unmount(target := Path(request.target_path))
        if target.is_dir():
            target.rmdir()
        else:
            target.unlink(missing_ok=True)

    async def node_get_volume_stats(self, request: Message) -> Json:
        """Return the bytes and inodes of a file system, or the size of a device."""
        require(request, "volume_id", "volume_path")
        mount = await self._find(request, request.volume_path)
        if mount.is_block:
            return {"usage": [{"unit": _BYTES, "total": mounts.size_of(mount.device)}]}
        stats = await trio.to_thread.run_sync(os.statvfs, request.volume_path)
        sizes = (n * stats.f_frsize for n in (stats.f_blocks, stats.f_bfree, stats.f_bavail))
        inodes = stats.f_files, stats.f_ffree, stats.f_favail
        return {"usage": [_usage(_BYTES, *sizes), _usage(_INODES, *inodes)]}

    async def node_expand_volume(self, request: Message) -> Json:
        """Extend a device and its file system to the volume's size."""
        require(request, "volume_id", "volume_path")
        size_bytes = await self._request("resize", request)
        if size_bytes < request.capacity_range.required_bytes:
            raise CsiError("OUT_OF_RANGE", f"{request.volume_id} has only {size_bytes} bytes")
        # The staged mount is writable, even if the workload's is not.
        await mounts.grow(Path(request.staging_target_path or request.volume_path))
        return {"capacity_bytes": size_bytes}

    async def _require_proof(self, request: Message) -> None:
        """Refuse unless the connector has proven its data path. Updates do not replace it."""
        try:
            await self._request("prove", request)
        except CsiError as error:
            if str(error) == "'prove'":  # how 0.4.0 reports an unknown method
                raise CsiError("FAILED_PRECONDITION", _OLD_CONNECTOR) from error
            raise

    async def _find(self, request: Message, path: str) -> mounts.Mount:
        mount = mounts.find(Path(path))
        if mount is None or mount.device not in await self._request("devices", request):
            message = f"{request.volume_id} is not connected and mounted at {path}"
            raise CsiError("NOT_FOUND", message)
        return mount

    async def _request(self, method: str, request: Message, *arguments: object) -> Any:
        line = json.dumps([method, name_for(request.volume_id), *arguments])
        try:
            with trio.fail_after(mounts.DEADLINE_S):
                response = await ask(self._network, self._connector, line)
        except (OSError, trio.TooSlowError) as error:
            message = f"`atoll csi connector` does not respond on {self._connector}"
            raise CsiError("UNAVAILABLE", message) from error
        if "error" in response:
            raise CsiError(response["code"], response["error"])
        return response["result"]


def _usage(unit: int, total: int, free: int, available: int) -> Json:
    return {"unit": unit, "total": total, "used": total - free, "available": available}
