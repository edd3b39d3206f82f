"""An IAM client that acts with the user's credentials."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any, Final
from urllib.parse import unquote, urlencode
from xml.etree import ElementTree

from dashboard.session import Session
from dashboard.store.connections import Store

Result = dict[str, Any]
"""A response's elements by name. Each is text, a list, or such a mapping; an empty list is ""."""
_VERSION: Final = "2010-05-08"
_CONTROL: Final = re.compile(rb"&#x(?![9AD];)[0-9A-F]+;", re.IGNORECASE)
"""References to characters that users may put into names, but XML 1.0 cannot hold."""


class Iam:
    """The IAM of the project's account. Every request may raise `HttpError`."""

    def __init__(self, store: Store, session: Session) -> None:
        self._store = store
        self._session = session

    async def call(self, action: str, /, **params: str | Sequence[str]) -> Result:
        """Call an action and return its result."""
        form = {"Action": action, "Version": _VERSION}
        for name, value in params.items():
            if isinstance(value, str):
                form[name] = value
            else:
                form |= {f"{name}.member.{number}": one for number, one in enumerate(value, 1)}
        headers = {"content-type": "application/x-www-form-urlencoded"}
        response = await self._store.request_as(
            self._session, "iam", "POST", "/", headers, urlencode(form).encode()
        )
        body = _CONTROL.sub("\ufffd".encode(), response.body)
        root = ElementTree.fromstring(body)  # noqa: S314 - our own store wrote it
        return dict(_value(root).get(f"{action}Result", {}))

    async def all(self, action: str, name: str, /, **params: str) -> list[Any]:
        """Return all pages of the list with this name. IAM's quotas bound it."""
        entries: list[Any] = []
        while True:
            result = await self.call(action, **params, MaxItems="1000")
            entries += result[name]
            if "Marker" not in result:
                return entries
            params["Marker"] = result["Marker"]

    async def allowed(self, path: str, actions: Sequence[str]) -> list[str]:
        """Return which of some S3 actions the user may perform on `bucket/name`."""
        result = await self.call("GetOwnAccess", Actions=actions, Resource=path)
        return [action.removeprefix("s3:") for action in result["Actions"]]

    async def exposures(self, buckets: Sequence[str], name: str = "") -> dict[str, Result]:
        """Return what anybody can do in each bucket that the user may review, or with an object."""
        result = await self.call("GetBucketExposure", Buckets=buckets, ObjectName=name)
        return {unquote(one["Name"]): one for one in result["Buckets"]}


def _value(element: ElementTree.Element) -> Any:
    children = [(one.tag.rpartition("}")[2], _value(one)) for one in element]
    if not children:
        return element.text or ""
    return [value for _, value in children] if children[0][0] == "member" else dict(children)
