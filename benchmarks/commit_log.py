"""What the commit log adds to a change: three nodes against one, all on this machine.

One client creates one resource after the other, and the two clouds take turns. On three nodes, each
commit is in the store before it is answered. The figures are medians. The suite runs in a sandbox,
which needs root.
"""

from __future__ import annotations

import json
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from functools import cached_property, partial
from http.client import HTTPConnection
from itertools import count
from pathlib import Path
from typing import Any

from benchmarks.cloud import START_DEADLINE_S, Cloud
from benchmarks.load import HOST, RefusedRequestError, free_port
from benchmarks.report import Row, compare, row
from benchmarks.sandbox import sandboxed_rows

EXTRA_MS_MAX = 10
NUMBERS = count()


class ServicesClient:
    """An administrator of a cloud."""

    def __init__(self, connection: HTTPConnection, password: str) -> None:
        self._connection = connection
        self._token = ""
        domain = {"id": "default"}
        user = {"name": "admin", "domain": domain, "password": password}
        identity = {"methods": ["password"], "password": {"user": user}}
        scope = {"project": {"name": "admin", "domain": domain}}
        self._post("/identity/v3/auth/tokens", {"auth": {"identity": identity, "scope": scope}})

    @cached_property
    def _network_id(self) -> str:
        network_id: str = self._post("/network/v2.0/networks", {"network": {}})["network"]["id"]
        subnet = {"network_id": network_id, "cidr": "10.77.0.0/16", "ip_version": 4}
        self._post("/network/v2.0/subnets", {"subnet": subnet})
        return network_id

    def create_port(self) -> None:
        """Create a port."""
        self._post("/network/v2.0/ports", {"port": {"network_id": self._network_id}})

    def create_project(self) -> None:
        """Create a project."""
        self._post("/identity/v3/projects", {"project": {"name": f"p{next(NUMBERS)}"}})

    def request(self, method: str, path: str, body: object = None) -> tuple[int, Any]:
        """Return the status and the JSON of a response."""
        headers = {"Content-Type": "application/json", "X-Auth-Token": self._token}
        self._connection.request(method, path, json.dumps(body).encode() if body else None, headers)
        response = self._connection.getresponse()
        self._token = response.headers.get("X-Subject-Token", self._token)
        return response.status, json.loads(response.read())

    def _post(self, path: str, body: object) -> Any:
        status, content = self.request("POST", path, body)
        if status != 201:
            raise RefusedRequestError(f"POST {path}: {status} {content}")
        return content


def run(quick: bool) -> list[Row]:
    """Measure in a sandbox, because the clouds create networks."""
    return sandboxed_rows(__name__, *(["--quick"] if quick else []))


def _rows(quick: bool) -> list[Row]:
    rounds, requests = (3, 30) if quick else (7, 50)
    operations = {"port": ServicesClient.create_port, "project": ServicesClient.create_project}
    rows = []
    with (
        tempfile.TemporaryDirectory(prefix="atoll-bench-") as name,
        _cloud(Path(name) / "one") as one,
        _cloud(Path(name) / "three", "--nodes", "3") as three,
    ):
        for resource, create in operations.items():
            ours, reference = (partial(create, client) for client in (three, one))
            result = compare(
                rounds,
                partial(_median_ms, ours, requests),
                partial(_median_ms, reference, requests),
            )
            rows.append(
                row(
                    f"create a {resource}, ms: three nodes against one",
                    result.value,
                    result.reference,
                    target=f"<= {EXTRA_MS_MAX} ms more",
                    ok=result.value - result.reference <= EXTRA_MS_MAX,
                )
            )
    return rows


def _median_ms(create: Callable[[], None], requests: int) -> float:
    durations_ms = []
    for _ in range(requests):
        start_s = time.perf_counter()
        create()
        durations_ms.append((time.perf_counter() - start_s) * 1000)
    return statistics.median(durations_ms)


@contextmanager
def _cloud(data: Path, *flags: str) -> Iterator[ServicesClient]:
    port = free_port()
    services = ("--services", "storage,identity,network", "--set", f"control.listen={HOST}:{port}")
    cloud = Cloud(data, ("--workers", "1", "--devices", "1", *services, *flags))
    try:
        cloud.start()
        with closing(HTTPConnection(HOST, port, timeout=START_DEADLINE_S)) as connection:
            yield ServicesClient(connection, cloud.credentials["OS_PASSWORD"])
    finally:
        cloud.stop()


if __name__ == "__main__":
    print(json.dumps(_rows("--quick" in sys.argv)))
