"""A PostgreSQL of the tests' own: Debian's programs on a Unix socket in a scratch folder."""

from __future__ import annotations

import os
import pwd
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import count
from pathlib import Path

import psycopg
import pytest

from tests.cloud.running_cloud import wait_for

PROGRAMS = max(Path("/usr/lib/postgresql").glob("*/bin"), default=None)
READY = "database system is ready to accept connections"
_numbers = count(1)


class PostgreSQL:
    """A running server.

    Attributes:
        folder: of its socket.
    """

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._user = os.getuid() or pwd.getpwnam("nobody").pw_uid  # it refuses to run as root

    def initialize(self, *flags: str) -> None:
        """Create the data folder; `flags` are for `initdb`."""
        os.chown(self.folder, self._user, -1)
        self.folder.chmod(0o755)  # a cloud that root starts connects as another user
        subprocess.run(
            [PROGRAMS / "initdb", "-D", "data", "-U", "atoll", "-A", "trust", *flags],
            user=self._user,
            cwd=self.folder,
            stdout=subprocess.DEVNULL,
            check=True,
        )

    def start(self, **overrides: str) -> None:
        """Start the server, on what it knew before."""
        settings = {"listen_addresses": "", "unix_socket_directories": self.folder, "fsync": "off"}
        settings |= overrides
        log = self.folder / "log"  # no pipe: it would stop the server once it is full
        with log.open("wb") as said:
            self.process = subprocess.Popen(
                [PROGRAMS / "postgres", "-D", "data", *(f"--{k}={v}" for k, v in settings.items())],
                user=self._user,
                cwd=self.folder,
                stderr=said,
            )
        wait_for(lambda: READY in log.read_text() or self.process.poll() is not None)
        assert self.process.poll() is None, log.read_text()

    def kill(self) -> None:
        """End the server and its children without warning."""
        self.process.send_signal(signal.SIGSTOP)
        for path in Path("/proc").glob("[0-9]*/status"):
            with suppress(FileNotFoundError, ProcessLookupError):
                if f"PPid:\t{self.process.pid}\n" in path.read_text():
                    os.kill(int(path.parent.name), signal.SIGKILL)
        self.process.kill()
        self.process.wait()

    def url(self, database: str = "postgres") -> str:
        """Return the address of a database."""
        return f"postgresql://atoll@/{database}?host={self.folder}"

    def new_database(self) -> str:
        """Make an empty database; return its address."""
        name = f"test{next(_numbers)}"
        with psycopg.connect(self.url(), autocommit=True) as connection:
            connection.execute(f"CREATE DATABASE {name}")
        return self.url(name)


@contextmanager
def postgresql() -> Iterator[PostgreSQL]:
    """Run a server until the end of the block; skips the test where it is not installed."""
    if PROGRAMS is None:
        pytest.skip("postgresql is not installed; see tools/clients.sh")
    folder = Path(tempfile.mkdtemp(prefix="atoll-postgresql-"))  # a socket's path is short
    try:
        server = PostgreSQL(folder)
        server.initialize("--no-sync")
        try:
            server.start()
            yield server
        finally:
            server.process.send_signal(signal.SIGQUIT)
            server.process.wait()
    finally:
        shutil.rmtree(folder)
