"""What only S3 can do with a bucket: tags, policy, lifecycle, and uploads in parts."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Mapping, Sequence
from typing import Final
from urllib.parse import quote, urlencode
from zlib import crc32

from atoll.aws.xml import Content, Element, XmlError, document, parse
from atoll.http.client import Body, HttpAnswer
from atoll.web import HttpError
from dashboard.session import Session
from dashboard.store.connections import Store, reason_of

CHECKSUM: Final = "x-amz-checksum-crc32"
_RULES: Final = "LifecycleConfiguration"


def checksum_of(data: bytes) -> str:
    """Return a CRC-32 as S3 writes it."""
    return b64encode(crc32(data).to_bytes(4)).decode("ascii")


class Bucket:
    """A bucket of the project. Every request may raise `HttpError`."""

    def __init__(self, store: Store, session: Session, name: str) -> None:
        self._store = store
        self._session = session
        self.name = name

    async def ask(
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
        own = {
            "authorization": f"Keystone {self._session.token}",
            # A name is one project's in S3, while each may have a container of it in Swift.
            "x-amz-expected-bucket-owner": self._session.project_id,
        }
        if method == "PUT" and body and isinstance(body, bytes):
            own[CHECKSUM] = checksum_of(body)
        target = f"/{quote(self.name, safe='')}/{quote(key)}?{urlencode(query, quote_via=quote)}"
        return await self._store.ask(method, target, {**own, **(headers or {})}, body, size_bytes)

    async def is_known(self) -> bool:
        """Tell whether S3 has the project's bucket under this name."""
        try:
            await self.ask("HEAD")
        except HttpError as error:
            if error.status >= 500:
                raise
            return False
        return True

    async def setting(self, name: str) -> bytes:
        """Return a document of the bucket, such as its policy; empty if it has none."""
        try:
            return (await self.ask("GET", **{name: ""})).body
        except HttpError as error:
            if error.status != 404:
                raise
            return b""

    async def set_setting(self, name: str, data: bytes) -> None:
        """Replace a document of the bucket; an empty one removes it."""
        await self.ask("PUT" if data else "DELETE", "", data, **{name: ""})

    async def rules(self) -> list[Element]:
        """Return the rules of its lifecycle."""
        data = await self.setting("lifecycle")
        return parse(data, _RULES).all("Rule") if data else []

    async def set_rules(self, rules: Sequence[Content]) -> None:
        """Replace them."""
        data = document(_RULES, [("Rule", one) for one in rules]) if rules else b""
        await self.set_setting("lifecycle", data)

    async def tags(self, key: str) -> dict[str, str]:
        """Return the tags of an object."""
        found = _read(await self.ask("GET", key, tagging=""), "Tagging").find("TagSet") or ()
        return {one.value("Key") or "": one.value("Value") or "" for one in found}

    async def set_tags(self, key: str, tags: Mapping[str, str]) -> None:
        """Replace them."""
        told = [("Tag", [("Key", name), ("Value", value)]) for name, value in tags.items()]
        await self.ask("PUT", key, document("Tagging", [("TagSet", told)]), tagging="")

    async def uploads(self) -> list[dict[str, str]]:
        """Return the first uploads that were begun and not completed; their keys are encoded."""
        answer = await self.ask("GET", uploads="", **{"encoding-type": "url"})
        return [leaves(one) for one in _read(answer, "ListMultipartUploadsResult").all("Upload")]

    async def begin(self, key: str, headers: Mapping[str, str]) -> str:
        """Begin an upload in parts, and return its id."""
        told = {
            **headers,
            "x-amz-checksum-algorithm": "CRC32",
            "x-amz-checksum-type": "FULL_OBJECT",
        }
        answer = await self.ask("POST", key, b"", told, uploads="")
        return _read(answer, "InitiateMultipartUploadResult").value("UploadId") or ""

    async def parts(self, key: str, upload: str) -> dict[int, dict[str, str]]:
        """Return the parts that have arrived, by their numbers."""
        found: dict[int, dict[str, str]] = {}
        while True:
            after = {"part-number-marker": str(max(found, default=0))}
            listed = _read(await self.ask("GET", key, uploadId=upload, **after), "ListPartsResult")
            found |= {int(one["PartNumber"]): one for one in map(leaves, listed.all("Part"))}
            if listed.value("IsTruncated") != "true":
                return found

    async def complete(self, key: str, upload: str, checksums: Sequence[str]) -> None:
        """Make the object, if the store has exactly the parts with these checksums."""
        parts = await self.parts(key, upload)
        if {at: one["ChecksumCRC32"] for at, one in parts.items()} != dict(enumerate(checksums, 1)):
            raise HttpError(409, "The stored parts differ from the file. Upload it again.")
        wanted = ("PartNumber", "ETag", "ChecksumCRC32")
        told = [("Part", [(name, one[name]) for name in wanted]) for one in parts.values()]
        answer = await self.ask(
            "POST", key, document("CompleteMultipartUpload", told), uploadId=upload
        )
        _read(answer, "CompleteMultipartUploadResult")


def leaves(element: Element) -> dict[str, str]:
    """Return the texts below an element by their names, however deep they are."""
    found: dict[str, str] = {}
    for child in element:
        found |= leaves(child) if child.children else {child.name: child.text}
    return found


def _read(answer: HttpAnswer, root: str) -> Element:
    """Return the document of an answer. S3 may send an error after the status 200."""
    try:
        return parse(answer.body.strip(), root)
    except XmlError as error:
        raise HttpError(409, reason_of(answer)) from error
