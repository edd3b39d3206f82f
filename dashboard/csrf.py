"""Tells forms of the dashboard's own pages from those of foreign sites.

Browsers say where a request comes from, and pages cannot change what they say: `Sec-Fetch-Site`
(Fetch Metadata, W3C), or `Origin` where the connection is not encrypted (RFC 6454). So forms need
no secret of their own.
"""

from __future__ import annotations

from urllib.parse import urlsplit

from starlette.requests import Request

from atoll.failures import ForbiddenError

_OWN = ("same-origin", "none")
"""`none` is the user themselves, who loads a page again."""


def check_origin(request: Request) -> None:
    """Let a change pass only if it was asked for on a page of ours.

    Raises:
        ForbiddenError: it was not, or the browser does not say.
    """
    site = request.headers.get("sec-fetch-site")
    origin = urlsplit(request.headers.get("origin", "")).netloc.lower()
    is_own = site in _OWN if site else bool(origin) and origin == request.headers.get("host")
    if not is_own:
        raise ForbiddenError(
            "This form was not sent by a page of this dashboard, so nothing was changed. If you "
            "sent it here, the proxy before the dashboard has to pass on the Host header."
        )
