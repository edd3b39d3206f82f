"""Skips the part of two listings that is equal, much faster than a comparison key by key.

It only recognizes equality. The exact comparison continues at the first page that is in doubt.
"""

from __future__ import annotations

from contextlib import aclosing, suppress
from functools import partial
from urllib.parse import unquote_plus
from xml.etree import ElementTree

from atoll.aws.s3_client import RemoteS3Error, S3Client
from atoll.aws.xml import NAMESPACE
from atoll.concurrency import both
from storage.model.container import ContainerRecord
from storage.model.version_rows import VersionQuery
from storage.proxy.engine import Engine
from storage.s3.replication.remote import parse_target

PAGE = 1000
_Line = tuple[str, bool, tuple[int, str] | None]
"""A key, whether the version is current, and its size and ETag unless it is a delete marker."""


async def skip_equal(
    engine: Engine, bucket: ContainerRecord, url: str, prefixes: tuple[str, ...]
) -> tuple[str, int]:
    """Return the key up to which a destination is equal, and how many keys with a prefix are."""
    endpoint, remote_name = parse_target(url)
    after, count, here, there = "", 0, VersionQuery(PAGE), dict[str, str]()
    query = {"versions": "", "encoding-type": "url", "max-keys": str(PAGE)}
    async with aclosing(S3Client(engine.world, endpoint)) as client:
        with suppress(RemoteS3Error, ElementTree.ParseError, ValueError, LookupError):
            while True:
                response, entries = await both(
                    partial(client.request, "GET", remote_name, "", query | there),
                    partial(engine.list_versions, bucket, here),
                )
                theirs, there = _parse(response.body)
                ours = [
                    (name, is_latest, None if is_marker or not row else (row.size_bytes, row.etag))
                    for name, _, is_latest, is_marker, row in entries
                ]
                if not ours or ours != theirs:
                    break
                # The last key may have more versions on the next page.
                names = {here.key_marker, *(line[0] for line in ours)} - {"", ours[-1][0]}
                after = max(names, default=after)
                count += sum(name.startswith(prefixes) for name in names)
                if not all(there.values()):
                    break
                here = VersionQuery(PAGE, *entries[-1][:2])
    return after, count


def _parse(data: bytes) -> tuple[list[_Line], dict[str, str]]:
    """Return the lines of a page, and the query for the next one."""
    text = data.decode()
    if "<!" in text or "\0" in text:
        raise ValueError("the listing may define entities")
    root = ElementTree.fromstring(text.replace(f' xmlns="{NAMESPACE}"', "", 1))  # noqa: S314
    decode = unquote_plus if root.findtext("EncodingType") == "url" else str
    lines: list[_Line] = [
        (
            decode(entry.findtext("Key", "")),
            entry.findtext("IsLatest") == "true",
            (int(entry.findtext("Size", "")), entry.findtext("ETag", "").strip('"'))
            if entry.tag == "Version"
            else None,
        )
        for entry in root
        if entry.tag in ("Version", "DeleteMarker")
    ]
    return lines, {
        "key-marker": decode(root.findtext("NextKeyMarker", "")),
        "version-id-marker": root.findtext("NextVersionIdMarker", ""),
    }
