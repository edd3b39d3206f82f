"""Quotas, as in Swift: who can set them, and how they are shown.

Follows OpenStack Swift (`account_quotas`, `container_quotas`). Only resellers can set an account's
quotas; these apply to all its objects, or to those of one storage policy. A container's quotas are
part of its metadata. The engine enforces quotas on writes (`storage.proxy.quotas.quotas`).
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from storage.model.header_text import decode, encode
from storage.model.policies import Policies
from storage.model.quotas import (
    ACCOUNT_BYTES,
    ACCOUNT_OBJECTS,
    CONTAINER_BYTES,
    CONTAINER_OBJECTS,
    OF_POLICY,
)
from storage.swift.metadata import RequestHeaders, header_name
from storage.swift.request import Request
from storage.swift.response import Header, SwiftError

_OLD_NAME = "x-account-meta-quota-bytes"
"""This header sets the account's quota, too, and is also stored as metadata."""
_REMOVES = "x-remove-"
_OF_CONTAINER = ((CONTAINER_BYTES, "bytes"), (CONTAINER_OBJECTS, "count"))


def check_container_quotas(headers: RequestHeaders) -> None:
    """Refuse a container quota that is not a number.

    Raises:
        SwiftError: 400.
    """
    for name, what in _OF_CONTAINER:
        value = headers.get(encode(name))
        if value and not value.isdigit():
            raise SwiftError(400, f"Invalid {what} quota.")


def account_quota_changes(request: Request, policies: Policies) -> dict[str, str]:
    """Return the changes of an account's quotas; an empty value removes one.

    Args:
        request: a PUT or POST of the account.

    Raises:
        SwiftError: 403, the caller is not a reseller; 400, the value is not a number.
    """
    changes = {}
    for header, name in _account_quotas(policies):
        value = _asked(request.headers, header)
        if value is None and header == ACCOUNT_BYTES:
            value = _asked(request.headers, _OLD_NAME)
        if value is not None:
            changes[name] = decode(value)
    if changes and not (request.identity is not None and request.identity.is_reseller_admin):
        raise SwiftError(403)
    if any(value and not (value.isascii() and value.isdigit()) for value in changes.values()):
        raise SwiftError(400)
    return changes


def show_account_quotas(values: Mapping[str, str], policies: Policies) -> Iterator[Header]:
    """Yield the headers that show an account's quotas."""
    for header, name in _account_quotas(policies):
        if values.get(name):
            yield header_name(header), encode(values[name])


def _account_quotas(policies: Policies) -> Iterator[tuple[str, str]]:
    """Yield the header of each possible account quota, with the name under which it is stored."""
    for name in (ACCOUNT_BYTES, ACCOUNT_OBJECTS):
        yield name, name
        for policy in policies.all:
            yield f"{name}{OF_POLICY}{policy.name.lower()}", f"{name}{OF_POLICY}{policy.number}"


def _asked(headers: RequestHeaders, name: str) -> bytes | None:
    """Return the new value that a header sets: empty to remove it, None to leave it unchanged."""
    if headers.get(encode(_REMOVES + name.removeprefix("x-"))):
        return b""
    return headers.get(encode(name))
