"""Which other users of this machine may open which exports.

Guests run as users of their own, and all of them reach the folder of the NBD sockets. So knowing
the name of an export is not enough: the user needs a *grant*, an empty file `UID.EXPORT` in a
private folder beside the sockets. The store's server compares it with the uid of each connection.
`qemu-storage-daemon` cannot do that, but has one socket for each export, named like the export;
there the grant sets who may open the socket.

Grants and command lines use the *public name* of an export, which does not reveal its token.
"""

from __future__ import annotations

import os
import re
import struct
from contextlib import suppress
from pathlib import Path
from typing import Final
from urllib.parse import quote, unquote

from blake3 import blake3

from atoll.world.ownership import open_shared, share

FOLDER: Final = "grants-v1"
_TOKEN: Final = re.compile(r"(?<=:)[0-9a-f]{32}(?:\.[\w.-]+)?(?=$|\?)")
_ACL_VERSION, _NO_ID = 2, 0xFFFFFFFF
_OWNER, _USER, _GROUP, _MASK, _OTHERS = 0x01, 0x02, 0x04, 0x10, 0x20  # linux/posix_acl.h


def fingerprint(token: str) -> str:
    """Return what stands for a token in a public name."""
    return "id-" + blake3(token.encode()).hexdigest(16)


def public_name(export: str) -> str:
    """Return the name or URI of an export without its token. It works on Unix sockets only."""
    return _TOKEN.sub(lambda found: fingerprint(found[0]), export, count=1)


class Grants:
    """The grants for the exports in one folder of sockets. Methods raise OSError.

    They need not be durable, because guests do not outlive their machine.
    """

    def __init__(self, sockets: Path) -> None:
        self._sockets = sockets
        self._folder = sockets / FOLDER

    def allows(self, uid: int, export: str) -> bool:
        """Return whether a user may open an export."""
        return self._path(uid, export).exists()

    def allow(self, uid: int, export: str) -> None:
        """Let a user open an export."""
        self._folder.mkdir(0o700, exist_ok=True)
        share(self._folder)
        os.close(open_shared(self._path(uid, export), os.O_WRONLY | os.O_CREAT, 0o600))
        self.restrict_socket(export)

    def revoke(self, uid: int, export: str) -> None:
        """Refuse new connections of a user to an export."""
        self._path(uid, export).unlink(missing_ok=True)
        self.restrict_socket(export)

    def revoke_user(self, uid: int) -> None:
        """Refuse new connections of a user to all exports."""
        for grant in list(self._folder.glob(f"{uid}.*")):
            self.revoke(uid, unquote(grant.name.partition(".")[2]))

    def restrict_socket(self, export: str) -> None:
        """If an export has a socket of its own, let only its guest and us connect to it."""
        socket = self._sockets / (name := _quoted(export))
        if not socket.is_socket():
            return
        grant = next(self._folder.glob(f"*.{name}"), None)
        with suppress(FileNotFoundError):  # whoever creates it again calls this again
            _restrict(socket, int(grant.name.partition(".")[0]) if grant else None)

    def _path(self, uid: int, export: str) -> Path:
        return self._folder / f"{uid}.{_quoted(export)}"


def _quoted(export: str) -> str:
    return quote(public_name(export), safe="")


def _restrict(socket: Path, uid: int | None) -> None:
    """Let only this process's user, and one more if given, connect to a socket."""
    socket.chmod(0o600)  # which also disables the entries of an ACL
    if os.geteuid() == 0:
        os.chown(socket, uid or 0, -1)
    elif uid is not None:  # an ordinary user cannot give a file away
        entries = [(_OWNER, 6, _NO_ID), (_USER, 6, uid), (_GROUP, 0, _NO_ID)]
        entries += [(_MASK, 6, _NO_ID), (_OTHERS, 0, _NO_ID)]
        acl = struct.pack("<I", _ACL_VERSION) + b"".join(struct.pack("<HHI", *e) for e in entries)
        os.setxattr(socket, "system.posix_acl_access", acl)
