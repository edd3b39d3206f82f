"""Where the store keeps its things below a node's data folder."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path

from atoll.data_folder import DataFolder
from atoll.errors import RefusedError


@dataclass(frozen=True, slots=True)
class StorageFolder:
    """The store's part of a data folder.

    Attributes:
        root: the data folder.
    """

    root: Path

    @property
    def rings(self) -> Path:
        """The ring files."""
        return self.root / "rings"

    @property
    def devices(self) -> Path:
        """The devices' folders."""
        return self.root / "devices"

    @property
    def made_nodes(self) -> Path:
        """An entry for each node of a local cluster whose folder was complete once."""
        return self.root / "made"

    @property
    def past(self) -> Path:
        """How far each device of the cluster had come."""
        return self.root / "past.json"

    @property
    def clocks(self) -> Path:
        """What the keeper has seen of the nodes' clocks since the machine booted."""
        return self.root / "clocks.json"

    @property
    def paused(self) -> Path:
        """Which of the keeper's duties an operator paused; absent for none."""
        return self.root / "paused.json"

    @property
    def users(self) -> Path:
        """The static users."""
        return self.root / "users.toml"

    @property
    def keys_backed_up(self) -> Path:
        """The fingerprint of the keys in the last backup; absent if there was none."""
        return self.root / "keys-backed-up"

    @property
    def credentials(self) -> Path:
        """Shell variables for clients."""
        return DataFolder(self.root).credentials

    @property
    def access_logs(self) -> Path:
        """Lines of buckets' access logs that are in no bucket yet."""
        return self.root / "access_logs"

    @property
    def rate_limits(self) -> Path:
        """What the workers remember of rates, of no worth once they are stopped."""
        return self.root / "run" / "rate_limits"

    @property
    def leases(self) -> Path:
        """Whether a process of this node holds a lease; see `LeaseNotice`."""
        return self.root / "run" / "leases"

    @property
    def volumes(self) -> Path:
        """What the process that serves volumes keeps; absent until it was first needed."""
        return self.root / "volumes"

    @property
    def volume_tls(self) -> Path:
        """The certificates with which volumes are served over TCP."""
        return self.volumes / "tls"

    @property
    def volume_socket(self) -> Path:
        """Where volumes are served, in a folder that can be given to guests."""
        return self.root / "run" / "nbd" / "nbd.sock"

    @property
    def volume_control(self) -> Path:
        """Where the process that has the volumes is told what to do."""
        return self.root / "run" / "volumes.sock"

    @property
    def standalone_volumes(self) -> Path:
        """Exists while volumes may still know this node as a standalone one."""
        return self.root / "standalone-volumes"

    def abandoned_move(self, former: str, target: str) -> Path:
        """Return the file that records an address change which was replaced before it finished."""
        return self.root / f"abandoned-move-{former}-to-{target}"

    def move_marker(self, former: str) -> Path:
        """Return the file that exists while volumes may know this node by a former address."""
        return self.root / f"moved-from-{former}"

    @property
    def ring_pace(self) -> Path:
        """How fast the last change of the rings went that this node led."""
        return self.root / "ring-pace.json"

    @property
    def mounts(self) -> Path:
        """Which devices are mounted at another one's folder; see `storage.device.mounts`."""
        return self.root / "mounts.json"

    def mount_points(self) -> Mapping[int, int]:
        """Return device → N for each device whose folder dN has another number than itself."""
        try:
            status = self.mounts.stat()
        except (FileNotFoundError, NotADirectoryError, PermissionError):
            return {}
        return _read_mounts(self.mounts, status.st_ino, status.st_mtime_ns)

    def device(self, number: int) -> Path:
        """Return the folder of a device."""
        return self.devices / f"d{self.mount_points().get(number, number)}"

    def disk_socket(self, number: int) -> Path:
        """Return where the disk process of a device listens."""
        return self.root / "run" / f"disk-{number}.sock"


def device_name(folder: Path) -> str:
    """Return "dN" for the folder of device N, wherever that is mounted."""
    points = StorageFolder(folder.parent.parent).mount_points().items()
    return next((f"d{number}" for number, at in points if folder.name == f"d{at}"), folder.name)


@lru_cache(maxsize=8)
def _read_mounts(path: Path, *_version: int) -> Mapping[int, int]:
    try:
        points = {int(n): int(at) for n, at in json.loads(path.read_bytes())["devices"].items()}
        if sorted(points) != sorted(points.values()):
            raise ValueError("two devices have the same folder")
    except (ValueError, TypeError, KeyError, AttributeError) as error:
        raise RefusedError(f"{path}: damaged: {error}; delete it, and start the node") from error
    return points


def volume_certificates(data: Path) -> list[Path]:
    """Return the certificates of a node's port for volumes. Each expires with its authority."""
    try:
        return sorted(StorageFolder(data).volume_tls.glob("server-*.pem"))
    except OSError:
        return []
