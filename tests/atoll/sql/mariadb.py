"""A MariaDB of the tests' own: Debian's programs on a Unix socket in a scratch folder."""

from __future__ import annotations

import os
import pwd
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path

import pytest

SERVER = Path("/usr/sbin/mariadbd")
READY = "ready for connections"
START_S_MAX = 60
_numbers = count(1)


class MariaDB:
    """A running server.

    Attributes:
        socket: of it.
    """

    def __init__(self, socket: Path) -> None:
        self.socket = socket

    def new_database(self) -> str:
        """Return the address of a database that is not there yet."""
        return f"mariadb://root@/test{next(_numbers)}?unix_socket={self.socket}"


@contextmanager
def mariadb() -> Iterator[MariaDB]:
    """Run a server until the end of the block; skips the test where it is not installed."""
    if not SERVER.exists():
        pytest.skip("mariadb-server-core is not installed; see tools/clients.sh")
    folder = Path(tempfile.mkdtemp(prefix="atoll-mariadb-"))  # a socket's path is short
    user = pwd.getpwnam("nobody") if os.getuid() == 0 else pwd.getpwuid(os.getuid())
    os.chown(folder, user.pw_uid, -1)
    data, socket, log = folder / "data", folder / "socket", folder / "log"
    try:
        subprocess.run(
            [
                "mariadb-install-db",
                "--no-defaults",
                f"--datadir={data}",
                "--auth-root-authentication-method=normal",
                "--skip-test-db",
            ],
            user=user.pw_uid,
            cwd=folder,
            capture_output=True,
            check=True,
        )
        with log.open("wb") as output:
            server = subprocess.Popen(
                [
                    SERVER,
                    "--no-defaults",
                    f"--datadir={data}",
                    f"--socket={socket}",
                    "--skip-networking",
                    "--innodb-flush-log-at-trx-commit=0",
                    "--innodb-buffer-pool-size=32M",
                ],
                user=user.pw_uid,
                cwd=folder,
                stdout=output,
                stderr=output,
            )
        try:
            _wait(server, log)
            yield MariaDB(socket)
        finally:
            server.kill()
            server.wait()
    finally:
        shutil.rmtree(folder)


def _wait(server: subprocess.Popen[bytes], log: Path) -> None:
    """Return when it answers."""
    deadline_s = time.monotonic() + START_S_MAX
    while READY not in log.read_text():
        assert server.poll() is None, log.read_text()
        assert time.monotonic() < deadline_s, log.read_text()
        time.sleep(0.05)
