"""Parses the options and files of `atoll launch`. Functions raise `OperatorError`."""

from __future__ import annotations

import codecs
import re
from collections.abc import Callable
from pathlib import Path
from typing import Final, NamedTuple, TypeAlias

from atoll.errors import OperatorError
from atoll.text_files import decode_text

USER_DATA_SIZE_BYTES_MAX: Final = 49_149
"""Nova accepts 65,535 characters of base64."""
_MARKS: Final = (codecs.BOM_UTF8, codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE, codecs.BOM_UTF32_BE)
_WINDOWS_HEADER: Final = re.compile(rb"#[^\r\n]*\r")
_KNOWN_HEADER: Final = re.compile(
    rb"#!|\s*(#cloud-|#include|#part-handler|## template:|content-type:|mime-version:|\{)|\x1f\x8b",
    re.IGNORECASE,
)

Notify: TypeAlias = Callable[[str], None]
"""Shows the user a remark that is not the command's result."""


class PortRange(NamedTuple):
    """Ports to open."""

    first: int
    last: int
    protocol: str = "tcp"

    def __str__(self) -> str:
        last = f"-{self.last}" if self.last != self.first else ""
        return f"{self.first}{last}/{self.protocol}"


def parse_ports(text: str) -> list[PortRange]:
    """Parse a list such as "80,8000-8010,53/udp"."""
    ranges = []
    for item in text.split(","):
        match = re.fullmatch(r"([0-9]{1,5})(?:-([0-9]{1,5}))?(?:/(tcp|udp))?", item.strip().lower())
        if not match or not 1 <= int(match[1]) <= int(match[2] or match[1]) <= 65535:
            raise OperatorError(
                f"--open {item!r}: give ports from 1 to 65535, such as 80, 8000-8010 or 53/udp"
            )
        ranges.append(PortRange(int(match[1]), int(match[2] or match[1]), match[3] or "tcp"))
    return ranges


def parse_disk_gib(text: str) -> int:
    """Parse a disk size such as "40", "40G" or "2TiB"."""
    match = re.fullmatch(r"([1-9][0-9]{0,5}) ?(?:([gt])(?:i?b)?)?", text.strip().lower())
    if not match:
        raise OperatorError(f"--disk {text!r}: give a whole number of GiB, such as 40 or 40G")
    return int(match[1]) * (1024 if match[2] == "t" else 1)


def read_user_data(path: Path, notify: Notify) -> bytes:
    """Return user data in a form that guests can run, even if a Windows editor saved it.

    Only the start of the file decides that, so a script with a binary payload is not changed.
    """
    with path.open("rb") as file:
        data = original = file.read(4 * USER_DATA_SIZE_BYTES_MAX + 8)
    if data.startswith(_MARKS) or _WINDOWS_HEADER.match(data):
        try:
            data = decode_text(data).encode(errors="surrogateescape")
        except ValueError as error:
            raise OperatorError(f"{path} is not in the encoding that it declares") from error
    if len(data) > USER_DATA_SIZE_BYTES_MAX:
        raise OperatorError(
            f"{path} is larger than {USER_DATA_SIZE_BYTES_MAX} bytes; compress it with gzip"
        )
    if not data.strip():
        raise OperatorError(f"{path} is empty")
    if data != original:
        notify(f"{path} is sent with LF line ends and without a byte-order mark.")
    if not _KNOWN_HEADER.match(data):
        notify(f"{path} does not begin with #! or #cloud-config, so cloud-init will ignore it.")
    return data
