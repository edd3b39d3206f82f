"""The clients of one server, for each key that the rows use."""

import json
import os
import subprocess
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

import boto3
from botocore import UNSIGNED
from botocore.config import Config

from tests.minio_server import PREFIX

ROOT, USER, ANONYMOUS = "root", "app", "anonymous"
SECRET = "secret-of-all-callers"
ROOT_KEY = "ops/root+1@example.com"
"""It has all the unusual characters that people give MinIO's root user."""


@dataclass
class Caller:
    """A client. Any name but `ROOT` and `ANONYMOUS` is an access key whose secret is `SECRET`.

    Attributes:
        folder: the working directory of `mc`, which all callers of a server share.
    """

    name: str
    url: str
    folder: Path

    @property
    def keys(self) -> tuple[str, str]:
        special = {ROOT: (ROOT_KEY, SECRET), ANONYMOUS: ("", "")}
        return special.get(self.name, (self.name, SECRET))

    @cached_property
    def s3(self) -> Any:
        return self.client("s3")

    def client(self, service: str, *keys: str) -> Any:
        """Return a client of boto3 that repeats no request, with the caller's or other keys."""
        names = ("aws_access_key_id", "aws_secret_access_key", "aws_session_token")
        config = Config(
            retries={"total_max_attempts": 1},
            s3={"addressing_style": "path"},
            signature_version=UNSIGNED if self.name == ANONYMOUS else "v4",
        )
        if service == "s3" and self.name != ANONYMOUS:
            config = config.merge(Config(signature_version="s3v4"))
        options = dict(zip(names, keys or self.keys, strict=False))
        return boto3.client(
            service, endpoint_url=self.url, region_name="us-east-1", config=config, **options
        )

    def mc(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [PREFIX / "bin" / "mc", *arguments],
            cwd=self.folder,
            env={"PATH": os.environ["PATH"], "HOME": str(self._home)},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
            timeout=60,
        )

    @cached_property
    def _home(self) -> Path:
        """A folder whose configuration has the alias "m", and none of mc's public ones."""
        home = self.folder / f".{self.name}"
        (home / ".mc").mkdir(parents=True)
        alias = dict(zip(("accessKey", "secretKey"), self.keys, strict=True))
        alias |= {"url": self.url, "api": "S3v4", "path": "auto"}
        (home / ".mc/config.json").write_text(
            json.dumps({"version": "10", "aliases": {"m": alias}})
        )
        return home


class Server:
    """A server's callers, which are created at their first use."""

    def __init__(self, url: str, folder: Path) -> None:
        folder.mkdir()
        self._url, self._folder = url, folder
        self._callers: dict[str, Caller] = {}

    def caller(self, name: str) -> Caller:
        return self._callers.setdefault(name, Caller(name, self._url, self._folder))
