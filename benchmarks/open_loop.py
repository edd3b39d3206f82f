"""A load generator that sends requests on a schedule, whether or not earlier ones were answered."""

from __future__ import annotations

import itertools
import math
import resource
import selectors
import socket
import time
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import dataclass, field

from benchmarks.load import HOST, KIB, RefusedRequestError

CONNECT_S_MAX = 30.0
DRAIN_S_MAX = 45.0
SHED = 503
BROKEN = 0
"""The status of a request whose connection ended without a response."""


@dataclass
class Outcome:
    """What happened during one period of load.

    Attributes:
        sent: requests; fewer than scheduled if all connections were in use.
        statuses: responses by status; a 503 without Retry-After counts as `BROKEN`.
        latencies_s: of the requests that succeeded.
    """

    duration_s: float
    sent: int = 0
    statuses: Counter[int] = field(default_factory=Counter)
    latencies_s: list[float] = field(default_factory=list)

    @property
    def served_per_s(self) -> float:
        """How many requests succeeded each second."""
        return len(self.latencies_s) / self.duration_s

    @property
    def errors(self) -> int:
        """How many requests were neither served nor shed."""
        return self.statuses.total() - len(self.latencies_s) - self.statuses[SHED]


@dataclass
class _Connection:
    sock: socket.socket
    port: int
    started_s: float = 0.0
    unsent: memoryview = field(default_factory=lambda: memoryview(b""))
    received: bytes = b""


class OpenLoop:
    """Sends uploads to several ports in turn, and opens connections as it needs them.

    Args:
        head: returns the head of the next request.
        body: is sent after `100 Continue` if the head asks for that, otherwise at once.
        connections_max: to each port; a request that finds all of them in use is dropped.
    """

    def __init__(
        self, ports: Sequence[int], head: Callable[[], bytes], body: bytes, connections_max: int
    ) -> None:
        _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
        self._ports = ports
        self._head = head
        self._body = body
        self._connections_max = connections_max
        self._selector = selectors.DefaultSelector()
        self._idle: dict[int, list[_Connection]] = {port: [] for port in ports}
        self._busy: Counter[int] = Counter()
        self._outcome = Outcome(0.0)

    def run(self, rate_per_s: float, warm_up_s: float, duration_s: float) -> Outcome:
        """Generate load, once; an infinite rate keeps all connections in use."""
        with closing(self):
            self.send_for(rate_per_s, warm_up_s)
            return self.send_for(rate_per_s, duration_s)

    def close(self) -> None:
        """Close all connections."""
        for key in self._selector.get_map().values():
            key.data.sock.close()
        self._selector.close()

    def drain(self) -> None:
        """Wait for all responses; raises RefusedRequestError if some never come."""
        deadline_s = time.monotonic() + DRAIN_S_MAX
        while self._busy.total():
            if time.monotonic() > deadline_s:
                raise RefusedRequestError(f"{self._busy.total()} requests got no response")
            self.send_for(0, 0.1)

    def send_for(self, rate_per_s: float, span_s: float) -> Outcome:
        """Generate load for a while, and leave the open requests to the next call."""
        self._outcome = Outcome(span_s)
        ports, started_s, scheduled = itertools.cycle(self._ports), time.monotonic(), 0
        while (elapsed_s := time.monotonic() - started_s) < span_s:
            if math.isinf(rate_per_s):
                due = [p for p in self._ports for _ in range(self._connections_max - self._busy[p])]
            else:
                due = list(itertools.islice(ports, int(elapsed_s * rate_per_s) - scheduled))
                scheduled += len(due)
            for port in due:
                if self._busy[port] < self._connections_max:
                    self._start(port)
            time.sleep(0.005)  # waking for each response would take CPU time from the servers
            for key, events in self._selector.select(0):
                self._advance(key.data, events)
        return self._outcome

    def _start(self, port: int) -> None:
        if self._idle[port]:
            connection = self._idle[port].pop()
        else:
            connection = _Connection(socket.socket(), port)
            connection.sock.settimeout(CONNECT_S_MAX)
            connection.sock.connect((HOST, port))
            connection.sock.setblocking(False)
            self._selector.register(connection.sock, selectors.EVENT_READ, connection)
        head = self._head()
        self._busy[port] += 1
        self._outcome.sent += 1
        connection.started_s = time.monotonic()
        self._send(connection, memoryview(head if b"100-continue" in head else head + self._body))

    def _send(self, connection: _Connection, data: memoryview) -> None:
        try:
            connection.unsent = data[connection.sock.send(data) :]
        except OSError:  # full, or broken, which the next read reports
            connection.unsent = data
        events = selectors.EVENT_READ | (selectors.EVENT_WRITE if connection.unsent else 0)
        self._selector.modify(connection.sock, events, connection)

    def _advance(self, connection: _Connection, events: int) -> None:
        if not events & selectors.EVENT_READ:
            self._send(connection, connection.unsent)
            return
        try:
            data = connection.sock.recv(64 * KIB)
        except ConnectionError:
            data = b""
        if not data and connection in self._idle[connection.port]:
            raise RefusedRequestError("the server closed an idle connection")
        connection.received += data
        head, end, body = connection.received.lower().partition(b"\r\n\r\n")
        if not data:
            self._finish(connection, BROKEN, keep=False)
        elif end and head.startswith(b"http/1.1 100"):
            connection.received = body
            self._send(connection, memoryview(self._body))
        elif end and len(body) >= int(head.partition(b"content-length: ")[2].split()[0]):
            status = int(head.split()[1])
            if status == SHED and b"retry-after: " not in head:
                status = BROKEN
            self._finish(connection, status, keep=b"connection: close" not in head)

    def _finish(self, connection: _Connection, status: int, *, keep: bool) -> None:
        self._busy[connection.port] -= 1
        self._outcome.statuses[status] += 1
        if 200 <= status < 300:
            self._outcome.latencies_s.append(time.monotonic() - connection.started_s)
        connection.received = b""
        if keep:
            self._idle[connection.port].append(connection)
        else:
            self._selector.unregister(connection.sock)
            connection.sock.close()
