"""Listings: pure functions over one or more sorted sources of rows.

The semantics are Swift's (container listing, Object Storage API v1); S3's are a subset. Names are
in the byte order of UTF-8. `marker` and `end_marker` are exclusive. A delimiter rolls names up. A
rolled-up prefix is skipped with one seek, however many names are below it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import NamedTuple, TypeVar

from storage.model.row import Row
from storage.model.tuples import tuple_of

LIMIT_MAX = 10_000
K = TypeVar("K")


class Query(NamedTuple):
    """The parameters of a listing.

    Attributes:
        limit: maximum number of entries.
        marker: only what comes after it in the direction of the listing.
        end_marker: only what comes before it in the direction of the listing.
        prefix: only names that begin with it.
        delimiter: names that contain it after the prefix are rolled up into one entry.
        path: Swift's pseudo directory: lists only what is directly in it. Replaces prefix and
            delimiter, and lists no rolled-up entries.
        reverse: list from the last name to the first.
    """

    limit: int = LIMIT_MAX
    marker: str = ""
    end_marker: str = ""
    prefix: str = ""
    delimiter: str = ""
    path: str | None = None
    reverse: bool = False


class Entry(NamedTuple):
    """One line of a listing; a rolled-up prefix has no row."""

    name: str
    row: Row | None


Pair = tuple[bytes, Row]


class Source(NamedTuple):
    """The sorted rows of one replica.

    Attributes:
        scan: walks upwards from the first name at or after the given one.
        scan_back: walks downwards from the last name before the given one; empty for the end.
    """

    scan: Callable[[bytes], Iterator[Pair]]
    scan_back: Callable[[bytes], Iterator[Pair]]


def by_name(sources: Mapping[K, Source]) -> Iterator[tuple[bytes, dict[K, Row]]]:
    """Walk all names that any replica has, each with the rows of the replicas that have it."""
    yield from together({key: source.scan(b"") for key, source in sources.items()}, min)


def together(
    walks: Mapping[K, Iterator[Pair]], first: Callable[[Iterable[bytes]], bytes]
) -> Iterator[tuple[bytes, dict[K, Row]]]:
    """Walk several iterators together, and take a row from each only when it is needed.

    Args:
        walks: all in the same direction.
        first: returns which of several names comes first in that direction.
    """
    heads: dict[K, Pair] = {}
    behind = list(walks)
    while True:
        for key in behind:
            pair = next(walks[key], None)
            if pair is not None:
                heads[key] = pair
        if not heads:
            return
        name = first([pair[0] for pair in heads.values()])
        behind = [key for key, pair in heads.items() if pair[0] == name]
        yield name, {key: heads.pop(key)[1] for key in behind}


def list_rows(source: Source, query: Query) -> list[Entry]:
    """Return the entries of one page.

    Args:
        query: what to list; the limit is at most `LIMIT_MAX`.
    """
    if query.path is not None:
        directory = query.path.rstrip("/") + "/" if query.path else ""
        query = query._replace(prefix=directory, delimiter="/")
    return (_descend if query.reverse else _ascend)(source, query)


def successor(prefix: bytes) -> bytes:
    """Return the smallest byte string above all strings with a prefix; empty for no bound."""
    stripped = prefix.rstrip(b"\xff")
    return stripped[:-1] + bytes([stripped[-1] + 1]) if stripped else b""


def rolled_up(name: bytes, prefix: bytes, delimiter: bytes) -> bytes | None:
    """Return the entry that a name is rolled up to, or None if the name has its own entry."""
    at = name.find(delimiter, len(prefix)) if delimiter else -1
    return None if at < 0 else name[: at + len(delimiter)]


def _ascend(source: Source, query: Query) -> list[Entry]:
    marker, end_marker = query.marker.encode(), query.end_marker.encode()
    start = max(query.prefix.encode(), marker + b"\0" if marker else b"")

    def is_past(name: bytes) -> bool:
        return name >= end_marker

    end = is_past if end_marker else None
    return _walk(source.scan, start, end, successor, query.marker, query)


def _descend(source: Source, query: Query) -> list[Entry]:
    marker, end_marker = query.marker.encode(), query.end_marker.encode()
    bounds = [bound for bound in (successor(query.prefix.encode()), marker) if bound]

    def is_past(name: bytes) -> bool:
        return name <= end_marker

    def beyond(rolled: bytes) -> bytes:
        return rolled + b"\0" if query.path is not None else rolled  # "directory/" is an object

    start, end = min(bounds, default=b""), is_past if end_marker else None
    return _walk(source.scan_back, start, end, beyond, query.end_marker, query)


def _walk(
    scan: Callable[[bytes], Iterator[Pair]],
    start: bytes,
    is_past: Callable[[bytes], bool] | None,
    beyond: Callable[[bytes], bytes],
    lower: str,
    query: Query,
) -> list[Entry]:
    """Collect entries. After a rolled-up prefix, the walk continues `beyond` it.

    A prefix that equals the `lower` marker is not listed, like any entry that equals the marker.
    """
    prefix, delimiter = query.prefix.encode(), query.delimiter.encode()
    limit, is_path = query.limit, query.path is not None
    entries: list[Entry] = []
    resume: bytes | None = start
    while resume is not None:
        rows, resume = scan(resume), None
        for name, row in rows:
            if len(entries) >= limit or not name.startswith(prefix) or (is_past and is_past(name)):
                break
            if row.deleted or (is_path and name == prefix):
                continue
            rolled = rolled_up(name, prefix, delimiter)
            if rolled is None or (is_path and rolled == name):
                entries.append(tuple_of(Entry, (name.decode(), row)))
                continue  # in a path, "directory/" is an object of the parent
            if not is_path and rolled.decode() != lower:
                entries.append(Entry(rolled.decode(), None))
            resume = beyond(rolled)
            break
    return entries
