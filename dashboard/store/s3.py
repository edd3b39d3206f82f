"""An S3 client for the features that Swift lacks: tags, policy, lifecycle, multipart uploads."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Mapping, Sequence
from typing import Final
from urllib.parse import quote
from zlib import crc32

from atoll.aws.s3_client import Strings
from atoll.aws.signer import canonical_query
from atoll.aws.xml import Content, Element, XmlError, document, parse
from atoll.http.client import Body, HttpAnswer
from atoll.web import HttpError
from dashboard.session import Session
from dashboard.store.connections import Store, reason_of

CHECKSUM: Final = "x-amz-checksum-crc32"
ROOTS: Final = {
    "encryption": "ServerSideEncryptionConfiguration",
    "lifecycle": "LifecycleConfiguration",
    "notification": "NotificationConfiguration",
    "object-lock": "ObjectLockConfiguration",
    "publicAccessBlock": "PublicAccessBlockConfiguration",
    "replication": "ReplicationConfiguration",
    "versioning": "VersioningConfiguration",
}
"""The root element of each XML subresource of a bucket."""
_MINIMUM: Final = "x-amz-transition-default-minimum-object-size"


def checksum_of(data: bytes) -> str:
    """Return the CRC-32 of data in S3's base64 form."""
    return b64encode(crc32(data).to_bytes(4)).decode("ascii")


