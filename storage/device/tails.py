"""Keeps payloads in the index from taking a page for their last few bytes.

LMDB stores a large value in whole pages behind a header. A payload of 4 KiB with its checksum would
take two. So the bytes beyond the last full page, the *tail*, are an entry of their own, which
follows in the same leaf. Nobody outside of `lmdb_index` sees tails. The checksum covers the whole
value, so a lost tail is noticed as damage.
"""

from __future__ import annotations

from typing import Final

TABLE: Final = "inline"
SUFFIX: Final = b"\0tail of it"
"""Follows a value's key in that of its tail."""

_PAGE_BYTES: Final = 4096
_HEADER_BYTES: Final = 16
_TAIL_BYTES_MAX: Final = 1024
_PAGES_MAX: Final = 8
"""Longer values lose too little to be worth the copy that joins them."""


def split(value: bytes) -> tuple[bytes, bytes]:
    """Return what is stored under a value's own key, and its tail; that may be empty."""
    pages, beyond = divmod(len(value) + _HEADER_BYTES, _PAGE_BYTES)
    if 0 < pages <= _PAGES_MAX and 0 < beyond <= _TAIL_BYTES_MAX:
        return value[:-beyond], value[-beyond:]
    return value, b""


def may_have_tail(stored: bytes) -> bool:
    """Tell whether a stored value fills its pages."""
    return (len(stored) + _HEADER_BYTES) % _PAGE_BYTES == 0
