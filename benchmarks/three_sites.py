"""Three sites with 20 ms of round-trip time between them: S3 latencies against Garage's.

Each site has one node with one replica. Both stores encrypt the traffic between nodes, and sync
before they respond. One client at the first site sends one request at a time. The rows are medians;
the stores take turns. The suite runs in a sandbox, which needs root.

docs/design/round-trips.md explains the figures.
"""

from __future__ import annotations

import hashlib
import json
import os
import socket
import statistics
import sys
import time
from collections import defaultdict
from contextlib import ExitStack
from http.client import HTTPResponse
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.load import HOST, KIB, MIB, RefusedRequestError
from benchmarks.peers import stores
from benchmarks.report import Comparison, Row, ratio_row
from benchmarks.sandbox import sandboxed_rows
from benchmarks.signing import Signer
from benchmarks.wan.cluster import run_atoll
from benchmarks.wan.network import Network

SITES = 3
ROUND_TRIP_S = 0.02
REQUESTS = 7
"""Of each kind in one turn."""
SIZES = {"1 KiB": KIB, "64 KiB": 64 * KIB, "1 MiB": MIB}
PART_SIZES = {"5 MiB": 5 * MIB, "1 KiB": KIB}


class _Client:
    """Sends requests on one connection, and collects their latencies by name."""

    def __init__(self, signer: Signer) -> None:
        self._signer = signer
        self.latencies_ms: dict[str, list[float]] = defaultdict(list)

    def take_turn(self, bucket: str) -> None:
        """Send all kinds of requests, in a new bucket."""
        with socket.create_connection((HOST, self._signer.port), timeout=60) as self._socket:
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            paths = [f"/{bucket}/{number}" for number in range(REQUESTS)]
            self._send("CreateBucket", "PUT", f"/{bucket}")
            for size, size_bytes in SIZES.items():
                for path in paths:
                    self._send(f"PUT {size}", "PUT", path, os.urandom(size_bytes))
                for path in paths:
                    self._send(f"GET {size}", "GET", path)
            for path in paths:
                self._send("HEAD", "HEAD", path)
            for _ in paths:
                self._send("LIST", "GET", f"/{bucket}?list-type=2")
            for path in paths:
                self._upload(path)
                self._send("AbortMultipartUpload", "DELETE", self._create_upload(path))
            for path in paths:
                self._send("DELETE", "DELETE", path)
            self._send("DeleteBucket", "DELETE", f"/{bucket}")

    def _create_upload(self, path: str) -> str:
        answer = self._send("CreateMultipartUpload", "POST", f"{path}?uploads=").decode()
        return f"{path}?uploadId={answer.partition('<UploadId>')[2].partition('<')[0]}"

    def _upload(self, path: str) -> None:
        upload, parts = self._create_upload(path), ""
        for number, (size, size_bytes) in enumerate(PART_SIZES.items(), 1):
            data = os.urandom(size_bytes)
            self._send(f"UploadPart {size}", "PUT", f"{upload}&partNumber={number}", data)
            etag = hashlib.md5(data, usedforsecurity=False).hexdigest()
            parts += f'<Part><PartNumber>{number}</PartNumber><ETag>"{etag}"</ETag></Part>'
        document = f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>"
        self._send("CompleteMultipartUpload", "POST", upload, document.encode())

    def _send(self, name: str, method: str, path: str, body: bytes = b"") -> bytes:
        sha256 = hashlib.sha256(body).hexdigest()
        request = self._signer.head(method, path, size_bytes=len(body), sha256=sha256) + body
        begin_s = time.monotonic()
        self._socket.sendall(request)
        with HTTPResponse(self._socket, method=method) as response:
            response.begin()
            # Otherwise Garage's body would wait 40 ms for the acknowledgement of its headers.
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)
            answer = response.read()
        self.latencies_ms[name].append(1000 * (time.monotonic() - begin_s))
        if response.status >= 300 or b"<Error>" in answer[:100]:
            raise RefusedRequestError(f"{method} {path}: {response.status} {answer[:300]!r}")
        return answer


def run(quick: bool) -> list[Row]:
    """Measure; a quick run has one turn instead of five."""
    stores.install()
    return sandboxed_rows(__name__, "1" if quick else "5")


def _measure(turns: int) -> list[Row]:
    network = Network(SITES)
    with ExitStack() as stack:
        folders = [Path(stack.enter_context(TemporaryDirectory())) for _ in range(2)]
        peer = _Client(stack.enter_context(stores.run_garage(folders[0], network.hosts)))
        ours = _Client(stack.enter_context(run_atoll(folders[1], network.hosts)).signer())
        stack.enter_context(network.impaired(range(SITES), round_trip_s=ROUND_TRIP_S))
        for turn in range(turns):
            for client in (peer, ours):
                client.take_turn(f"turn-{turn}")
    rows = []
    for name in ours.latencies_ms:
        value, reference = (statistics.median(one.latencies_ms[name]) for one in (ours, peer))
        compared = Comparison(value, reference, value / reference)
        rows.append(ratio_row(f"{name}, ms against Garage", compared))
    return rows


if __name__ == "__main__":
    print(json.dumps(_measure(int(sys.argv[1]))))
