"""QMP without I/O: commands become bytes, and bytes become what QEMU says.

https://www.qemu.org/docs/master/interop/qmp-spec.html
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, TypeAlias

LINE_SIZE_BYTES_MAX = 4 * 2**20
_MALFORMED = (AttributeError, KeyError, OverflowError, RecursionError, TypeError, ValueError)


class GarbledError(Exception):
    """What came is not QMP; the other side is at fault."""


@dataclass(frozen=True, slots=True)
class Greeting:
    """QEMU listens to us now.

    Attributes:
        version: of QEMU, as (major, minor, micro).
    """

    version: tuple[int, int, int]


@dataclass(frozen=True, slots=True)
class Answer:
    """What became of a command.

    Attributes:
        number: of the command.
        value: what it returned.
        error: why it failed; empty where it did not.
    """

    number: int
    value: Any
    error: str = ""


@dataclass(frozen=True, slots=True)
class Event:
    """Something happened to the guest."""

    name: str
    data: Mapping[str, Any]


Saying: TypeAlias = Greeting | Answer | Event


@dataclass(slots=True)
class Dialogue:
    """One connection's both sides."""

    _asked: int = 0
    _heard: bytearray = field(default_factory=bytearray)

    def ask(self, command: str, arguments: Mapping[str, Any]) -> tuple[int, bytes]:
        """Return the number that the answer will carry, and what to send."""
        self._asked += 1
        told = {"execute": command, "arguments": arguments, "id": self._asked}
        return self._asked, json.dumps(told).encode() + b"\n"

    def hear(self, data: bytes) -> Iterator[Saying]:
        """Yield what has been said wholly by now.

        Raises:
            GarbledError: it is not QMP.
        """
        self._heard += data
        *lines, rest = self._heard.split(b"\n")
        self._heard = bytearray(rest)
        if len(rest) > LINE_SIZE_BYTES_MAX:
            raise GarbledError(f"a line of more than {LINE_SIZE_BYTES_MAX} bytes")
        for line in lines:
            if line.strip():
                try:
                    yield _read(json.loads(line))
                except _MALFORMED as error:
                    raise GarbledError(f"no QMP: {bytes(line[:200])!r}") from error


def _read(said: Mapping[str, Any]) -> Saying:
    if "QMP" in said:
        version = said["QMP"]["version"]["qemu"]
        return Greeting((version["major"], version["minor"], version["micro"]))
    if "event" in said:
        return Event(said["event"], said.get("data", {}))
    if "error" in said:
        return Answer(int(said.get("id", 0)), None, str(said["error"]["desc"]) or "it failed")
    return Answer(int(said["id"]), said["return"])
