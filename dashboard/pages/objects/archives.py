"""Downloads a folder as a zip archive, which is written while it is sent."""

from __future__ import annotations

import re
from bisect import bisect_left
from collections import Counter
from collections.abc import AsyncGenerator, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, aclosing
from email.utils import parsedate_to_datetime
from typing import Final
from urllib.parse import quote
from zipfile import ZipFile, ZipInfo

from starlette.responses import Response

from atoll.web import HttpError
from atoll.web.streaming import Stream
from dashboard.page_context import PageContext
from dashboard.pages.objects.folders import BUCKET
from dashboard.responses import HEADERS
from dashboard.routing import TRANSFER, route
from dashboard.store.swift import Account

OBJECTS_MAX: Final = 20_000
"""An archive ends with a directory of all its entries, which is held in memory until then."""
MISSING: Final = "MISSING.txt"
_UNSAFE: Final = re.compile(r"[\\:\x00-\x1f]|^\.(?=[. ]*$)")
"""What could lead out of the folder when it is unpacked. Windows drops trailing dots and spaces."""
_DOS_EPOCH: Final = (1980, 1, 1, 0, 0, 0)


class _Buffer:
    """A file that cannot seek, so that `ZipFile` writes each byte once."""

    def __init__(self) -> None:
        self._pieces: list[bytes] = []

    def write(self, data: bytes, /) -> int:
        self._pieces.append(data)
        return len(data)

    def flush(self) -> None:
        """Do nothing; `take` collects the data."""

    def close(self) -> None:
        """Do nothing; `take` collects the data."""

    def take(self) -> bytes:
        data, self._pieces = b"".join(self._pieces), []
        return data


def paths_of(root: str, names: Sequence[str]) -> Iterator[str]:
    """Yield a path below `root` for each name. Paths are safe to unpack, and none hides another."""
    paths = ["/".join(map(_segment, [root, *one.removesuffix("/").split("/")])) for one in names]
    pairs = [(path, name.endswith("/")) for name, path in zip(names, paths, strict=True)]
    # Searched, because a set of all ancestors would be hundreds of times the size of the names.
    ordered = sorted(f"{path}/" if is_folder else path for path, is_folder in pairs)
    taken: set[str] = set()
    clashes: Counter[str] = Counter()
    for path, is_folder in pairs:
        if is_folder:
            yield f"{path}/"
            continue
        unique = path
        # Objects "a" and "a/b" can coexist, but files cannot.
        while unique in taken or _has_prefix(ordered, f"{unique}/"):
            clashes[path] += 1
            unique = f"{path}~{clashes[path]}"
        taken.add(unique)
        yield unique


def _has_prefix(ordered: Sequence[str], prefix: str) -> bool:
    index = bisect_left(ordered, prefix)
    return index < len(ordered) and ordered[index].startswith(prefix)


def _segment(text: str) -> str:
    return _UNSAFE.sub(lambda match: f"%{ord(match[0]):02X}", text) or "%2F"


async def download_folder(context: PageContext) -> Response:
    """Download a bucket or a folder as a zip archive."""
    bucket, folder = context.path["bucket"], context.query.get("folder", "")
    names: list[str] = []
    while entries := await context.objects.entries(
        bucket, prefix=folder, marker=names[-1] if names else ""
    ):
        names += (one["name"] for one in entries)
        if len(names) > OBJECTS_MAX:
            text = f"A zip archive can have {OBJECTS_MAX:,} objects, and this folder has more."
            raise HttpError(400, f"{text} Download its subfolders, or use an S3 client.")
    if not names:
        raise HttpError(404, "The folder has no objects.")
    root = folder.rstrip("/").rpartition("/")[2] or bucket
    names = [one for one in names if one != folder]
    paths = paths_of(root, [one.removeprefix(folder) for one in names])
    disposition = f"attachment; filename*=UTF-8''{quote(root, safe='')}.zip"
    return Stream(
        _archive(context.objects, bucket, dict(zip(names, paths, strict=True))),
        headers={**HEADERS, "content-disposition": disposition, "x-accel-buffering": "no"},
        media_type="application/zip",
    )


async def _archive(account: Account, bucket: str, paths: dict[str, str]) -> AsyncGenerator[bytes]:
    """Yield the archive. If the store fails, the download fails, and lacks its directory."""
    buffer, missing = _Buffer(), []
    with ZipFile(buffer, "w") as archive:
        for name, path in paths.items():
            async with AsyncExitStack() as stack:
                try:
                    about = await account.about(bucket, name)
                    span = range(int(about["content-length"]))
                    reading = aclosing(account.read(bucket, name, about["etag"], span))
                    pieces = await stack.enter_async_context(reading)
                    # An object under a customer's key answers HEAD, and is refused only now.
                    first = await anext(pieces, b"")
                except HttpError as error:
                    if error.status not in (403, 404, 409):
                        raise
                    missing.append(f"{name!r} could not be read: HTTP status {error.status}\n")
                    continue
                file = stack.enter_context(archive.open(_entry(path, about), "w"))
                file.write(first)
                yield buffer.take()
                async for piece in pieces:
                    file.write(piece)
                    yield buffer.take()
        if missing:
            archive.writestr(MISSING, "".join(missing))
    yield buffer.take()


def _entry(path: str, about: Mapping[str, str]) -> ZipInfo:
    """Return the archive's entry for an object with these headers."""
    modified = parsedate_to_datetime(about["last-modified"]).timetuple()[:6]
    size_bytes = int(about["content-length"])
    is_folder = path.endswith("/") and not size_bytes
    entry = ZipInfo(path if is_folder else re.sub("/$", "%2F", path), max(modified, _DOS_EPOCH))
    entry.file_size = size_bytes  # decides whether the entry needs ZIP64
    entry.external_attr = (0o40755 if is_folder else 0o100644) << 16
    return entry


ROUTES = (route("GET", f"{BUCKET}/zip", download_folder, TRANSFER),)
