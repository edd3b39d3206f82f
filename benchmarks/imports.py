"""`atoll import` from MinIO against `rclone sync` of the same bucket, each into a new cloud.

Both are timed as commands, from start to exit. rclone gets as many transfers as an import uses.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path

import trio

from atoll.aws.s3_client import S3Client, S3Endpoint
from atoll.world import real_world
from benchmarks.cloud import ATOLL, Cloud
from benchmarks.load import HOST, KIB, MIB, RefusedRequestError, program
from benchmarks.peers.stores import install, run_minio
from benchmarks.report import Row, compare, ratio_row
from benchmarks.signing import Signer
from storage.importer.source import CONNECTIONS_MAX

BUCKET = "data"
SMALL_BYTES, LARGE_BYTES, PART_BYTES = 4 * KIB, 128 * MIB, 16 * MIB


def run(quick: bool) -> list[Row]:
    """Measure 10,000 small objects and 2 GiB of multipart objects; an eighth of it if quick."""
    small, large = (1250, 2) if quick else (10_000, 16)
    rclone = program("rclone", "rclone")
    install()
    with tempfile.TemporaryDirectory() as name, run_minio(folder := Path(name)) as minio:
        _fill(rclone, folder, minio, small, large)

        def by_import(cloud: Cloud) -> None:
            source = ("--from", _url(minio), "--user", minio.access_key)
            command = (ATOLL, "import", "run", "bench", "--data", cloud.data, *source)
            call(command, {"ATOLL_IMPORT_SECRET": minio.secret})

        def by_rclone(cloud: Cloud) -> None:
            flags = (f"--transfers={CONNECTIONS_MAX}", f"--checkers={CONNECTIONS_MAX}")
            command = (rclone, "sync", *flags, f"old:{BUCKET}", f"new:{BUCKET}")
            call(command, rclone_remote("OLD", minio) | rclone_remote("NEW", cloud.signer()))

        expected = small * SMALL_BYTES + large * LARGE_BYTES
        compared = compare(
            1 if quick else 2,
            lambda: _timed(folder, by_import, expected),
            lambda: _timed(folder, by_rclone, expected),
        )
    subject = f"{small:,} objects of 4 KiB and {large} of 128 MiB"
    return [ratio_row(f"import of {subject}, s; against rclone sync", compared, at_most=1.0)]


def _fill(rclone: str, folder: Path, minio: Signer, small: int, large: int) -> None:
    files = folder / "files"
    files.mkdir()
    for number in range(small):
        (files / f"small-{number:05}").write_bytes(os.urandom(SMALL_BYTES))
    (files / "large-00").write_bytes(os.urandom(LARGE_BYTES))
    for number in range(1, large):
        (files / f"large-{number:02}").hardlink_to(files / "large-00")
    flags = ("--transfers=8", f"--s3-upload-cutoff={PART_BYTES}B", f"--s3-chunk-size={PART_BYTES}B")
    call(
        (rclone, "copy", *flags, "--s3-no-head", files, f"old:{BUCKET}"),
        rclone_remote("OLD", minio),
    )
    shutil.rmtree(files)


def _timed(folder: Path, copy: Callable[[Cloud], None], expected_bytes: int) -> float:
    cloud = Cloud(folder / "cloud", ("--devices", "1"))
    try:
        cloud.start()
        os.sync()
        begin_s = time.monotonic()
        copy(cloud)
        spent_s = time.monotonic() - begin_s
        if trio.run(_size_bytes, cloud.signer()) != expected_bytes:
            raise RefusedRequestError("the copy is incomplete")
        return spent_s
    finally:
        cloud.stop()
        shutil.rmtree(cloud.data, ignore_errors=True)


async def _size_bytes(server: Signer) -> int:
    endpoint = S3Endpoint(url=_url(server), access_key=server.access_key, secret=server.secret)
    client = S3Client(real_world(), endpoint)
    try:
        return sum([listed.size_bytes async for listed in client.objects(BUCKET)])
    finally:
        await client.aclose()


def _url(server: Signer) -> str:
    return f"http://{HOST}:{server.port}"


def rclone_remote(name: str, server: Signer) -> dict[str, str]:
    """Return the variables that define a remote of rclone."""
    values = {
        "TYPE": "s3",
        "PROVIDER": "Minio",
        "ENDPOINT": _url(server),
        "ACCESS_KEY_ID": server.access_key,
        "SECRET_ACCESS_KEY": server.secret,
    }
    return {f"RCLONE_CONFIG_{name}_{key}": value for key, value in values.items()}


def call(command: Sequence[object], variables: dict[str, str]) -> None:
    """Run a command that must succeed."""
    environment = {"PATH": os.environ["PATH"], "RCLONE_CONFIG": os.devnull, **variables}
    done = subprocess.run(
        list(map(str, command)), env=environment, capture_output=True, text=True, check=False
    )
    if done.returncode:
        raise RefusedRequestError(f"{command[0]}: {done.stderr[-500:]}")
