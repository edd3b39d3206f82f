"""A Swift client. Unlike S3, Swift can address every bucket regardless of its name."""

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
"""Objects are downloaded in ranges of this size, one in memory at a time."""
LISTED_MAX: Final = 1000
DELETION_TYPE: Final = "application/x-deleted;"
LINK_KEY: Final = "x-container-meta-temp-url-key-2"
"""The dashboard signs with a bucket's second temporary URL key; other clients use the first."""


class Account:
    """The buckets and objects of a project. Every request may raise `HttpError`."""

    def __init__(self, store: Store, session: Session, public_url: str = "") -> None:
        self._public_url = public_url or store.url
        self._store = store
        self._session = session

    def _path(self, *names: str) -> str:
        if not all(names) or (names and "/" in names[0]):  # would address another resource
            raise HttpError(404, "There is no bucket or object of that name.")
        return "/".join((f"/v1/AUTH_{self._session.project_id}", *names))

    def url(self, *names: str) -> str:
        """Return the public URL of a bucket or an object."""
        return self._public_url + quote(self._path(*names))

    def s3_url(self, *names: str) -> str:
        """Return the public URL of a bucket or an object in the S3 API."""
        return f"{self._public_url}/{quote('/'.join(names))}"

    async def request(
        self,
        method: str,
        *names: str,
        query: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
        body: Body = b"",
    ) -> HttpAnswer:
        """Send a request about the account, a bucket or an object."""
        encoded = urlencode({name: value for name, value in (query or {}).items() if value})
        all_headers = {"x-auth-token": self._session.token, **(headers or {})}
        target = f"{quote(self._path(*names))}?{encoded}"
        return await self._store.request(method, target, all_headers, body)

    ask = request  # the released name

    async def about(self, *names: str, version: str = "") -> dict[str, str]:
        """Return the headers of the account, a bucket or an object."""
        headers = await self._head(names, version)
        return {_text(name): _text(value) for name, value in headers.items()}

    async def _head(self, names: Sequence[str], version: str) -> Mapping[str, str]:
        return (await self.request("HEAD", *names, query={"version-id": version})).headers

    async def entries(self, *names: str, **query: str) -> list[Mapping[str, Any]]:
        """Return one page of the account's buckets, or of a bucket's objects."""
        query = {"format": "json", "limit": str(LISTED_MAX), **query}
        answer = await self.request("GET", *names, query=query)
        return list(from_json(answer.body or b"[]"))

    async def write(
        self, bucket: str, name: str, body: Body, content_type: str, **headers: str
    ) -> None:
        """Store an object. On cancel, or if reading the body fails, the old object remains."""
        if content_type:  # otherwise the store guesses it from the name
            headers["content-type"] = content_type
        await self.request("PUT", bucket, name, headers=headers, body=body)

    async def read(
        self, bucket: str, name: str, etag: str, span: range, version: str = ""
    ) -> AsyncGenerator[bytes]:
        """Yield a byte range of an object; fails if the object changes during the download."""
        for start in span[::PIECE_BYTES]:
            last = min(span.stop, start + PIECE_BYTES) - 1
            headers = {"range": f"bytes={start}-{last}", "if-match": etag}
            yield await self._get(bucket, name, version, headers)

    async def _get(self, bucket: str, name: str, version: str, headers: Mapping[str, str]) -> bytes:
        query = {"version-id": version}
        return (await self.request("GET", bucket, name, query=query, headers=headers)).body

    async def delete(self, bucket: str, names: Sequence[str]) -> None:
        """Delete objects in bulk, ignoring those that do not exist."""
        headers, query = (
            {"content-type": "text/plain", "accept": "application/json"},
            {"bulk-delete": "1"},
        )
        for start in range(0, len(names), LISTED_MAX):
            some = filter(None, names[start : start + LISTED_MAX])
            lines = "".join(f"{quote(bucket)}/{quote(name)}\n" for name in some)
            answer = await self.request("POST", query=query, headers=headers, body=lines.encode())
            if errors := from_json(answer.body)["Errors"]:
                path, reason = errors[0]
                raise HttpError(409, f"{unquote(path)} can't be deleted: {reason}.")

    async def delete_folder(self, bucket: str, folder: str) -> None:
        """Delete all objects of a folder."""
        marker = ""
        while entries := await self.entries(bucket, prefix=folder, marker=marker):
            await self.delete(bucket, [one["name"] for one in entries])
            marker = entries[-1]["name"]

    async def delete_version(self, bucket: str, name: str, version: str) -> None:
        """Delete a version of an object for good."""
        await self.request("DELETE", bucket, name, query={"version-id": version})

    async def restores_as_reference(self, bucket: str, name: str, version: str) -> bool:
        """Return whether `restore_version` gives a symlink or a dynamic large object."""
        query = {"version-id": version, "symlink": "get", "multipart-manifest": "get"}
        headers = (await self.request("HEAD", bucket, name, query=query)).headers
        is_manifest = "x-object-manifest" in headers and version != "null"
        return is_manifest or "x-symlink-target" in headers

    async def restore_version(self, bucket: str, name: str, version: str) -> None:
        """Make an older version of an object the current one."""
        query = {"version-id": version}
        if version == "null":  # written before versioning was enabled; PUT cannot restore it
            onto_itself = {"destination": quote(f"{bucket}/{name}")}
            query["symlink"] = "get"  # or it would copy the target's data
            await self.request("COPY", bucket, name, query=query, headers=onto_itself)
        else:
            await self.request("PUT", bucket, name, query=query)

    async def set_versioning(self, bucket: str, *, is_on: bool) -> None:
        """Enable or suspend a bucket's versioning."""
        await self.request("POST", bucket, headers={"x-versions-enabled": str(is_on).lower()})

    async def delete_bucket(self, bucket: str) -> None:
        """Delete a bucket with all objects and all their versions."""
        try:  # first, so that a bucket that may not be deleted is not emptied either
            await self._delete_empty_bucket(bucket)
        except HttpError as error:
            if error.status != 409:
                raise
            await self._empty_bucket(bucket)
            await self._delete_empty_bucket(bucket)

    async def _empty_bucket(self, bucket: str) -> None:
        if "x-versions-enabled" in await self.about(bucket):
            before = None
            while (entries := await self.entries(bucket, versions="1")) and entries != before:
                for one in (before := entries):
                    await self.delete_version(bucket, one["name"], one["version_id"])
        else:
            await self.delete_folder(bucket, "")

    async def _delete_empty_bucket(self, bucket: str) -> None:
        await self.request("DELETE", bucket)

    async def link(self, bucket: str, name: str, until_s: int, new_key: str) -> str:
        """Return a temporary URL, setting `new_key` on the bucket if it has no signing key yet."""
        if not (key := (await self.about(bucket)).get(LINK_KEY)):
            await self.request("POST", bucket, headers={LINK_KEY: (key := new_key)})
        text = f"GET\n{until_s}\n{self._path(bucket, name)}"
        signature = hmac.new(key.encode(), text.encode(), "sha256").hexdigest()
        return f"{self.url(bucket, name)}?temp_url_sig={signature}&temp_url_expires={until_s}"


def is_deletion(version: Mapping[str, Any]) -> bool:
    """Return whether an entry of a version listing is a delete marker."""
    return str(version.get("content_type")).startswith(DELETION_TYPE)


def _text(header: str) -> str:
    return header.encode("latin-1", "replace").decode("utf-8", "replace")
