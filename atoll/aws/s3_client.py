"""A client for a remote S3 endpoint, with path-style requests signed by Signature Version 4.

It never repeats a request and never follows a redirect. `RemoteS3Error.is_transient` tells the
caller whether another attempt may succeed.
"""

from __future__ import annotations

import ssl
from base64 import b64encode
from collections.abc import AsyncGenerator, AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from datetime import datetime
from hashlib import md5
from typing import NamedTuple
from urllib.parse import quote, unquote_plus, urlsplit

from atoll.aws.signer import Signer, canonical_query
from atoll.aws.xml import Element, XmlError, parse
from atoll.http.client import Body, HttpAnswer, HttpFailedError, OnPiece
from atoll.http.majority import with_majority
from atoll.http.pool import Download, HttpPool
from atoll.world import World, wall_s

ANSWER_SIZE_BYTES_MAX = 8 * 1024 * 1024
ANSWER_S_MAX = 3600.0
"""How long a server may keep sending an answer. AWS sends white space for minutes."""
PAGE_MAX = 1000
_UNSIGNED = "UNSIGNED-PAYLOAD"
_TRANSIENT = frozenset((0, 408, 429, 500, 502, 503, 504))

Strings = Mapping[str, str]


class RemoteS3Error(Exception):
    """A remote endpoint refused a request, or gave no valid answer.

    Attributes:
        status: the HTTP status; 0 if there was no valid answer.
        code: S3's error code, such as "NoSuchKey"; empty if the answer has none.
        headers: those of the answer.
        region: the bucket's region, if the answer names it.
    """

    def __init__(
        self,
        message: str,
        status: int = 0,
        code: str = "",
        headers: Strings | None = None,
        region: str = "",
    ) -> None:
        super().__init__(message)
        self.status = status
        self.code = code
        self.headers = headers or {}
        self.region = region

    @property
    def is_transient(self) -> bool:
        """Whether the same request may succeed later."""
        return self.status in _TRANSIENT


def check_origin(url: str) -> None:
    """Check that a URL is `http[s]://host[:port]` and nothing else.

    Raises:
        ValueError: it is not. The message does not repeat the URL, which may contain a secret.
    """
    parts = urlsplit(url)
    if parts.scheme not in ("http", "https") or not parts.hostname or parts.port == 0:
        raise ValueError("the endpoint must have the form http[s]://HOST[:PORT]")
    if "@" in parts.netloc or parts.path.strip("/") or parts.query or parts.fragment:
        raise ValueError("the endpoint must not contain credentials, a path or a query")


def trusting(ca_pem: str) -> ssl.SSLContext | None:
    """Return a TLS context that trusts only these authorities; None if there are none.

    Raises:
        ValueError: the text contains no certificate.
    """
    text = ca_pem.encode("ascii", "replace").decode()  # bundles name authorities in comments
    try:
        return ssl.create_default_context(cadata=text) if text else None
    except ssl.SSLError as error:
        raise ValueError("the certificate authority is not a certificate in PEM format") from error


@dataclass(frozen=True, slots=True, kw_only=True)
class S3Endpoint:
    """The address of an S3 endpoint, and an access key for it.

    Attributes:
        url: `http[s]://host[:port]`; see `check_origin`.
        ca_pem: the certificate authorities to trust; empty for those of the system.
        token: the session token of a temporary key.
        tls: a context to use instead of `ca_pem`.
    """

    url: str
    access_key: str
    secret: str = field(repr=False)
    region: str = "us-east-1"
    ca_pem: str = field(default="", repr=False)
    token: str = field(default="", repr=False)
    tls: ssl.SSLContext | None = field(default=None, repr=False)


class ListedObject(NamedTuple):
    """An entry of a listing.

    Attributes:
        etag: without quotes.
        modified_ms: milliseconds since 1970.
        version_id: only in a listing of versions.
        element: the entry as it was sent, for the extensions of some servers.
    """

    key: str
    size_bytes: int
    etag: str
    modified_ms: int
    version_id: str
    is_delete_marker: bool
    element: Element


class ObjectPage(NamedTuple):
    """A page of a listing.

    Attributes:
        following: the query parameters that select the next page; empty on the last one.
    """

    objects: list[ListedObject]
    prefixes: list[str]
    following: Strings


