"""The access log: one line per request, formatted by hand because it costs time in every request.

Lines wait in memory until they fill a block, or until half a second has passed. A process that is
killed loses the lines of its last half second.
"""

from __future__ import annotations

import re
from collections.abc import MutableMapping
from functools import lru_cache
from json.encoder import encode_basestring_ascii as quoted
from typing import Any, Final

from atoll.log import Sink, access_output, timestamp
from atoll.ticking import rest
from atoll.waits import longest_waits_ms
from atoll.world import Clock

BLOCK_SIZE_BYTES: Final = 32 * 1024
TARGET_LENGTH_MAX: Final = 2048
FLUSH_INTERVAL_S: Final = 0.5
SLOW_S: Final = 0.25
"""The line of a request that takes this long says where it waited."""

_NO_FACTS: dict[str, str] = {}
_SECOND_NS: Final = 1_000_000_000
_THOUSANDTHS: Final = [f"{number:03d}" for number in range(1000)]
"""Formatted once, because a look-up is faster than formatting a number."""
CLIENTS_KNOWN_MAX: Final = 1024
_SECRET_PARAMETER: Final = re.compile(
    r"(?i)(^|(?<=[&?]))((?:x-amz-|temp_url_|auth_|webidentity)?"
    r"(?:signature|sig|security-token|token|credential|password|secret|key|code))=[^&]*"
)


@lru_cache(maxsize=CLIENTS_KNOWN_MAX)
def _who(client: str, user: str, method: str) -> str:
    """Return the part of a line that is the same in many lines."""
    return f'"client":{quoted(client)},"user":{quoted(user)},"method":{quoted(method)}'


class AccessLog:
    """Writes one line per request and its response. native/src/front/report.c has the same format.

    Attributes:
        process: see `__init__`.
        as_json: see `__init__`.
    """

    def __init__(self, sink: Sink, clock: Clock, process: str, *, as_json: bool = True) -> None:
        """Start without waiting lines.

        Args:
            sink: where lines go.
            clock: for the time on each line.
            process: name shown on each line.
            as_json: whether lines are JSON instead of text for a terminal.
        """
        self._sink = sink
        self._clock = clock
        self.process = process
        self.as_json = as_json
        self._process = quoted(process)
        self._lines: list[str] = []
        self._pending = 0
        self._second = -1
        self._prefix = ""

    def record(
        self,
        *,
        method: str,
        target: str,
        status: int,
        received_bytes: int,
        sent_bytes: int,
        duration_s: float,
        request_id: str,
        client: str,
        user: str = "",
    ) -> None:
        """Log one request. This takes a few microseconds and never fails.

        Args:
            target: path and query as the client sent them; secrets in the query are hidden.
            status: the response status; 499 if the client disconnected before it.
            received_bytes: size of the request's body.
            sent_bytes: size of the response's body.
            duration_s: from the request's first byte to the response's last.
            request_id: the id that the client and every other log line about the request get.
            client: address of the peer.
            user: the caller, if known.
        """
        now_ns = self._clock.wall_ns()
        second = now_ns // _SECOND_NS
        if second != self._second:
            self._second = second
            self._prefix = timestamp(now_ns)[:19]
        if "?" in target:
            path, _, query = target.partition("?")
            target = path + "?" + _SECRET_PARAMETER.sub(r"\2=***", query)
        if len(target) > TARGET_LENGTH_MAX:
            target = target[:TARGET_LENGTH_MAX] + "…"
        at = f"{self._prefix}.{_THOUSANDTHS[now_ns // 1_000_000 % 1000]}Z"
        duration_us = int(duration_s * 1_000_000 + 0.5)
        duration_ms = f"{duration_us // 1000}.{_THOUSANDTHS[duration_us % 1000]}"
        waited = self._waited() if duration_s >= SLOW_S else ""
        if self.as_json:
            line = (
                f'{{"time":"{at}","level":"info",'
                f'"event":"request","process":{self._process},"request_id":{quoted(request_id)},'
                f"{_who(client, user, method)},"
                f'"target":{quoted(target)},"status":{status},"received_bytes":{received_bytes},'
                f'"sent_bytes":{sent_bytes},"duration_ms":{duration_ms}{waited}}}\n'
            )
        else:
            line = (
                f"{at[11:]} {client} {quoted(method)[1:-1]} "
                f"{quoted(target)[1:-1]} {status} {received_bytes}>{sent_bytes} "
                f"{duration_ms}ms {request_id}{waited}\n"
            )
        self.add_lines(line)

    def add_lines(self, lines: str) -> None:
        """Log whole lines that are already in the format of `record`."""
        self._lines.append(lines)
        self._pending += len(lines)
        if self._pending >= BLOCK_SIZE_BYTES:
            self.flush()

    def _waited(self) -> str:
        pairs = [f"{quoted(place)}:{ms}" for place, ms in longest_waits_ms().items()]
        waits = "{" + ",".join(pairs) + "}"  # under overload, every request is slow
        return f',"waited_ms":{waits}' if self.as_json else f" waited_ms={waits}"

    def record_response(
        self,
        scope: MutableMapping[str, Any],
        status: int,
        sent_bytes: int,
        received_bytes: int,
        duration_s: float,
    ) -> None:
        """Log the response to an ASGI request.

        Args:
            scope: the request's ASGI scope; ``scope["atoll"]`` may contain its id and the user.
            sent_bytes: size of the response's body.
            received_bytes: size of the request's body.
            duration_s: from the request's first byte to the response's last.
        """
        client = scope.get("client")
        query = scope["query_string"]
        target = scope["raw_path"] + b"?" + query if query else scope["raw_path"]
        facts = scope.get("atoll", _NO_FACTS)
        self.record(
            method=scope["method"],
            target=target.decode("latin-1"),
            status=status,
            received_bytes=received_bytes,
            sent_bytes=sent_bytes,
            duration_s=duration_s,
            request_id=facts.get("request_id", ""),
            client="" if client is None else client[0],
            user=facts.get("user", ""),
        )

    def flush(self) -> None:
        """Write the waiting lines. Lines that cannot be written are dropped."""
        if self._lines:
            data = "".join(self._lines).encode(errors="backslashreplace")
            self._lines.clear()
            self._pending = 0
            self._sink.write(data)

    async def run(self) -> None:
        """Flush twice a second, for ever. On cancel: all waiting lines have been written."""
        try:
            while True:
                await rest(FLUSH_INTERVAL_S)
                self.flush()
        finally:
            self.flush()


def open_access_log(clock: Clock, process: str) -> AccessLog:
    """Return this process's access log, at the configured destination."""
    sink, as_json = access_output()
    return AccessLog(sink, clock, process, as_json=as_json)
