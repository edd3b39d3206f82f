"""Where clients find the socket: its path may be longer than they can use."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from blake3 import blake3

from atoll.log import get_logger
from atoll.world.unix_address import PATH_BYTES_MAX

log = get_logger()


@contextmanager
def reachable(socket: Path) -> Iterator[Path]:
    """Yield a path by which any client gets to a socket.

    A long one is shortened by a link to its folder, among the sockets of the user or the system,
    where nobody else can make any.
    """
    if len(os.fsencode(socket)) <= PATH_BYTES_MAX:
        yield socket
        return
    user = os.geteuid()
    sockets = os.environ.get("XDG_RUNTIME_DIR", f"/run/user/{user}") if user else "/run"
    link = Path(sockets) / f"atoll-{blake3(os.fsencode(socket.parent)).hexdigest()[:12]}"
    try:
        link.unlink(missing_ok=True)
        link.symlink_to(socket.parent)
    except OSError as error:
        log.warning("clients of volumes may find the socket's path too long", reason=str(error))
        yield socket
        return
    try:
        yield link / socket.name
    finally:
        link.unlink(missing_ok=True)