class S3Client:
    """Sends requests to one endpoint, several at a time.

    Except for `send`, the methods raise `RemoteS3Error` for any status but 2xx. On cancel: it is
    unknown whether a write was carried out.

    Args:
        timeout_s: limit for a request, or for each piece of a long body or answer.
        connections_max: further requests wait for a free connection.
        answer_size_bytes_max: limit for an answer that is not read with `download`.
        answer_s_max: how long such an answer may keep arriving.

    Raises:
        ValueError: the endpoint's certificate authority is invalid.
    """

    def __init__(
        self,
        world: World,
        endpoint: S3Endpoint,
        timeout_s: float = 30.0,
        *,
        connections_max: int = 8,
        answer_size_bytes_max: int = ANSWER_SIZE_BYTES_MAX,
        answer_s_max: float = ANSWER_S_MAX,
    ) -> None:
        self._clock = world.clock
        self._pool = HttpPool(
            world,
            endpoint.url,
            timeout_s,
            endpoint.tls or trusting(endpoint.ca_pem),
            connections_max=connections_max,
            answer_size_bytes_max=answer_size_bytes_max,
            answer_s_max=answer_s_max,
        )
        self.host = self._pool.host
        self._signer = Signer(
            access_key=endpoint.access_key,
            secret=endpoint.secret,
            host=self.host,
            region=endpoint.region,
            service="s3",
            token=endpoint.token,
        )

    async def send(
        self,
        method: str,
        bucket: str = "",
        key: str = "",
        query: Strings | None = None,
        headers: Strings | None = None,
        body: Body = b"",
        size_bytes: int | None = None,
        on_piece: OnPiece | None = None,
    ) -> HttpAnswer:
        """Send a request, and return the answer whatever its status; see `HttpClient.request`.

        Header names are in lower case. A body of bytes is sent with its MD5.

        Raises:
            HttpFailedError: there was no valid answer.
        """
        sent = dict(headers or {})
        if isinstance(body, bytes) and body:
            sent["content-md5"] = b64encode(md5(body, usedforsecurity=False).digest()).decode()
        target, signed = self._sign(method, bucket, key, query, sent)
        return await self._pool.request(method, target, signed.items(), body, size_bytes, on_piece)

    async def request(
        self,
        method: str,
        bucket: str = "",
        key: str = "",
        query: Strings | None = None,
        headers: Strings | None = None,
        body: Body = b"",
        size_bytes: int | None = None,
    ) -> HttpAnswer:
        """Send a request that must succeed."""
        try:
            answer = await self.send(method, bucket, key, query, headers, body, size_bytes)
        except HttpFailedError as error:
            raise RemoteS3Error(str(error)) from error
        return self._check(answer)

    async def get(self, bucket: str, key: str) -> bytes:
        """Return an object's content, which must be within `answer_size_bytes_max`."""
        return (await self.request("GET", bucket, key)).body

    async def head(self, bucket: str, key: str) -> Strings | None:
        """Return an object's headers, or None if it does not exist."""
        try:
            return (await self.request("HEAD", bucket, key)).headers
        except RemoteS3Error as error:
            if error.status == 404:
                return None
            raise

    async def put(self, bucket: str, key: str, data: bytes, headers: Strings | None = None) -> None:
        """Store an object."""
        await self.request("PUT", bucket, key, headers=headers, body=data)

    async def delete(self, bucket: str, key: str) -> None:
        """Delete an object; idempotent."""
        await self.request("DELETE", bucket, key)

    @asynccontextmanager
    async def download(
        self,
        bucket: str,
        key: str,
        query: Strings | None = None,
        headers: Strings | None = None,
        *,
        is_short: bool = False,
    ) -> AsyncIterator[Download]:
        """Read an object of any size as a stream; see `HttpPool.download`."""
        target, signed = self._sign("GET", bucket, key, query, headers or {})
        try:
            async with self._pool.download(target, signed.items(), is_short=is_short) as download:
                self._check(download.answer)
                yield download
        except HttpFailedError as error:
            raise RemoteS3Error(str(error)) from error

    async def document(self, root: str, bucket: str, key: str, query: Strings) -> Element:
        """Get an XML document whose outermost element is `root`."""
        answer = await self.request("GET", bucket, key, query)
        try:
            return parse(answer.body, root)
        except XmlError as error:
            raise RemoteS3Error(f"{self.host} sent an invalid {root}: {error}") from error

    async def buckets(self) -> list[str]:
        """Return the names of the access key's buckets."""
        listed = (await self.document("ListAllMyBucketsResult", "", "", {})).find("Buckets")
        return [bucket.value("Name") or "" for bucket in listed or ()]

    async def list_objects(self, bucket: str, query: Strings) -> ObjectPage:
        """Return a page of ListObjectsV2; `query` has its parameters, such as "prefix"."""
        return await self._list("ListBucketResult", bucket, {"list-type": "2", **query})

    async def list_versions(self, bucket: str, query: Strings) -> ObjectPage:
        """Return a page of ListObjectVersions; `query` has its parameters."""
        return await self._list("ListVersionsResult", bucket, {"versions": "", **query})

    async def objects(self, bucket: str, prefix: str = "") -> AsyncGenerator[ListedObject]:
        """Yield all objects whose keys start with a prefix."""
        query: Strings = {"prefix": prefix}
        while True:
            page = await self.list_objects(bucket, query)
            for listed in page.objects:
                yield listed
            if not page.following:
                return
            query = {"prefix": prefix, **page.following}

    async def aclose(self) -> None:
        """Close all connections."""
        await self._pool.aclose()

    async def _list(self, root: str, bucket: str, query: Strings) -> ObjectPage:
        document = await self.document(root, bucket, "", {"encoding-type": "url", **query})
        try:
            page = read_page(document)
        except ValueError as error:
            raise RemoteS3Error(f"{self.host} sent an invalid listing: {error}") from error
        if page.following and page.following.items() <= query.items():
            raise RemoteS3Error(f"{self.host} sent a listing that does not advance")
        return page

    def _sign(
        self, method: str, bucket: str, key: str, query: Strings | None, headers: Strings
    ) -> tuple[str, dict[str, str]]:
        target = f"/{quote(bucket)}/{quote(key)}" if key else f"/{quote(bucket)}"
        if query:
            target += f"?{canonical_query(query)}"
        now_s = wall_s(self._clock)
        signed = self._signer.signed_headers(method, target, headers, _UNSIGNED, now_s)
        return target, with_majority(method, signed)

    def _check(self, answer: HttpAnswer) -> HttpAnswer:
        if answer.status // 100 == 2:
            return answer
        raise error_of(answer, self.host)


