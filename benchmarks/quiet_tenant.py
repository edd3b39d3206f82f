"""A second account that sends few requests, and times them."""

from __future__ import annotations

import http.client
import subprocess
import time
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, closing
from itertools import product
from typing import NamedTuple

from benchmarks.cloud import ATOLL, Cloud, request
from benchmarks.load import HOST, KIB, RefusedRequestError

_BODIES = {"PUT": bytes(4 * KIB), "GET": None}
_CONTAINER = "/v1/AUTH_quiet/quiet"
_USER = '\n[[user]]\nname = "quiet:user"\nkey = "quiet-key"\nroles = ["admin"]\n'


class QuietTenant(NamedTuple):
    """The ports that it uses in turn, and the header with its token."""

    ports: Sequence[int]
    headers: Mapping[str, str]

    @classmethod
    def create(cls, cloud: Cloud, ports: Sequence[int]) -> QuietTenant:
        """Add the account to a running cloud."""
        with (cloud.data / "users.toml").open("a") as users:
            users.write(_USER)
        subprocess.run([ATOLL, "reload", "--data", cloud.data], check=True, capture_output=True)
        login = {"X-Auth-User": "quiet:user", "X-Auth-Key": "quiet-key"}
        token = request(cloud.port, "GET", "/auth/v1.0", login)[1]["X-Auth-Token"]
        request(cloud.port, "PUT", _CONTAINER, {"X-Auth-Token": token})
        return cls(ports, {"X-Auth-Token": token})

    def latencies_s(self, interval_s: float, end_s: float) -> dict[str, list[float]]:
        """Write and read a small object through each port, once in each interval.

        Args:
            end_s: when to stop, by `time.monotonic`; a late start must not outlast the overload.

        Raises:
            RefusedRequestError: a request failed.
        """
        latencies_s: dict[str, list[float]] = {method: [] for method in _BODIES}
        due_s = time.monotonic()
        with ExitStack() as stack:
            opened = (http.client.HTTPConnection(HOST, port, timeout=60) for port in self.ports)
            connections = [stack.enter_context(closing(connection)) for connection in opened]
            while due_s < end_s:
                time.sleep(max(0, due_s - time.monotonic()))
                for connection, method in product(connections, _BODIES):
                    if (started_s := time.monotonic()) >= end_s:
                        break
                    path = f"{_CONTAINER}/{due_s}-{connection.port}"
                    connection.request(method, path, _BODIES[method], self.headers)
                    response = connection.getresponse()
                    response.read()
                    if response.status >= 300:
                        raise RefusedRequestError(f"the quiet {method} got {response.status}")
                    latencies_s[method].append(time.monotonic() - started_s)
                due_s = max(due_s + interval_s, time.monotonic())
        return latencies_s
