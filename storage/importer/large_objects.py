"""Converts the manifest of a static large object, as Swift stores it, to this store's form."""

from __future__ import annotations

import json
from base64 import b64decode
from collections.abc import Mapping
from typing import Any

from storage.importer.source import SourceError
from storage.model.object import ObjectRecord
from storage.proxy.manifest import SEGMENTS_MAX
from storage.swift.large_objects.slo_manifest import Draft, Piece, md5

MANIFEST_BYTES_MAX = 8 * 1024 * 1024


def read_manifest(remote: ObjectRecord, data: bytes, etag: str) -> Draft:
    """Return the manifest in the answer to `multipart-manifest=get`.

    Args:
        etag: the MD5 that the answer must have.

    Raises:
        SourceError: it is damaged or invalid, or does not describe the listed object.
    """
    if md5(data) != etag:
        raise SourceError("the source sent a manifest that does not match its ETag")
    draft = Draft()
    try:
        entries = json.loads(data)
        if len(entries) > SEGMENTS_MAX:
            raise SourceError(f"its manifest has more than {SEGMENTS_MAX} segments")
        for number, entry in enumerate(entries, 1):
            _add(draft, remote, entry, is_last=number == len(entries))
        draft.finish().pack()
    except (KeyError, TypeError, ValueError, OverflowError, RecursionError) as error:
        raise SourceError(f"the source sent an invalid manifest: {error!r}") from error
    if draft.problems:
        raise SourceError(f"segment {draft.problems[0].path}: {draft.problems[0].text}")
    if draft.finish().size_bytes != remote.size_bytes:
        raise SourceError("its manifest does not have the listed size")
    return draft


def _add(draft: Draft, remote: ObjectRecord, entry: Mapping[str, Any], *, is_last: bool) -> None:
    if "data" in entry:
        draft.add_data(b64decode(entry["data"]))
        return
    span = f"bytes={entry['range']}".encode() if "range" in entry else b""
    segment = remote._replace(
        size_bytes=int(entry["bytes"]),
        etag=str(entry["hash"]),
        content_type=str(entry.get("content_type", "")),
    )
    piece = Piece(str(entry["name"]), span=span)
    draft.add(piece, segment, is_static=bool(entry.get("sub_slo")), is_last=is_last)
