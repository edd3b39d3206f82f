"""Conditional requests, with the rules of Swift's `swob.Response` (RFC 9110 section 13)."""

from __future__ import annotations

from typing import Final

from storage.model.errors import PreconditionFailedError
from storage.model.object import ObjectRecord
from storage.model.swift_times import parse_http_date, whole_seconds
from storage.proxy.engine import Condition, IfTags
from storage.swift.metadata import RequestHeaders
from storage.swift.response import refuse

_READ_CONDITIONS: Final = frozenset(
    (b"if-match", b"if-none-match", b"if-modified-since", b"if-unmodified-since")
)
NOT_MODIFIED: Final = 304
PRECONDITION_FAILED: Final = 412


def read_status(headers: RequestHeaders, record: ObjectRecord) -> int | None:
    """Return 304 or 412 if a GET or HEAD must not return the object, else None."""
    if _READ_CONDITIONS.isdisjoint(headers):
        return None
    etag, modified_s = record.etag, whole_seconds(record.modified)
    tags = _tags(headers.get(b"if-none-match", b""))
    if "*" in tags or etag in tags:
        return NOT_MODIFIED
    if b"if-match" in headers:
        tags = _tags(headers[b"if-match"])
        if not ("*" in tags or etag in tags):
            return PRECONDITION_FAILED
    since = parse_http_date(headers.get(b"if-modified-since", b""))
    if since is not None and modified_s <= since:
        return NOT_MODIFIED
    since = parse_http_date(headers.get(b"if-unmodified-since", b""))
    if since is not None and modified_s > since:
        return PRECONDITION_FAILED
    return None


def requires_existence(headers: RequestHeaders) -> bool:
    """Tell whether a GET of a missing object is answered with 412 instead of 404."""
    return "*" in _tags(headers.get(b"if-match", b""))


def range_applies(headers: RequestHeaders, record: ObjectRecord) -> bool:
    """Tell whether If-Range allows to return a range (RFC 9110 section 13.1.5)."""
    value = headers.get(b"if-range")
    if value is None:
        return True
    date = parse_http_date(value)
    return (
        whole_seconds(record.modified) == date if date is not None else record.etag in _tags(value)
    )


def write_condition(headers: RequestHeaders) -> Condition | None:
    """Return the condition of a PUT on the existing object, or None.

    "If-None-Match: *" means that there must be no object. For If-Match see `match_condition`.

    Raises:
        SwiftError: 400, If-None-Match has an entity tag.
    """
    matches = match_condition(headers)
    if b"if-none-match" not in headers:
        return matches
    if "*" not in _tags(headers[b"if-none-match"]):
        raise refuse("If-None-Match only supports *")
    return IfTags(None if matches is None else matches.match, frozenset("*"))


def match_condition(headers: RequestHeaders) -> IfTags | None:
    """Return the condition that If-Match sets on the existing object, or None.

    It ensures that a write replaces only what the client has seen (RFC 9110 section 13.1.1). Swift
    ignores it on writes.
    """
    if b"if-match" not in headers:
        return None
    return IfTags(_tags(headers[b"if-match"]))


def delete_condition(headers: RequestHeaders) -> Condition | None:
    """Return the condition for deleting an object, or None.

    Raises:
        SwiftError: 400.
    """
    expires_s = delete_at_condition(headers)
    matches = match_condition(headers)
    if expires_s is None and matches is None:
        return None

    def judge(current: ObjectRecord | None, /) -> None:
        if current is None:
            return  # a missing object gives 404, whatever the condition
        if matches is not None:
            matches(current)
        if expires_s is not None and current.delete_at_s != expires_s:
            raise PreconditionFailedError("X-If-Delete-At and X-Delete-At do not match")

    return judge


def delete_at_condition(headers: RequestHeaders) -> int | None:
    """Return the expiry time that X-If-Delete-At requires, in seconds since 1970, or None.

    Raises:
        SwiftError: 400, it is not a valid time.
    """
    value = headers.get(b"x-if-delete-at")
    if value is None:
        return None
    try:
        return int(float(value))
    except (ValueError, OverflowError):
        raise refuse("Bad X-If-Delete-At header value") from None


def normalize_etag(tag: str) -> str:
    """Return an entity tag without its quotation marks."""
    return tag[1:-1] if len(tag) > 1 and tag[0] == tag[-1] == '"' else tag


def _tags(value: bytes) -> frozenset[str]:
    tags = (tag.strip() for tag in value.decode("latin-1").split(","))
    return frozenset(normalize_etag(tag) for tag in tags if tag)
