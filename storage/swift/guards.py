"""Refuses a change that has a condition or range which its handler would not obey.

Swift ignores these headers, and so deletes or overwrites what the client wanted to protect.
"""

from __future__ import annotations

from typing import Final

from storage.swift.request import Request
from storage.swift.response import refuse
from storage.swift.target import Level
from storage.swift.web.forms import is_form

_IF_MATCH: Final = b"if-match"
_IF_NONE_MATCH: Final = b"if-none-match"
_IF_UNMODIFIED: Final = b"if-unmodified-since"
_IF_DELETE_AT: Final = b"x-if-delete-at"
_GUARDS: Final = frozenset(
    (_IF_MATCH, _IF_NONE_MATCH, _IF_UNMODIFIED, _IF_DELETE_AT, b"content-range")
)
_CHANGES: Final = frozenset(("PUT", "POST", "DELETE", "COPY"))


def refuse_ignored_guards(request: Request) -> None:
    """Raise SwiftError, with status 400, if a request has such a header."""
    if request.method not in _CHANGES or _GUARDS.isdisjoint(request.headers):
        return
    ignored = _GUARDS.intersection(request.headers).difference(_obeyed(request))
    if ignored:
        raise refuse(f"{min(ignored).decode().title()} is not supported for this request.")


def _obeyed(request: Request) -> tuple[bytes, ...]:
    method, parameters, level = request.method, request.parameters, request.target.level
    if b"bulk-delete" in parameters or b"extract-archive" in parameters or is_form(request):
        return ()
    if level is not Level.OBJECT:
        is_creation = method == "PUT" and level is Level.CONTAINER
        return (_IF_NONE_MATCH,) if is_creation else ()
    manifest = parameters.raw(b"multipart-manifest")
    if method == "DELETE":
        return () if manifest == b"delete" else (_IF_MATCH, _IF_DELETE_AT)
    if method == "POST":
        return (_IF_MATCH,)
    if method == "COPY" or request.headers.get(b"x-copy-from"):
        return _IF_MATCH, _IF_NONE_MATCH, _IF_UNMODIFIED
    return () if parameters.raw(b"version-id") else (_IF_MATCH, _IF_NONE_MATCH)
