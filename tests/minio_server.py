"""A real MinIO on the loopback, for long tests."""

import os
import subprocess
from base64 import b64encode
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import boto3
import pytest
import requests
from botocore.config import Config

from benchmarks.load import HOST
from benchmarks.peers.stores import SECRET, USER, run_minio
from tests.cloud.running_cloud import wait_for

PREFIX = Path(__file__).parents[1] / "build" / "minio"


def s3_client(url: str, access_key: str, secret: str) -> Any:
    """Return a client that repeats no request."""
    config = Config(retries={"total_max_attempts": 1}, s3={"addressing_style": "path"})
    keys = {"aws_access_key_id": access_key, "aws_secret_access_key": secret}
    return boto3.client("s3", endpoint_url=url, region_name="us-east-1", config=config, **keys)


@dataclass(frozen=True)
class Minio:
    """A running MinIO, and the key of its root user."""

    url: str
    access_key: str
    secret: str
    folder: Path

    def client(self) -> Any:
        return s3_client(self.url, self.access_key, self.secret)

    def mc(self, *arguments: object) -> None:
        """Run MinIO's client in the folder. The server's alias is "m"."""
        alias = self.url.replace("://", f"://{self.access_key}:{self.secret}@")
        variables = {"PATH": os.environ["PATH"], "MC_HOST_m": alias, "HOME": str(self.folder)}
        command = [PREFIX / "bin" / "mc", "--quiet", *map(str, arguments)]
        subprocess.run(command, cwd=self.folder, env=variables, check=True, timeout=60)


@contextmanager
def minio_server(folder: Path, root: tuple[str, str] = (USER, SECRET)) -> Iterator[Minio]:
    """Run MinIO in a new folder, with a key for server-side encryption."""
    if not (PREFIX / "bin" / "minio").exists():
        pytest.skip("MinIO is not installed; see tools/long/minio.sh")
    folder.mkdir()
    variables = {
        "MINIO_ROOT_USER": root[0],
        "MINIO_ROOT_PASSWORD": root[1],
        "MINIO_KMS_SECRET_KEY": f"key:{b64encode(os.urandom(32)).decode()}",
    }
    with run_minio(folder, PREFIX, variables) as signer:
        url = f"http://{HOST}:{signer.port}"
        wait_for(lambda: requests.get(f"{url}/minio/health/cluster", timeout=60).ok)
        yield Minio(url, *root, folder)
