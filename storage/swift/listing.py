"""Parses requests for listings, and formats the responses.

The formats and their selection are Swift's (`swift.common.middleware.listing_formats`).
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from enum import Enum
from functools import lru_cache
from html import escape
from json.encoder import encode_basestring_ascii as quoted
from urllib.parse import quote

from storage.model.header_text import is_true
from storage.model.link import (
    STATIC_LARGE,
    TARGET,
    TARGET_ACCOUNT,
    TARGET_ETAG,
    TARGET_SIZE,
    TARGET_SLO_ETAG,
)
from storage.model.listing import Entry, Query
from storage.model.policies import Policies
from storage.model.row import RESTORED, VERSION, Row
from storage.model.swift_times import iso
from storage.swift.accept import preferred
from storage.swift.response import SwiftError, refuse

LIMIT_DIGITS_MAX = 18
_XML_HEAD = '<?xml version="1.0" encoding="UTF-8"?>\n'


class Format(Enum):
    """The format of a listing."""

    PLAIN = "text/plain"
    JSON = "application/json"
    XML = "application/xml"
    XML_TEXT = "text/xml"

    @property
    def content_type(self) -> bytes:
        """The value of the Content-Type header."""
        return f"{self.value}; charset=utf-8".encode("ascii")


_OFFERED = [one.value for one in Format]
_BY_PARAMETER = {"plain": Format.PLAIN, "json": Format.JSON, "xml": Format.XML}


class Parameters:
    """The parameters of a query string.

    Args:
        values: percent-decoded; the last one counts if a name is repeated.
    """

    def __init__(self, values: Mapping[bytes, bytes]) -> None:
        self._values = values

    def __contains__(self, name: bytes) -> bool:
        return name in self._values

    def raw(self, name: bytes) -> bytes:
        """Return a parameter's bytes; none if it is missing."""
        return self._values.get(name, b"")

    def text(self, name: bytes) -> str:
        """Return a parameter as text; empty if it is missing.

        Raises:
            SwiftError: 400, it is not UTF-8.
        """
        try:
            return self.raw(name).decode()
        except UnicodeDecodeError:
            raise refuse(f'"{name.decode()}" parameter not valid UTF-8') from None


def choose_format(parameters: Parameters, accept: bytes) -> Format:
    """Return the format in the `format` parameter, or else the one that Accept prefers.

    Raises:
        SwiftError: 400 for a malformed header, 406 if the client accepts none.
    """
    asked = parameters.text(b"format")
    if asked:
        return _BY_PARAMETER.get(asked.lower(), Format.PLAIN)
    return _accepted(accept)


@lru_cache(maxsize=64)
def _accepted(accept: bytes) -> Format:
    try:
        media_type = preferred(accept.decode("latin-1"), _OFFERED)
    except ValueError:
        raise SwiftError(400, "Invalid Accept header") from None
    if media_type is None:
        raise SwiftError(406)
    return Format(media_type)


def read_query(parameters: Parameters, limit_max: int, *, of_objects: bool) -> Query:
    """Return the query for a listing.

    Args:
        limit_max: the maximum number of entries on a page, which is also the default.
        of_objects: whether objects are listed; only then does `path` have a meaning.

    Raises:
        SwiftError: 412, the limit is over the maximum; 400, a parameter is not UTF-8.
    """
    return Query(
        limit=_read_limit(parameters.raw(b"limit"), limit_max),
        marker=parameters.text(b"marker"),
        end_marker=parameters.text(b"end_marker"),
        prefix=parameters.text(b"prefix"),
        delimiter=parameters.text(b"delimiter"),
        path=parameters.text(b"path") if of_objects and b"path" in parameters else None,
        reverse=is_true(parameters.raw(b"reverse")),
    )


def _read_limit(asked: bytes, limit_max: int) -> int:
    if not asked.isdigit():
        return limit_max
    digits = asked.lstrip(b"0") or b"0"
    if len(digits) > LIMIT_DIGITS_MAX or int(digits) > limit_max:
        raise SwiftError(412, f"Maximum limit is {limit_max}")
    return int(digits)


def write_objects(entries: Sequence[Entry], account: str, container: str, form: Format) -> bytes:
    """Format the listing of a container."""
    if form is Format.PLAIN:
        return _write_plain(entries)
    if form is Format.JSON:
        return _join_json(_json_objects(entries, account, container))
    body = "".join(_xml_objects(entries))
    return _xml_document("container", container, body)


def write_containers(
    entries: Sequence[Entry], account: str, policies: Policies, form: Format
) -> bytes:
    """Format the listing of an account."""
    if form is Format.PLAIN:
        return _write_plain(entries)
    if form is Format.JSON:
        return _join_json(_json_containers(entries, policies))
    body = "\n" + "".join(_xml_containers(entries, policies))
    return _xml_document("account", account, body)


