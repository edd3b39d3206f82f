"""Protection against cross-site request forgery.

Browsers send the origin of a request in headers that pages cannot change: `Sec-Fetch-Site` (Fetch
Metadata, W3C), or `Origin` on unencrypted connections (RFC 6454). Forms therefore need no CSRF
token.
"""

from __future__ import annotations

from urllib.parse import urlsplit

from starlette.requests import Request

from atoll.failures import ForbiddenError

_OWN = ("same-origin", "none")
"""`none` means that the user started the request, for example by reloading."""


def check_origin(request: Request) -> None:
    """Check that a request comes from one of the dashboard's own pages.

    Raises:
        ForbiddenError: the request is cross-site, or has neither header.
    """
    site = request.headers.get("sec-fetch-site")
    origin = urlsplit(request.headers.get("origin", "")).netloc.lower()
    is_own = site in _OWN if site else bool(origin) and origin == request.headers.get("host")
    if not is_own:
        raise ForbiddenError(
            "This form was not sent by a page of this dashboard, so nothing was changed. If you "
            "sent it from here, configure the reverse proxy to forward the Host header."
        )
