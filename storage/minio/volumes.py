"""Chooses the folder for the image's data, and checks that it outlives the container."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from atoll.cluster import FILE_NAME as CLUSTER_FILE
from atoll.data_folder import refuse_minio_data
from atoll.errors import OperatorError
from storage.minio.environment import FOLDER_VARIABLES, variable, warn

SUBFOLDER: Final = ".atoll"
"""The data folder within a volume, whose own root may belong to another user."""
IMAGE_FOLDER: Final = Path("/data")
"""The folder in the image's default command."""
BITNAMI_FOLDER: Final = Path("/bitnami/minio/data")
MOUNTS: Final = Path("/proc/self/mountinfo")
_ANONYMOUS: Final = re.compile(r"/[0-9a-f]{64}(/_data)?$")
"""Container engines mount a folder with a random name where the image declares a volume."""


class _Mount(NamedTuple):
    """A mount; `source` is the mounted folder's path within its own file system."""

    point: Path
    source: str
    kind: str


def choose_folder(requested: Path, environment: Mapping[str, str]) -> Path:
    """Return the folder for the data: the requested one, unless the setup mounts another.

    A setup for Bitnami's image has no command, so the image's own names /data. A store that is
    already there always stays in use.

    Raises:
        OperatorError: neither folder has a store, and one has MinIO's data.
    """
    volume = _find_volume(environment) if requested == IMAGE_FOLDER else None
    for name in FOLDER_VARIABLES:
        if (value := variable(environment, name)) and Path(value) not in (requested, volume):
            warn(f"{name} has no effect: it applies only to a mounted volume, in place of /data")
    if volume is None or volume == requested:
        return requested
    if _has_store(requested):
        is_second = any(os.path.lexists(one / CLUSTER_FILE) for one in (volume, volume / SUBFOLDER))
        reason = f"{requested} already has a store; " + (
            f"the volume has another store, which the command `server {volume}` serves"
            if is_second
            else "to move the store, see docs/how-to/replace-minio.md"
        )
    elif _has_store(volume):
        return volume
    else:
        for folder in (requested, volume):  # an empty store would hide MinIO's data in either
            refuse_minio_data(folder)
        where = _temporary_location(volume)
        if not where or _temporary_location(requested):
            return volume
        reason = f"it is {where}, and {requested} outlives the container"
    warn(f"the volume at {volume} is not used, because {reason}")
    return requested


def refuse_unlisted_store(listed: Sequence[Path], environment: Mapping[str, str]) -> None:
    """Raise OperatorError if a new cluster would hide the store that the default command serves."""
    for folder in filter(None, (IMAGE_FOLDER, _find_volume(environment))):
        if folder not in listed and _has_store(folder) and not any(map(_has_store, listed)):
            raise OperatorError(
                f"{folder} holds a store, but is not in the list; mount its volume at {listed[0]} "
                "instead to let it grow into the cluster, or unmount it"
            )


def has_bitnami_volume() -> bool:
    """Return whether the setup was written for Bitnami's image."""
    return _mount_of(BITNAMI_FOLDER) is not None


def warn_unless_persistent(folder: Path) -> None:
    """Warn if the data in a folder would end with the container."""
    if where := _temporary_location(folder):
        point = folder.parent if folder.name == SUBFOLDER else folder
        warn(
            f"{folder} is {where}, so a new container may start without its data; "
            f"mount a named volume or a folder of the host at {point}"
        )


def _temporary_location(folder: Path) -> str:
    """Return where a folder is if it may end with the container, and otherwise an empty string."""
    mount = _mount_of(folder)
    if mount is None:
        return "not on a mounted volume"
    if mount.kind in ("tmpfs", "ramfs"):
        return "in memory"
    if _ANONYMOUS.search(mount.source):
        return "on an anonymous volume"
    return "on an emptyDir volume" if "/kubernetes.io~empty-dir/" in mount.source else ""


def _has_store(folder: Path) -> bool:
    """Return whether there is any part of a store. An unreadable one raises OSError."""
    try:
        return (folder / CLUSTER_FILE).exists() or any((folder / SUBFOLDER).iterdir())
    except FileNotFoundError:
        return False


def _find_volume(environment: Mapping[str, str]) -> Path | None:
    # Compose files also use these variables for paths on the host, which mean nothing here.
    named = (Path(variable(environment, name)) for name in FOLDER_VARIABLES)
    folders = (folder for folder in (*named, BITNAMI_FOLDER) if folder.is_absolute())
    return next((folder for folder in folders if _mount_of(folder)), None)


def _mount_of(folder: Path) -> _Mount | None:
    """Return the mount that has a folder, or will have it; None for the container's own root."""
    folder, mounts = folder.resolve(), []
    for line in os.fsdecode(MOUNTS.read_bytes()).rstrip("\n").split("\n"):
        fields = line.split(" ")
        point = Path(re.sub(r"\\([0-7]{3})", lambda match: chr(int(match[1], 8)), fields[4]))
        if point.name and folder.is_relative_to(point):
            mounts.append(_Mount(point, fields[3], fields[fields.index("-", 6) + 1]))
    # Of several mounts at one point, the last covers the others.
    return max(reversed(mounts), key=lambda mount: len(mount.point.parts), default=None)
