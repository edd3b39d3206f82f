"""Grants a guest's user access to that guest's disks, and revokes it.

Uids are reused by later guests. So each grant is recorded in the guest's folder before it is
created, and the record is deleted only after the grant.

A damaged record counts as empty, because it must not keep a guest from stopping. `allow` writes it
again for a running guest; the QEMU driver revokes by uid what a damaged record no longer lists.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from pydantic import TypeAdapter, ValidationError

from atoll.world import Disk as FileSystem
from atoll.world import FileTooLargeError, read_file
from compute.driver.qemu.devices import export_of, socket_of
from compute.protocol.desired_state import Disk
from storage.volume.nbd.grants import Grants

_RECORD_SIZE_BYTES_MAX = 256 * 1024


@dataclass(frozen=True, slots=True)
class _Grant:
    disk_id: str
    uid: int
    sockets: Path
    export: str


@dataclass(frozen=True, slots=True)
class _Record:
    grants: tuple[_Grant, ...]
    version: Literal[1] = 1


_RECORD = TypeAdapter(_Record)


class GuestGrants:
    """The grants of the guest in a folder. Methods raise OSError or DiskError."""

    def __init__(self, files: FileSystem, folder: Path) -> None:
        self._files = files
        self._path = folder / "grants.json"

    def exists(self) -> bool:
        """Return whether the guest has any grant."""
        return self._path.exists()

    def is_damaged(self) -> bool:
        """Return whether the record exists but is invalid. An empty record is never stored."""
        return self.exists() and not self._read()

    def allow(self, uid: int, disks: Iterable[Disk]) -> None:
        """Let the guest's user open some disks."""
        # The folder of the sockets may be a link that exists only while the cloud runs.
        desired = [
            _Grant(disk.id, uid, socket_of(disk).parent.resolve(), export_of(disk))
            for disk in disks
        ]
        recorded = self._read()
        if new := [grant for grant in desired if grant not in recorded]:
            self._write((*recorded, *new))
        for grant in desired:
            grants = Grants(grant.sockets)
            if grant in new or not grants.allows(uid, grant.export):
                grants.allow(uid, grant.export)

    def uids(self) -> set[int]:
        """Return the uids that hold a grant of this guest."""
        return {grant.uid for grant in self._read()}

    def revoke(self, keep: Collection[str] = ()) -> None:
        """Revoke all grants, except those for the disks whose ids are in `keep`."""
        self._revoke(lambda grant: grant.disk_id not in keep)

    def revoke_other_exports(self, disk: Disk) -> None:
        """Revoke the grants that a volume swap has left for a disk."""
        self._revoke(lambda grant: grant.disk_id == disk.id and grant.export != export_of(disk))

    def _revoke(self, is_revoked: Callable[[_Grant], bool]) -> None:
        recorded = self._read()
        revoked = list(filter(is_revoked, recorded))
        for grant in revoked:
            Grants(grant.sockets).revoke(grant.uid, grant.export)
        if revoked or self.is_damaged():
            self._write(tuple(grant for grant in recorded if grant not in revoked))

    def _read(self) -> tuple[_Grant, ...]:
        try:
            data = read_file(self._files, self._path, _RECORD_SIZE_BYTES_MAX)
            return _RECORD.validate_json(data).grants
        except (FileNotFoundError, FileTooLargeError, ValidationError):
            return ()

    def _write(self, grants: tuple[_Grant, ...]) -> None:
        if grants:
            self._files.replace(self._path, _RECORD.dump_json(_Record(grants)))
        else:
            self._files.unlink(self._path)  # this also works on a full disk
