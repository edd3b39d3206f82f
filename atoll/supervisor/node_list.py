"""The stored list of several nodes on one machine."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

from atoll.errors import OperatorError
from atoll.world import Disk

FILE_SIZE_BYTES_MAX = 1024 * 1024


@dataclass(frozen=True, slots=True)
class NodeAddresses:
    """The addresses of one of several nodes.

    Attributes:
        listen: "host:port" of its APIs; it may change with each start.
        rpc: "host:port" for the other nodes; it never changes.
    """

    listen: str
    rpc: str


def read_nodes(path: Path) -> list[NodeAddresses]:
    """Return the nodes below a folder; none if the folder belongs to a single node.

    Raises:
        OperatorError: the file is damaged.
    """
    if not path.exists():
        return []
    try:
        with path.open("rb") as file:
            fields = json.loads(file.read(FILE_SIZE_BYTES_MAX))
        return [NodeAddresses(**one) for one in fields["nodes"]]
    except (ValueError, KeyError, TypeError) as error:
        raise OperatorError(f"{path}: damaged: {error}") from error


def write_nodes(disk: Disk, path: Path, nodes: Sequence[NodeAddresses]) -> None:
    """Store the list of nodes."""
    text = json.dumps({"nodes": [asdict(node) for node in nodes]}, indent=2)
    disk.replace(path, text.encode() + b"\n")
