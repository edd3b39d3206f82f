"""`formation.json`: tells a node that never had data from one that has lost it."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Final

from atoll.errors import RefusedError
from atoll.text_files import decode_text
from atoll.world import Disk, FileTooLargeError, read_file

FILE_NAME: Final = "formation.json"
FORMAT_VERSION: Final = 1
FILE_SIZE_BYTES_MAX: Final = 1024 * 1024


@dataclass(frozen=True, slots=True)
class FormationRecord:
    """What a node remembers of its way into the cluster.

    Attributes:
        nonce: drawn for a folder that is not a member yet, and deleted before the node first runs.
        founders: address → the nonce that the node had when the cluster was created.
    """

    nonce: str = ""
    founders: dict[str, str] = field(default_factory=dict)


def read_formation(disk: Disk, data: Path) -> FormationRecord:
    """Return a node's record; raises RefusedError if it is damaged."""
    path = data / FILE_NAME
    try:
        fields = json.loads(decode_text(read_file(disk, path, FILE_SIZE_BYTES_MAX)))
        if (version := fields["version"]) != FORMAT_VERSION:
            raise RefusedError(f"{path}: version {version!r}, this program knows {FORMAT_VERSION}")
        return FormationRecord(bytes.fromhex(fields["nonce"]).hex(), dict(fields["founders"]))
    except FileNotFoundError:
        return FormationRecord()
    except (ValueError, TypeError, KeyError, RecursionError, FileTooLargeError) as error:
        raise RefusedError(f"{path}: damaged: {error}; delete it, and start again") from error


def write_formation(disk: Disk, data: Path, record: FormationRecord) -> None:
    """Store a node's record."""
    text = json.dumps({"version": FORMAT_VERSION, **asdict(record)}, indent=2)
    disk.replace(data / FILE_NAME, text.encode() + b"\n")
