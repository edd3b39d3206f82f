"""Parses checksums, as clients pass them and as distributions publish them."""

from __future__ import annotations

import re
from typing import Final

from atoll.failures import InvalidError

ALGORITHMS: Final = {32: "md5", 40: "sha1", 64: "sha256", 96: "sha384", 128: "sha512"}
"""The algorithm for each number of hexadecimal digits."""
_HASH: Final = r"(?P<hash>[0-9a-fA-F]{128}|[0-9a-fA-F]{64})"
_LINES: Final = (
    re.compile(rf"{_HASH}(\s+\*?(?P<name>.*))?"),  # of GNU, or the hash alone
    re.compile(rf"SHA(2-)?(256|512) ?\((?P<name>.+)\) ?= ?{_HASH}"),  # of BSD and OpenSSL
)


def read_checksum(text: str) -> dict[str, str]:
    """Parse "sha256:HEX" into {algorithm: hash}, or "" into {}; raises InvalidError."""
    if not text:
        return {}
    algorithm, _, value = text.strip().lower().partition(":")
    if ALGORITHMS.get(len(value)) != algorithm or not re.fullmatch("[0-9a-f]+", value):
        names = ", ".join(ALGORITHMS.values())
        raise InvalidError(f"A checksum is ALGORITHM:HEX, of the right length for one of {names}.")
    return {algorithm: value}


def read_checksum_file(text: str) -> dict[str, str]:
    """Map file names to "sha256:HEX" or "sha512:HEX". A hash without a file gets the name "".

    Other lines, such as comments and a signature, are ignored.
    """
    matches = (form.fullmatch(line.strip()) for line in text.splitlines() for form in _LINES)
    return {
        (match["name"] or "").rpartition("/")[2]: (
            f"{ALGORITHMS[len(match['hash'])]}:{match['hash'].lower()}"
        )
        for match in matches
        if match
    }
