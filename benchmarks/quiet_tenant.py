"""A second account that sends few requests, and times them."""

from __future__ import annotations

import http.client
import subprocess
import time
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, closing
from itertools import cycle
from typing import NamedTuple

from benchmarks.cloud import ATOLL, Cloud, request
from benchmarks.load import HOST, KIB, RefusedRequestError

PAUSE_S = 0.02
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

    def latencies_s(self, warm_up_s: float, duration_s: float) -> dict[str, list[float]]:
        """Write and read small objects; raises RefusedRequestError if a request fails."""
        latencies_s: dict[str, list[float]] = {"PUT": [], "GET": []}
        from_s = time.monotonic() + warm_up_s
        with ExitStack() as stack:
            opened = (http.client.HTTPConnection(HOST, port, timeout=60) for port in self.ports)
            connections = cycle([stack.enter_context(closing(one)) for one in opened])
            while time.monotonic() < from_s + duration_s:
                connection, path = next(connections), f"{_CONTAINER}/{time.monotonic_ns()}"
                for method, body in ("PUT", bytes(4 * KIB)), ("GET", None):
                    started_s = time.monotonic()
                    connection.request(method, path, body, self.headers)
                    response = connection.getresponse()
                    response.read()
                    if response.status >= 300:
                        raise RefusedRequestError(f"the quiet {method} got {response.status}")
                    if started_s >= from_s:
                        latencies_s[method].append(time.monotonic() - started_s)
                    time.sleep(PAUSE_S)
        return latencies_s
