"""The resource that a path addresses: an account, a container or an object."""

from __future__ import annotations

from enum import IntEnum
from typing import NamedTuple
from urllib.parse import quote_from_bytes, unquote_to_bytes

from storage.swift.response import SwiftError

API_VERSIONS = ("v1", "v1.0")
_SEGMENTS_MAX = 4


class Level(IntEnum):
    """The kinds of resources, by their depth in the path."""

    ACCOUNT = 1
    CONTAINER = 2
    OBJECT = 3


class Target(NamedTuple):
    """The resource that a request addresses.

    Attributes:
        level: its kind, which says which of the names are set.
        account: name.
        container: name; empty for an account.
        object: name; empty unless it is an object.
    """

    level: Level
    account: str
    container: str
    object: str


def parse_target(raw_path: bytes) -> Target:
    """Parse the path of a request, with the same rules as Swift.

    Args:
        raw_path: as sent. It is decoded before it is split at slashes, so "%2F" is a separator,
            too.

    Raises:
        SwiftError: 412, the path is not UTF-8, contains NUL, or has no account; 404, it has empty
            segments; 400, the version is unknown.
    """
    path = decode_path(raw_path)
    segments = path.split("/", _SEGMENTS_MAX)
    if segments[0] or len(segments) < 2 or not segments[1] or not all(segments[1:-1]):
        raise SwiftError(404)
    if len(segments) < 3 or not segments[2]:
        raise SwiftError(412, "Bad URL")
    if segments[1] not in API_VERSIONS:
        raise SwiftError(400)
    account = segments[2]
    if len(segments) > 4 and segments[4]:
        return Target(Level.OBJECT, account, segments[3], segments[4])
    if len(segments) > 3 and segments[3]:
        return Target(Level.CONTAINER, account, segments[3], "")
    return Target(Level.ACCOUNT, account, "", "")


def decode_path(raw: bytes) -> str:
    """Decode a percent-encoded path.

    Raises:
        SwiftError: 412, it is not UTF-8 or contains NUL.
    """
    data = unquote_to_bytes(raw) if ord("%") in raw else raw
    try:
        path = data.decode()
    except UnicodeDecodeError:
        path = "\0"
    if "\0" in path:
        raise SwiftError(412, "Invalid UTF8 or contains NULL")
    return path


def parse_object_path(header: str, value: bytes) -> tuple[str, str]:
    """Return container and object from a header such as Destination.

    Raises:
        SwiftError: 412, it is not of the form "container/object".
    """
    path = decode_path(value)
    container, _, name = path.removeprefix("/").partition("/")
    if not container or not name:
        text = f"{header} header must be of the form <container name>/<object name>"
        raise SwiftError(412, text)
    return container, name


def parse_account_name(value: bytes) -> str:
    """Return the account from a header such as Destination-Account.

    Raises:
        SwiftError: 412, it is empty or contains a slash.
    """
    account = decode_path(value)
    if not account:
        raise SwiftError(412, "Account name cannot be empty")
    if "/" in account:
        raise SwiftError(412, "Account name cannot contain slashes")
    return account


def quote_path(*names: str) -> bytes:
    """Join names with slashes, and percent-encode them."""
    return quote_from_bytes("/".join(names).encode()).encode("ascii")


def challenge(raw_path: bytes) -> tuple[bytes, bytes]:
    """Return the header that a 401 must have (RFC 9110 section 15.5.2)."""
    return b"Www-Authenticate", b'Swift realm="%b"' % realm_of(raw_path)


def realm_of(raw_path: bytes) -> bytes:
    """Return the realm for WWW-Authenticate: the account, if the path has one."""
    data = unquote_to_bytes(raw_path)
    segments = data.split(b"/", 3)
    if len(segments) < 3 or segments[0] or not segments[1] or not segments[2]:
        return b"unknown"
    return quote_from_bytes(segments[2]).encode("ascii")
