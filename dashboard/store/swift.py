"""The objects of a project by the Swift API, which reaches every bucket whatever its name."""

from __future__ import annotations

import hmac
from collections.abc import AsyncGenerator, Mapping, Sequence
from typing import Any, Final
from urllib.parse import quote, unquote, urlencode

from pydantic_core import from_json

from atoll.http.client import Body, HttpAnswer
from atoll.web import HttpError
from dashboard.session import Session
from dashboard.store.connections import Store

PIECE_BYTES: Final = 4 * 2**20
"""An object is read in pieces of this size, of which one is in memory."""
LISTED_MAX: Final = 1000
LINK_KEY: Final = "x-container-meta-temp-url-key-2"
"""The second of a bucket's keys signs our links; the first is left to other clients."""


class Account:
    """The buckets and objects of a project. Every request may raise `HttpError`."""

    def __init__(self, store: Store, session: Session) -> None:
        self._store = store
        self._session = session

    def _path(self, *names: str) -> str:
        if not all(names) or (names and "/" in names[0]):  # it would name something else
            raise HttpError(404, "There is no bucket or object of that name.")
        return "/".join((f"/v1/AUTH_{self._session.project_id}", *names))

    def url(self, *names: str) -> str:
        """Return where clients find a bucket or an object."""
        return self._store.url + quote(self._path(*names))

    async def ask(
        self,
        method: str,
        *names: str,
        query: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
        body: Body = b"",
    ) -> HttpAnswer:
        """Send a request about the account, a bucket or an object."""
        told = urlencode({name: value for name, value in (query or {}).items() if value})
        own = {"x-auth-token": self._session.token, **(headers or {})}
        return await self._store.ask(method, f"{quote(self._path(*names))}?{told}", own, body)

    async def about(self, *names: str, version: str = "") -> dict[str, str]:
        """Return the headers of the account, a bucket or an object."""
        found = (await self.ask("HEAD", *names, query={"version-id": version})).headers
        return {_text(name): _text(value) for name, value in found.items()}

    async def entries(self, *names: str, **query: str) -> list[Mapping[str, Any]]:
        """Return a page of the buckets, or of what is in a bucket."""
        query = {"format": "json", "limit": str(LISTED_MAX), **query}
        answer = await self.ask("GET", *names, query=query)
        return list(from_json(answer.body or b"[]"))

    async def write(
        self, bucket: str, name: str, body: Body, content_type: str, **headers: str
    ) -> None:
        """Store an object. On cancel, and if its pieces raise, the old one stays."""
        if content_type:  # else the store goes by the name
            headers["content-type"] = content_type
        await self.ask("PUT", bucket, name, headers=headers, body=body)

    async def read(
        self, bucket: str, name: str, etag: str, span: range, version: str = ""
    ) -> AsyncGenerator[bytes]:
        """Yield bytes of an object; if it changes meanwhile, the rest cannot be read."""
        for start in span[::PIECE_BYTES]:
            last = min(span.stop, start + PIECE_BYTES) - 1
            headers = {"range": f"bytes={start}-{last}", "if-match": etag}
            query = {"version-id": version}
            yield (await self.ask("GET", bucket, name, query=query, headers=headers)).body

    async def delete(self, bucket: str, names: Sequence[str]) -> None:
        """Delete objects; those that are gone already are no error."""
        headers, query = (
            {"content-type": "text/plain", "accept": "application/json"},
            {"bulk-delete": "1"},
        )
        for start in range(0, len(names), LISTED_MAX):
            some = filter(None, names[start : start + LISTED_MAX])
            lines = "".join(f"{quote(bucket)}/{quote(name)}\n" for name in some)
            answer = await self.ask("POST", query=query, headers=headers, body=lines.encode())
            if errors := from_json(answer.body)["Errors"]:
                path, reason = errors[0]
                raise HttpError(409, f"{unquote(path)} can't be deleted: {reason}.")

    async def delete_folder(self, bucket: str, folder: str) -> None:
        """Delete all objects of a folder."""
        marker = ""
        while found := await self.entries(bucket, prefix=folder, marker=marker):
            await self.delete(bucket, [one["name"] for one in found])
            marker = found[-1]["name"]

    async def delete_bucket(self, bucket: str) -> None:
        """Delete a bucket with all objects and all their versions."""
        if "x-versions-enabled" in await self.about(bucket):
            before = None
            while (found := await self.entries(bucket, versions="1")) and found != before:
                for one in (before := found):
                    await self.ask(
                        "DELETE", bucket, one["name"], query={"version-id": one["version_id"]}
                    )
        else:
            await self.delete_folder(bucket, "")
        await self.ask("DELETE", bucket)

    async def link(self, bucket: str, name: str, until_s: int, new_key: str) -> str:
        """Return a temporary URL; a bucket that has no key for it gets the new one."""
        if not (key := (await self.about(bucket)).get(LINK_KEY)):
            await self.ask("POST", bucket, headers={LINK_KEY: (key := new_key)})
        text = f"GET\n{until_s}\n{self._path(bucket, name)}"
        signature = hmac.new(key.encode(), text.encode(), "sha256").hexdigest()
        return f"{self.url(bucket, name)}?temp_url_sig={signature}&temp_url_expires={until_s}"


def is_deletion(version: Mapping[str, Any]) -> bool:
    """Tell whether an entry of a list of versions marks that the object was deleted."""
    return str(version.get("content_type")).startswith("application/x-deleted;")


def _text(header: str) -> str:
    return header.encode("latin-1", "replace").decode("utf-8", "replace")
