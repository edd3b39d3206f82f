"""What the holder of a valid temporary URL may do, and how objects are shown to them."""

from __future__ import annotations

from dataclasses import dataclass
from urllib.parse import quote

from storage.model.swift_times import http_date
from storage.swift.access.authorization import Ticket
from storage.swift.response import Header

_HIDDEN_PREFIX = b"x-object-meta-"
_SHOWN_PREFIX = b"x-object-meta-public-"


@dataclass(slots=True)
class SignedUrl:
    """A valid temporary URL.

    Attributes:
        ticket: the permission that it gives.
        expires_s: when it expires, in seconds since 1970.
        name: default file name for downloads: the last part of the path.
        filename: file name that the URL asks for; empty for none.
        is_inline: whether a browser should display the object instead of saving it.
        is_read: whether the request only reads.
        link_query: the query string with which other objects under the prefix can be read, too;
            empty if the URL is for a single object.
        link_prefix: the prefix that `link_query` covers.
    """

    ticket: Ticket
    expires_s: int
    name: str
    filename: str = ""
    is_inline: bool = False
    is_read: bool = True
    link_query: str = ""
    link_prefix: str = ""

    def rewrite(self, status: int, headers: list[Header]) -> list[Header]:
        """Change a response's headers for a client that has only the URL.

        Metadata is hidden, except for names that begin with "Public-". A downloaded object gets a
        file name, and may be cached only until the URL expires.
        """
        shown = [header for header in headers if not _is_hidden(header[0].lower())]
        if not self.is_read or status not in (200, 206):
            return shown
        given = [value for name, value in shown if name.lower() == b"content-disposition"]
        rest = [
            header
            for header in shown
            if header[0].lower() not in (b"content-disposition", b"expires")
        ]
        return [
            *rest,
            (b"Content-Disposition", self._disposition(given)),
            (b"Expires", http_date(self.expires_s)),
        ]

    def _disposition(self, given: list[bytes]) -> bytes:
        if self.is_inline:
            return _disposition("inline", self.filename) if self.filename else b"inline"
        if self.filename:
            return _disposition("attachment", self.filename)
        return given[0] if given else _disposition("attachment", self.name)


def _is_hidden(name: bytes) -> bool:
    return name.startswith(_HIDDEN_PREFIX) and not name.startswith(_SHOWN_PREFIX)


def _disposition(kind: str, filename: str) -> bytes:
    """Return a Content-Disposition header with the file name in both forms (RFC 6266)."""
    plain, extended = quote(filename, safe=" /"), quote(filename)
    return f"{kind}; filename=\"{plain}\"; filename*=UTF-8''{extended}".encode("ascii")
