"""The client that loads every store alike: signed requests, with the hash of each body."""

from __future__ import annotations

import hashlib
import os
import random
import subprocess
import time
from collections.abc import Iterable, Sequence
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import NamedTuple

from benchmarks.load import HOST, MIB, Process, RefusedRequestError, program
from benchmarks.signing import REGION, Signer

BUCKET = "bench"
UNTIL_DONE_S = 3600.0
IDLE_INTERVAL_S, IDLE_DEADLINE_S, IDLE_SHARE_MAX = 0.05, 3.0, 0.2
AWS = Path(__file__).parents[2] / ".venv-clients" / "aws" / "bin" / "aws"


class Answered(NamedTuple):
    """How many requests were answered, in what time, and for how much of the store's CPU time."""

    requests: int
    duration_s: float
    cpu_s: float

    @property
    def per_s(self) -> float:
        """The rate."""
        return self.requests / self.duration_s

    @property
    def cpu_ms(self) -> float:
        """The CPU time of one request."""
        return self.cpu_s / self.requests * 1e3


class Client:
    """Loads one store.

    Args:
        signer: has the store's port and keys.
        folder: has the stores' data, the load generator and its files; all clients share it.
        processes: those of the store, whose CPU time is measured.
    """

    def __init__(self, signer: Signer, folder: Path, processes: Sequence[Process] = ()) -> None:
        self._signer = signer
        self._folder = folder
        self._processes = processes

    def sign(self, method: str, names: Iterable[str], size_bytes: int = 0) -> list[bytes]:
        """Return the heads of requests for objects."""
        _, sha256 = _body(self._folder, size_bytes)
        return [
            self._signer.head(method, f"/{BUCKET}/{name}", size_bytes=size_bytes, sha256=sha256)
            for name in names
        ]

    def send(
        self,
        heads: Sequence[bytes],
        connections: int,
        size_bytes: int = 0,
        duration_s: float = UNTIL_DONE_S,
        under: Sequence[str] = (),
    ) -> Answered:
        """Send requests in their order, until all are answered or the time is over.

        Raises:
            RefusedRequestError: one failed.
        """
        file = self._folder / "heads"
        file.write_bytes(b"\0".join([*heads, b""]))
        body, _ = _body(self._folder, size_bytes)
        arguments = (self._signer.port, connections, duration_s, file, body)
        os.sync()  # what the last store left unsynced must not hold up this one
        command = [*under, str(_generator(self._folder)), *map(str, arguments)]
        before_s = self._cpu_s()
        done = subprocess.run(command, capture_output=True, text=True)
        if done.returncode:
            raise RefusedRequestError(done.stderr)
        requests, spent_s = done.stdout.split()
        return Answered(int(requests), float(spent_s), self._cpu_s_when_idle() - before_s)

    def copy(self, name: str, size_bytes: int, under: Sequence[str] = ()) -> Answered:
        """Upload a file by `aws s3 cp`: parts of 8 MiB, ten at a time."""
        body, _ = _body(self._folder, size_bytes)
        environment = {
            "AWS_ACCESS_KEY_ID": self._signer.access_key,
            "AWS_SECRET_ACCESS_KEY": self._signer.secret,
            "AWS_DEFAULT_REGION": REGION,
            "AWS_ENDPOINT_URL": f"http://{HOST}:{self._signer.port}",
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_REQUEST_CHECKSUM_CALCULATION": "when_required",  # not every peer knows them all
        }
        os.sync()
        before_s, begin_s = self._cpu_s(), time.monotonic()
        command = [*under, AWS, "s3", "cp", "--only-show-errors", body, f"s3://{BUCKET}/{name}"]
        subprocess.run(command, env=environment, check=True)
        return Answered(1, time.monotonic() - begin_s, self._cpu_s_when_idle() - before_s)

    def evict(self) -> None:
        """Remove the stores' files from the page cache."""
        evict(self._folder)

    def _cpu_s(self) -> float:
        return sum(process.cpu_s() for process in self._processes)

    def _cpu_s_when_idle(self) -> float:
        """Wait for what the store does after responding, which would slow down the next one."""
        until_s, cpu_s = time.monotonic() + IDLE_DEADLINE_S, self._cpu_s()
        while self._processes and time.monotonic() < until_s:
            time.sleep(IDLE_INTERVAL_S)
            before_s, cpu_s = cpu_s, self._cpu_s()
            if cpu_s - before_s < IDLE_SHARE_MAX * IDLE_INTERVAL_S:
                break
        return cpu_s


def evict(folder: Path) -> None:
    """Remove the files below a folder from the page cache, except for pages that are mapped."""
    os.sync()
    for path in (Path(at, name) for at, _, names in os.walk(folder) for name in names):
        with suppress(FileNotFoundError):  # the stores are running
            if path.is_file():
                with path.open("rb") as file:
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


@cache
def _generator(folder: Path) -> Path:
    built, source = folder / "replay", Path(__file__).with_name("replay.c")
    subprocess.run([program("cc", "gcc"), "-O2", "-o", built, source], check=True)
    return built


@cache
def _body(folder: Path, size_bytes: int) -> tuple[Path, str]:
    """Return a file that nobody can compress, and its SHA-256."""
    path, digest = folder / f"body-{size_bytes}", hashlib.sha256()
    with path.open("wb") as file:
        for start in range(0, size_bytes, MIB):
            piece = random.randbytes(min(MIB, size_bytes - start))
            digest.update(piece)
            file.write(piece)
    return path, digest.hexdigest()
