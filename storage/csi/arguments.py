"""Validates the arguments of calls, and translates CSI's names. Functions raise CsiError."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from blake3 import blake3

from atoll.booleans import parse_boolean
from native.volume import BLOCK_BYTES
from storage.csi.errors import CsiError
from storage.csi.messages import Message
from storage.volume.model import NAME

NODE_PREFIX: Final = "csi-"
FILE_SYSTEMS: Final = ("ext4", "xfs")
_SINGLE_NODE_WRITER, _SINGLE_NODE_READER, _MULTI_NODE_READER = 1, 2, 3


class Access(NamedTuple):
    """How a volume is used. `fs_type` is empty if any will do."""

    is_block: bool
    is_read_only: bool
    fs_type: str
    flags: tuple[str, ...]


def require(request: Message, *names: str) -> None:
    """Refuse a request in which one of these fields is missing or empty."""
    present = {field.name for field, _ in request.ListFields()}
    for name in names:
        if name not in present:
            raise CsiError("INVALID_ARGUMENT", f"{name} is required")


def name_for(text: str) -> str:
    """Return the name for one of CSI's, which may be longer and have any characters."""
    if NAME.fullmatch(text):
        return text
    readable = re.sub(r"[^A-Za-z0-9-]", "", text)[:30]
    return f"{readable}-{blake3(text.encode()).hexdigest(16)}".lstrip("-")


def node_id_for(node_name: str) -> str:
    """Return a node's id, which is also the name of its attachments."""
    return name_for(NODE_PREFIX + node_name)


def read_access(capability: Message) -> Access:
    """Return what a volume capability requests."""
    mode, mount = capability.access_mode.value, capability.mount
    if not (is_block := capability.HasField("block")) and not capability.HasField("mount"):
        raise CsiError("INVALID_ARGUMENT", "a volume capability needs block or mount")
    if mode not in (_SINGLE_NODE_WRITER, _SINGLE_NODE_READER, _MULTI_NODE_READER):
        message = f"access mode {mode} is not supported; use ReadWriteOnce or ReadOnlyMany"
        raise CsiError("INVALID_ARGUMENT", message)
    if mount.fs_type not in ("", *FILE_SYSTEMS):
        message = f"the file system {mount.fs_type!r} is not supported; use ext4 or xfs"
        raise CsiError("INVALID_ARGUMENT", message)
    return Access(is_block, mode != _SINGLE_NODE_WRITER, mount.fs_type, tuple(mount.mount_flags))


def read_parameters(request: Message, *known: str) -> dict[str, bool]:
    """Return the parameters of a storage class, which are all booleans."""
    parameters = {}
    for pair in request.parameters:
        if pair.key.startswith("csi.storage.k8s.io/"):  # Kubernetes' own
            continue
        if pair.key not in known:
            message = f"unknown parameter {pair.key!r}; supported: {', '.join(known) or 'none'}"
            raise CsiError("INVALID_ARGUMENT", message)
        if (value := parse_boolean(pair.value)) is None:
            message = f"the parameter {pair.key} is {pair.value!r}; use true or false"
            raise CsiError("INVALID_ARGUMENT", message)
        parameters[pair.key] = value
    return parameters


def size_within(capacity: Message, size_bytes_min: int) -> int:
    """Return the smallest size in a capacity range."""
    if min(capacity.required_bytes, capacity.limit_bytes) < 0:
        raise CsiError("INVALID_ARGUMENT", "a capacity cannot be negative")
    size_bytes: int = max(capacity.required_bytes, size_bytes_min)
    size_bytes += -size_bytes % BLOCK_BYTES
    if 0 < capacity.limit_bytes < size_bytes:
        message = f"the volume needs {size_bytes} bytes, and the limit is {capacity.limit_bytes}"
        raise CsiError("OUT_OF_RANGE", message)
    return size_bytes
