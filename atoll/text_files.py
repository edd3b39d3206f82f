"""Reads files that people edit, in whatever form their editors save them.

Windows editors begin a file with a byte-order mark, some save UTF-16, and line ends differ. A
comment may be in any encoding. A value must be in an encoding that can be determined.
"""

from __future__ import annotations

import codecs
import tomllib
from collections.abc import Mapping
from typing import Any, Final

_MARKS: Final = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),  # first, because it begins with the mark of UTF-16
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)


def decode_text(data: bytes) -> str:
    """Return the text of a file, with "\\n" at the end of each line.

    The encoding is UTF-8, unless a byte-order mark names another one.

    Bytes that are not valid text become lone surrogates. `check_text` finds those in values.

    Raises:
        ValueError: the file is not in the encoding that its byte-order mark names.
    """
    mark, encoding = next((one for one in _MARKS if data.startswith(one[0])), (b"", "utf-8"))
    text = data[len(mark) :].decode(encoding, "surrogateescape")
    return text.replace("\r\n", "\n").replace("\r", "\n")


def check_text(value: object, name: str = "") -> None:
    """Refuse strings whose encoding cannot be determined.

    Args:
        value: a parsed value: a string, or lists and tables of strings.
        name: the value's name, for the message.

    Raises:
        ValueError: there is such a string.
    """
    if isinstance(value, str):
        try:
            value.encode()
        except UnicodeEncodeError as error:
            raise ValueError(f"{name} is not in UTF-8; save the file in that encoding") from error
    elif isinstance(value, Mapping):
        for key, inner in value.items():
            check_text(key, f"a name in {name or 'the file'}")
            check_text(inner, f"{name}.{key}" if name else str(key))
    elif isinstance(value, list):
        for position, inner in enumerate(value, start=1):
            check_text(inner, f"{name} {position}")


def parse_toml(data: bytes) -> dict[str, Any]:
    """Return the tables of a TOML file.

    Raises:
        ValueError: it is not TOML, or a value is not in UTF-8.
    """
    tables = tomllib.loads(decode_text(data))
    check_text(tables)
    return tables