def _write_plain(entries: Sequence[Entry]) -> bytes:
    return "".join([f"{entry.name}\n" for entry in entries]).encode()


def _join_json(items: Iterator[str]) -> bytes:
    return f"[{', '.join(items)}]".encode("ascii")


def _json_objects(entries: Sequence[Entry], account: str, container: str) -> Iterator[str]:
    for name, row in entries:
        if row is None:
            yield f'{{"subdir": {quoted(name)}}}'
        else:
            etag, more = row.etag, ""
            if row.extra is not None:
                etag = row.extra.get(STATIC_LARGE, etag)
                facts = facts_of_kind(row, account)
                version = row.extra.get(VERSION) or row.extra.get(RESTORED)
                if version:
                    place = quote(f"/v1/{account}/{container}/{name}")
                    facts["symlink_path"] = f"{place}?version-id={version}"
                    facts["version_symlink"] = True
                more = "".join(
                    f", {quoted(key)}: {json.dumps(fact)}" for key, fact in facts.items()
                )
            yield (
                f'{{"bytes": {row.size_bytes}, "hash": {quoted(etag)}, '
                f'"name": {quoted(name)}, "content_type": {quoted(row.content_type)}, '
                f'"last_modified": "{iso(row.modified)}"{more}}}'
            )


def facts_of_kind(row: Row, account: str) -> dict[str, object]:
    """Return the additional fields for large objects and symbolic links.

    Args:
        row: the object's row.
        account: the account that contains it.
    """
    extra = row.extra or {}
    told: dict[str, object] = {}
    if STATIC_LARGE in extra:
        told["slo_etag"] = f'"{row.etag}"'
    if TARGET in extra:
        account_path = extra.get(TARGET_ACCOUNT) or quote(account)
        told["symlink_path"] = f"/v1/{account_path}/{extra[TARGET]}"
    if TARGET_ETAG in extra:
        told["symlink_etag"] = extra[TARGET_ETAG]
        told["symlink_bytes"] = int(extra[TARGET_SIZE])
    if TARGET_SLO_ETAG in extra:
        told["slo_etag"] = f'"{extra[TARGET_SLO_ETAG]}"'
    return told


def _json_containers(entries: Sequence[Entry], policies: Policies) -> Iterator[str]:
    for name, row in entries:
        if row is None:
            yield f'{{"subdir": {quoted(name)}}}'
        else:
            yield (
                f'{{"name": {quoted(name)}, "count": {row.objects}, "bytes": {row.size_bytes}, '
                f'"last_modified": "{iso(row.modified)}", '
                f'"storage_policy": {quoted(policies.name_of(row.policy))}}}'
            )


def _xml_objects(entries: Sequence[Entry]) -> Iterator[str]:
    for name, row in entries:
        text = _xml_text(name)
        if row is None:
            yield f'<subdir name="{_xml_attribute(name)}"><name>{text}</name></subdir>'
        else:
            etag = row.etag if row.extra is None else row.extra.get(STATIC_LARGE, row.etag)
            yield (
                f"<object><name>{text}</name><hash>{etag}</hash>"
                f"<bytes>{row.size_bytes}</bytes>"
                f"<content_type>{_xml_text(row.content_type)}</content_type>"
                f"<last_modified>{iso(row.modified)}</last_modified></object>"
            )


def _xml_containers(entries: Sequence[Entry], policies: Policies) -> Iterator[str]:
    for name, row in entries:
        if row is None:
            yield f'<subdir name="{_xml_attribute(name)}" />\n'
        else:
            yield (
                f"<container><name>{_xml_text(name)}</name><count>{row.objects}</count>"
                f"<bytes>{row.size_bytes}</bytes>"
                f"<last_modified>{iso(row.modified)}</last_modified>"
                f"<storage_policy>{_xml_text(policies.name_of(row.policy))}</storage_policy>"
                "</container>\n"
            )


def _xml_document(element: str, name: str, body: str) -> bytes:
    start = f'{_XML_HEAD}<{element} name="{_xml_attribute(name)}"'
    return (f"{start}>{body}</{element}>" if body else f"{start} />").encode()


def _xml_text(text: str) -> str:
    return escape(text, quote=False)


def _xml_attribute(text: str) -> str:
    """Escape an attribute, including line breaks, which parsers would read as spaces."""
    escaped = escape(text, quote=False).replace('"', "&quot;")
    return escaped.replace("\r", "&#13;").replace("\n", "&#10;").replace("\t", "&#09;")