class Bucket:
    """A bucket of the project. Every request may raise `HttpError`."""

    def __init__(self, store: Store, session: Session, name: str) -> None:
        self._store = store
        self._session = session
        self.name = name

    async def request(
        self,
        method: str,
        key: str = "",
        body: Body = b"",
        headers: Mapping[str, str] | None = None,
        size_bytes: int | None = None,
        /,
        **query: str,
    ) -> HttpAnswer:
        """Send a request about the bucket, or about an object in it."""
        target, own = self._prepare(method, key, query, body)
        return await self._store.request_as(
            self._session, "s3", method, target, {**own, **(headers or {})}, body, size_bytes
        )

    async def send(
        self, method: str, _bucket: str, key: str, query: Strings, headers: Strings, body: bytes, /
    ) -> HttpAnswer:
        """Serve as the transport of `storage.buckets`, which interprets errors itself."""
        target, own = self._prepare(method, key, query, body)
        return await self._store.send_as(
            self._session, "s3", method, target, own | dict(headers), body
        )

    def _prepare(
        self, method: str, key: str, query: Strings, body: Body
    ) -> tuple[str, dict[str, str]]:
        """Return a request's target, and the headers that protect it."""
        self.check_key(key)
        if not self.name or "/" in self.name:  # would address another resource
            raise HttpError(404, "There is no bucket of that name.")
        # The name may be another project's bucket in S3, yet this project's container in Swift.
        headers = {"x-amz-expected-bucket-owner": self._session.project_id}
        if isinstance(body, bytes) and ((method == "PUT" and body) or "delete" in query):
            headers[CHECKSUM] = checksum_of(body)
        return f"/{quote(self.name, safe='')}/{quote(key)}?{canonical_query(query)}", headers

    ask = request  # the released name

    def check_key(self, key: str) -> None:
        """Raise HttpError if S3 would take a key for another one, as MinIO does with "/a"."""
        if self._store.settings.stored_key(key) != key:
            raise HttpError(400, f"S3 cannot address {key[:100]!r}, which begins with a slash.")

    async def is_known(self) -> bool:
        """Return whether this name refers to the project's bucket in S3's global namespace."""
        if self._session.is_limited:  # knows no other buckets, and may lack the right to ask
            return True
        try:
            await self.request("HEAD")
        except HttpError as error:
            if error.status >= 500:
                raise
            return False
        return True

    async def setting(self, name: str) -> bytes:
        """Return a bucket subresource, such as `policy`; empty if it is not set."""
        try:
            return (await self.request("GET", **{name: ""})).body
        except HttpError as error:
            if error.status != 404:
                raise
            return b""

    async def set_setting(self, name: str, data: bytes) -> None:
        """Replace a bucket subresource; empty data deletes it."""
        await self.request("PUT" if data else "DELETE", "", data, **{name: ""})

    async def configuration(self, name: str) -> Element:
        """Return one of `ROOTS`; it has no children if it is not set."""
        data = await self.setting(name)
        return parse(data, ROOTS[name]) if data else Element(ROOTS[name], {})

    async def configure(
        self,
        name: str,
        elements: Sequence[tuple[str, Content]],
        headers: Mapping[str, str] | None = None,
    ) -> None:
        """Replace one of `ROOTS`; without elements, delete it."""
        if elements or name == "notification":  # which has no DELETE
            await self.request("PUT", "", document(ROOTS[name], elements), headers, **{name: ""})
        else:
            await self.set_setting(name, b"")

    async def rules(self) -> list[Element]:
        """Return the bucket's lifecycle rules."""
        return (await self.configuration("lifecycle")).all("Rule")

    async def set_rules(self, rules: Sequence[Content]) -> None:
        """Replace the bucket's lifecycle rules, but keep the minimum size of transitions."""
        elements = [("Rule", one) for one in rules]
        headers = {}
        if rules and await self.setting("lifecycle"):
            headers = {_MINIMUM: (await self.request("GET", lifecycle="")).headers[_MINIMUM]}
        await self.configure("lifecycle", elements, headers)

    async def storage_class(self, key: str) -> str:
        """Return the storage class of an object."""
        # A listing needs no key for an object that its owner encrypted, unlike HEAD.
        answer = await self.request("GET", prefix=key, **{"max-keys": "1", "encoding-type": "url"})
        objects = read_xml(answer, "ListBucketResult").all("Contents")
        return (objects[0].value("StorageClass") or "") if objects else ""

    async def tags(self, key: str) -> dict[str, str]:
        """Return the tags of an object."""
        tags = read_xml(await self.request("GET", key, tagging=""), "Tagging").find("TagSet") or ()
        return {one.value("Key") or "": one.value("Value") or "" for one in tags}

    async def set_tags(self, key: str, tags: Mapping[str, str]) -> None:
        """Replace the tags of an object."""
        elements = [("Tag", [("Key", name), ("Value", value)]) for name, value in tags.items()]
        await self.request("PUT", key, document("Tagging", [("TagSet", elements)]), tagging="")

    async def uploads(self) -> list[dict[str, str]]:
        """Return the first page of incomplete multipart uploads, with URL-encoded keys."""
        answer = await self.request("GET", uploads="", **{"encoding-type": "url"})
        return [leaves(one) for one in read_xml(answer, "ListMultipartUploadsResult").all("Upload")]

    async def begin(self, key: str, headers: Mapping[str, str]) -> str:
        """Start a multipart upload and return its id."""
        all_headers = {
            **headers,
            "x-amz-checksum-algorithm": "CRC32",
            "x-amz-checksum-type": "FULL_OBJECT",
        }
        answer = await self.request("POST", key, b"", all_headers, uploads="")
        return read_xml(answer, "InitiateMultipartUploadResult").value("UploadId") or ""

    async def parts(self, key: str, upload: str) -> dict[int, dict[str, str]]:
        """Return the uploaded parts by part number."""
        parts: dict[int, dict[str, str]] = {}
        while True:
            after = {"part-number-marker": str(max(parts, default=0))}
            listed = read_xml(
                await self.request("GET", key, uploadId=upload, **after), "ListPartsResult"
            )
            parts |= {int(one["PartNumber"]): one for one in map(leaves, listed.all("Part"))}
            if listed.value("IsTruncated") != "true":
                return parts

    async def complete(
        self, key: str, upload: str, checksums: Sequence[str], etags: Sequence[str] = ()
    ) -> None:
        """Complete a multipart upload, if the stored parts have exactly these checksums.

        Args:
            etags: of the parts. If some are missing, this needs the right to list the parts.
        """
        if not etags or len(etags) != len(checksums):
            parts = await self.parts(key, upload)
            stored = {number: one["ChecksumCRC32"] for number, one in parts.items()}
            if stored != dict(enumerate(checksums, 1)):
                raise HttpError(409, "The stored parts differ from the file. Upload it again.")
            etags = [one["ETag"] for one in parts.values()]
        elements: list[tuple[str, Content]] = [
            ("Part", [("PartNumber", number), ("ETag", etag), ("ChecksumCRC32", checksum)])
            for number, (etag, checksum) in enumerate(zip(etags, checksums, strict=True), 1)
        ]
        answer = await self.request(
            "POST", key, document("CompleteMultipartUpload", elements), uploadId=upload
        )
        read_xml(answer, "CompleteMultipartUploadResult")


def leaves(element: Element) -> dict[str, str]:
    """Return the text of all leaf elements below an element, by tag name."""
    texts: dict[str, str] = {}
    for child in element:
        texts |= leaves(child) if child.children else {child.name: child.text}
    return texts


def read_xml(answer: HttpAnswer, root: str) -> Element:
    """Parse a response's XML. S3 may send an error document with status 200."""
    try:
        return parse(answer.body.strip(), root)
    except XmlError as error:
        raise HttpError(409, reason_of(answer)) from error
