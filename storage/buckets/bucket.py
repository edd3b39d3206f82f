"""Sends S3 requests about one bucket, over any authenticated transport."""

from __future__ import annotations

import re
from collections.abc import AsyncGenerator
from typing import Final, Protocol

from atoll.aws.s3_client import ListedObject, RemoteS3Error, Strings, error_of, read_page
from atoll.aws.xml import Element, XmlError, parse
from atoll.http.client import HttpAnswer, HttpFailedError
from storage.s3.bucket_details import DETAILS
from storage.s3.errors import ERRORS

_SENDER: Final = "the store"
_CONTROL_CHARACTER: Final = re.compile(rb"&#x(?:1?[0-9a-f]|fff[ef]);")
"""Answers repeat an object's key even if XML cannot hold it."""


class Transport(Protocol):
    """Authenticates and sends requests, as `atoll.aws.s3_client.S3Client` does."""

    async def send(
        self, method: str, bucket: str, key: str, query: Strings, headers: Strings, body: bytes, /
    ) -> HttpAnswer:
        """Return the answer, whatever its status.

        Each character of a header's value stands for one byte, as in an answer's headers.
        Reads must fail rather than return stale data; see `atoll.http.majority`.
        """


class Bucket:
    """A bucket. Requests raise `RemoteS3Error`. On cancel: a change may or may not be made."""

    def __init__(self, transport: Transport, name: str) -> None:
        self._transport = transport
        self.name = name

    async def request(
        self,
        method: str,
        key: str = "",
        query: Strings | None = None,
        headers: Strings | None = None,
        body: bytes = b"",
    ) -> HttpAnswer:
        """Send a request that must succeed."""
        try:
            answer = await self._transport.send(
                method, self.name, key, query or {}, headers or {}, body
            )
        except HttpFailedError as error:
            raise RemoteS3Error(str(error)) from error
        if answer.status // 100 != 2:
            raise error_of(_readable(answer), _SENDER)
        return answer

    async def subresource(self, name: str) -> HttpAnswer | None:
        """Return a part of the bucket's configuration, such as `policy`; None if it is not set."""
        try:
            return await self.request("GET", query={name: ""})
        except RemoteS3Error as error:
            if error.status != 404 or error.code == "NoSuchBucket":
                raise
            return None

    async def versions(self, prefix: str, after: str = "") -> AsyncGenerator[ListedObject]:
        """Yield the versions and delete markers of the keys after one, each key's newest first."""
        following: Strings = {"key-marker": after}
        while following:
            query = {"versions": "", "encoding-type": "url", "prefix": prefix, **following}
            answer = await self.request("GET", query=query, headers={DETAILS: "true"})
            page = read_page(root_of(answer, "ListVersionsResult"))
            for version in page.objects:
                yield version
            following = page.following


def root_of(answer: HttpAnswer, name: str) -> Element:
    """Parse an answer's document.

    Raises:
        RemoteS3Error: it is another document. A slow operation reports its error with status
            200; this has the error's usual status.
    """
    answer = _readable(answer)
    try:
        return parse(answer.body, name)
    except XmlError as error:
        status, _ = ERRORS.get(error_of(answer, _SENDER).code, (answer.status, ""))
        raise error_of(answer._replace(status=status), _SENDER) from error


def _readable(answer: HttpAnswer) -> HttpAnswer:
    return answer._replace(body=_CONTROL_CHARACTER.sub(b"?", answer.body).strip())
