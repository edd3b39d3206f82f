"""Parses JSON that a user sent, within limits that are checked before a parser sees it.

The limits are in docs/reference/limits.md.
"""

from __future__ import annotations

from array import array
from itertools import accumulate
from typing import Any, Final

from pydantic_core import from_json

from atoll.failures import InvalidError, TooLargeError

DEPTH_MAX: Final = 64
VALUES_MAX: Final = 400_000

_SLICE_BYTES: Final = 64 * 1024

# N and I begin NaN and Infinity, and occur nowhere else outside of strings.
_IRRELEVANT: Final = bytes(set(range(256)) - set(b'"[]{},NI'))
_STEPS: Final = bytes.maketrans(b"[{]}", b"\x01\x01\xff\xff")  # +1 and -1 as signed bytes


def parse_json(data: bytes | str, what: str = "The body") -> Any:
    """Return the value of a JSON text.

    Args:
        data: the text. The caller has limited its length.
        what: its name in error messages, capitalized.

    Raises:
        InvalidError: it is not JSON, or is nested too deeply.
        TooLargeError: it has too many values.
    """
    encoded = _encode(data)
    check_json(encoded, what)
    try:
        return from_json(encoded)
    except ValueError as error:
        raise InvalidError(f"{what} is not valid JSON: {error}.") from error


def check_json(data: bytes | str, what: str = "The body") -> None:
    """Check the limits of a JSON text without parsing it, so that any parser may follow.

    Raises:
        InvalidError: it is nested too deeply, or contains NaN or Infinity.
        TooLargeError: it has too many values.
    """
    encoded = _encode(data)
    marks = _structure(encoded, what)
    if len(marks.translate(None, b"]}NI")) > VALUES_MAX:
        raise _too_many(what)
    if (b"N" in marks and b"NaN" in encoded) or (b"I" in marks and b"Infinity" in encoded):
        raise InvalidError(f"{what} is not valid JSON: it contains NaN or Infinity.")
    # Closing brackets beyond the opening ones are a syntax error, at which parsers stop.
    # A step out and in again does not change the depth, and long lists consist of those.
    steps = marks.translate(_STEPS, b",NI").replace(b"\xff\x01", b"")
    if len(steps) > DEPTH_MAX and max(accumulate(array("b", steps))) > DEPTH_MAX:
        raise InvalidError(f"{what} is nested more than {DEPTH_MAX} levels deep.")


def _structure(data: bytes, what: str) -> bytes:
    """Return the brackets and commas outside of strings. No step loops over bytes in Python.

    Raises:
        TooLargeError: there are more brackets, commas or quotes than `VALUES_MAX` values need. To
            block the event loop less, this is checked after each slice; only escapes are removed
            from the whole text first.
    """
    if b"\\" in data:
        data = data.replace(b"\\\\", b"").replace(b'\\"', b"")
    outside, quotes = bytearray(), 0
    for start in range(0, len(data), _SLICE_BYTES):
        marks = data[start : start + _SLICE_BYTES].translate(None, _IRRELEVANT)
        # After an odd number of quotes, the slice begins within a string.
        outside += b"".join(marks.replace(b'""', b"").split(b'"')[quotes % 2 :: 2])
        quotes += marks.count(b'"')
        # Each value needs at most two marks, and the quotes of a key and a string.
        if len(outside) > 2 * VALUES_MAX or quotes > 4 * (VALUES_MAX + 1):
            raise _too_many(what)
    return bytes(outside)


def _too_many(what: str) -> TooLargeError:
    return TooLargeError(f"{what} has more than {VALUES_MAX} values.")


def _encode(data: bytes | str) -> bytes:
    return data.encode(errors="surrogatepass") if isinstance(data, str) else data
