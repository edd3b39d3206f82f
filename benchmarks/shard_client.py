"""The clients of the `shards` suite: one for each node, and one that is active during a split."""

from __future__ import annotations

import heapq
import http.client
import random
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import closing
from dataclasses import replace
from itertools import zip_longest
from urllib.parse import urlencode

from benchmarks.cloud import Cloud
from benchmarks.load import HOST, RefusedRequestError

PAUSE_S = 0.1
SCAN_ROWS = 10_000


def name_of(number: int) -> str:
    """Return the name of an object; a log gets one every millisecond."""
    seconds, milliseconds = divmod(number, 1000)
    return time.strftime("logs/%Y/%m/%d/%H%M%S", time.gmtime(seconds)) + f".{milliseconds:03}.json"


class NodeClient:
    """A connection to one node. Its methods raise RefusedRequestError if a request fails.

    Attributes:
        latencies_s: of all requests so far, without the time to sign them.
    """

    def __init__(self, cloud: Cloud, node: int) -> None:
        self._cloud = cloud
        self._signer = replace(cloud.signer(), port=cloud.port + node)
        self._connection = http.client.HTTPConnection(HOST, cloud.port + node, timeout=120)
        self.latencies_s: list[float] = []

    def swift(self, method: str, path: str, **query: object) -> tuple[Mapping[str, str], bytes]:
        """Send a Swift request without a body; return the response's headers and body."""
        target = f"{self._cloud.account}{path}?{urlencode(query)}"
        return self._send(method, target, self._cloud.worker.headers)

    def s3_page(self, bucket: str, marker: str) -> bytes:
        """Return the page of a bucket that follows a name."""
        target = f"/{bucket}?{urlencode({'list-type': 2, 'start-after': marker})}"
        lines = self._signer.head("GET", target).decode().split("\r\n")[1:-2]
        return self._send("GET", target, dict(line.split(": ", 1) for line in lines))[1]

    def names(self, container: str, marker: str, limit: int) -> list[str]:
        """Return the names that follow one."""
        return self.swift("GET", container, marker=marker, limit=limit)[1].decode().splitlines()

    def _send(
        self, method: str, target: str, headers: Mapping[str, str]
    ) -> tuple[Mapping[str, str], bytes]:
        start_s = time.perf_counter()
        self._connection.request(method, target, headers=dict(headers))
        response = self._connection.getresponse()
        body = response.read()
        self.latencies_s.append(time.perf_counter() - start_s)
        if response.status >= 300:
            raise RefusedRequestError(f"{method} {target}: {response.status}")
        return dict(response.getheaders()), body

    def close(self) -> None:
        """Close the connection."""
        self._connection.close()


class BusyClient(threading.Thread):
    """Writes, deletes and lists among a container's names, and checks each listing and count.

    Args:
        names: the container has `name_of` each number below this.

    Attributes:
        errors: requests that failed, and responses that were wrong.
    """

    def __init__(self, cloud: Cloud, node: int, container: str, names: int) -> None:
        super().__init__(daemon=True)
        self.client = NodeClient(cloud, node)
        self.errors: list[str] = []
        self._container = container
        self._names = names
        self._written: set[str] = set()
        self._stopping = threading.Event()

    def run(self) -> None:
        """Send requests until `stop`."""
        numbers = random.Random(0)
        with closing(self.client):
            while not self._stopping.wait(PAUSE_S):
                number = numbers.choice((numbers.randrange(self._names), self._names - 1))
                try:
                    self._step(name_of(number), is_deleted=numbers.random() < 0.25)
                except (RefusedRequestError, OSError, http.client.HTTPException) as error:
                    self.errors.append(str(error))
                    self.client.close()

    def _step(self, neighbor: str, *, is_deleted: bool) -> None:
        stem = f"{neighbor}.{len(self.client.latencies_s):08}"
        name = f"{stem}.new"
        self.client.swift("PUT", f"{self._container}/{name}")
        self._written.add(name)
        if is_deleted:
            self.client.swift("DELETE", f"{self._container}/{name}")
            self._written.remove(name)
        headers, body = self.client.swift("GET", self._container, marker=stem, limit=100)
        if (name in body.decode().splitlines()) == is_deleted:
            self.errors.append(f"the listing is wrong about {name}")
        count = int(headers["X-Container-Object-Count"])
        if count != self._names + len(self._written):
            self.errors.append(f"the count is {count} after {name}")

    def stop(self) -> None:
        """Wait for the current requests, and send no more."""
        self._stopping.set()
        self.join()

    def wrong_names(self, client: NodeClient) -> int:
        """List the whole container; return at how many positions it differs from the expected."""

        def listed() -> Iterator[str]:
            page = client.names(self._container, "", SCAN_ROWS)
            while page:
                yield from page
                page = client.names(self._container, page[-1], SCAN_ROWS)

        expected = heapq.merge(map(name_of, range(self._names)), sorted(self._written))
        return sum(left != right for left, right in zip_longest(listed(), expected))
