"""The client that loads every store alike: signed requests, with the hash of each body."""

from __future__ import annotations

import hashlib
import os
import random
import subprocess
import time
from collections.abc import Iterable, Sequence
from functools import cache
from pathlib import Path
from typing import NamedTuple

from benchmarks.load import HOST, MIB, RefusedRequestError, program
from benchmarks.signing import REGION, Signer

BUCKET = "bench"
UNTIL_DONE_S = 3600.0
AWS = Path(__file__).parents[2] / ".venv-clients" / "aws" / "bin" / "aws"


class Answered(NamedTuple):
    """How many requests were answered, and in what time."""

    requests: int
    duration_s: float

    @property
    def per_s(self) -> float:
        """The rate."""
        return self.requests / self.duration_s


class Client:
    """Loads one store.

    Args:
        signer: has the store's port and keys.
        folder: for the load generator and its files; all clients share it.
    """

    def __init__(self, signer: Signer, folder: Path) -> None:
        self._signer = signer
        self._folder = folder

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
        done = subprocess.run(
            [*under, _generator(self._folder), *map(str, arguments)], capture_output=True, text=True
        )
        if done.returncode:
            raise RefusedRequestError(done.stderr)
        requests, spent_s = done.stdout.split()
        return Answered(int(requests), float(spent_s))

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
        begin_s = time.monotonic()
        command = [*under, AWS, "s3", "cp", "--only-show-errors", body, f"s3://{BUCKET}/{name}"]
        subprocess.run(command, env=environment, check=True)
        return Answered(1, time.monotonic() - begin_s)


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
