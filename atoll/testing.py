"""A real, temporary store for other projects' tests. `atoll.pytest_plugin` has its fixture."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory, TemporaryFile
from typing import Final

STOP_TIMEOUT_S: Final = 60
_GUARD: Final = '"$@" & exec >&-; read -r _; kill $!; wait; rm -rf -- "$0"'
"""Runs the store until a line arrives or the input ends, as it does if the caller is killed."""
_FLAGS: Final = (
    *("--services=storage", "--listen=127.0.0.1:0", "--workers=1"),
    *("--set=server.stop_deadline_s=1", "--set=process.large_pages=false"),
    *("--set=log.level=warning", "--set=log.format=text"),
)
_PROVISIONING: Final = ("ATOLL_ACCESS_KEY", "ATOLL_SECRET_KEY", "ATOLL_BUCKETS")


@dataclass(frozen=True, slots=True)
class TemporaryStore:
    """A running store.

    Attributes:
        data: its data folder, for `atoll` commands.
        environment: the variables for clients of S3 and Swift.
    """

    endpoint_url: str
    access_key: str
    secret_key: str = field(repr=False)
    data: Path
    environment: dict[str, str] = field(repr=False)

    @property
    def client_options(self) -> dict[str, str]:
        """The keyword arguments for `boto3.client`."""
        return {
            "endpoint_url": self.endpoint_url,
            "aws_access_key_id": self.access_key,
            "aws_secret_access_key": self.secret_key,
            "region_name": self.environment["AWS_REGION"],
        }


@contextmanager
def temporary_store(*flags: str, buckets: Sequence[str] = ()) -> Iterator[TemporaryStore]:
    """Run a store on a free port, with random keys; then stop it and delete its data.

    Args:
        flags: further arguments of `atoll up`.

    Raises:
        RuntimeError: it did not start. The message contains its log.
    """
    from atoll.client.session import read_credentials  # every run of pytest imports this module

    inherited = {
        name: text for name, text in os.environ.items() if not name.startswith(_PROVISIONING)
    }
    with TemporaryDirectory(prefix="atoll-") as folder, TemporaryFile("w+") as log:
        up = [sys.executable, "-P", "-m", "atoll", "up", f"--data={folder}", *_FLAGS]
        if os.geteuid() == 0:  # another user's store would need a folder in /run
            up.append("--set=supervisor.user=root")
        guard = subprocess.Popen(
            ["/bin/sh", "-c", _GUARD, folder, *up, *flags],
            env=inherited | {"ATOLL_BUCKETS": ",".join(buckets)},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=log,
            start_new_session=True,
        )
        try:
            # The supervisor prints its start screen, or exits, within its startup timeout.
            if not (guard.stdout and guard.stdout.readline()):
                log.seek(0)
                raise RuntimeError(f"The store did not start:\n{log.read()}")
            variables = dict(read_credentials(Path(folder, "credentials.env")))
            keys = variables["AWS_ACCESS_KEY_ID"], variables["AWS_SECRET_ACCESS_KEY"]
            yield TemporaryStore(variables["AWS_ENDPOINT_URL"], *keys, Path(folder), variables)
        finally:
            guard.communicate(b"\n", STOP_TIMEOUT_S)