def error_of(answer: HttpAnswer, sender: str) -> RemoteS3Error:
    """Return the error that an answer reports."""
    region = answer.headers.get("x-amz-bucket-region", "")
    try:
        error = parse(answer.body, "Error")
        region = region or error.value("Region") or ""
        code, message = error.value("Code") or "", error.value("Message") or ""
    except XmlError:
        code = message = ""
    details = f" {code[:100]}: {message[:300]}" if code else ""
    text = f"{sender} answered {answer.status}{details}"
    return RemoteS3Error(text, answer.status, code, answer.headers, region)


def read_page(root: Element) -> ObjectPage:
    """Parse a listing.

    Raises:
        ValueError: an element is missing or invalid.
    """
    decode = unquote_plus if root.value("EncodingType") == "url" else str
    objects = [
        ListedObject(
            decode(entry.value("Key") or ""),
            int(entry.value("Size") or 0),
            (entry.value("ETag") or "").strip('"'),
            round(datetime.fromisoformat(entry.value("LastModified") or "").timestamp() * 1000),
            entry.value("VersionId") or "",
            entry.name == "DeleteMarker",
            entry,
        )
        for entry in root
        if entry.name in ("Contents", "Version", "DeleteMarker")
    ]
    prefixes = [decode(entry.value("Prefix") or "") for entry in root.all("CommonPrefixes")]
    if root.value("IsTruncated") != "true":
        return ObjectPage(objects, prefixes, {})
    markers = {
        "continuation-token": root.value("NextContinuationToken"),
        "key-marker": decode(root.value("NextKeyMarker") or ""),
        "version-id-marker": root.value("NextVersionIdMarker"),
    }
    following = {name: value for name, value in markers.items() if value}
    if not following:
        raise ValueError("it is truncated, but names no next page")
    return ObjectPage(objects, prefixes, following)
