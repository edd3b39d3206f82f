"""The links in a response: to a resource, and to the next page of a listing."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, TypeAlias

from atoll.web.call import Call

Links: TypeAlias = list[dict[str, str]]


def resource_links(root: str, version: str, path: str) -> Links:
    """Return the link to a resource in one version of the API, and its unversioned bookmark.

    Args:
        root: the URL of the service.
        version: the version's path prefix, such as "/v2.1".
        path: the rest of the path, such as "flavors/1".
    """
    return [
        {"rel": "self", "href": f"{root}{version}/{path}"},
        {"rel": "bookmark", "href": f"{root}/{path}"},
    ]


def next_links(
    call: Call[Any],
    plural: str,
    rows: Sequence[Mapping[str, object]],
    key: str = "id",
    **params: str | None,
) -> dict[str, Links]:
    """Return the member `<plural>_links` with the next page's URL, if this page is full.

    Args:
        call: the request.
        plural: the listing's name in the response. If it is empty, the member is `links`.
        rows: the entries of this page.
        key: the attribute that markers refer to.
        params: further changes to the query, as for `Call.page_url`.
    """
    if not rows or len(rows) < call.page.limit:
        return {}
    url = call.page_url(marker=str(rows[-1][key]), **params)
    return {f"{plural}_links".lstrip("_"): [{"rel": "next", "href": url}]}
