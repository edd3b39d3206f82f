"""The operations of `Account` over S3, for IAM users, whom Swift does not accept.

Results have Swift's form, so that each page is written once.
"""

from __future__ import annotations

import mimetypes
from collections.abc import AsyncIterable, Mapping, Sequence
from typing import Any, Final
from urllib.parse import unquote_plus

from typing_extensions import Buffer

from atoll.aws.signer import canonical_query
from atoll.aws.xml import Element, document
from atoll.http.client import Body, HttpAnswer
from atoll.web import HttpError
from dashboard.rollback import undoing
from dashboard.store.s3 import CHECKSUM, Bucket, checksum_of, leaves, read_xml
from dashboard.store.swift import DELETION_TYPE, LISTED_MAX, Account

PART_BYTES: Final = 8 * 2**20
_SWIFT_META: Final = "x-object-meta-"
_S3_META: Final = "x-amz-meta-"


class S3Account(Account):
    """The buckets and objects that an IAM user may use. Every request may raise `HttpError`."""

    def _bucket(self, name: str, *keys: str) -> Bucket:
        if not all(keys):  # would address the bucket
            raise HttpError(404, "There is no object of that name.")
        return Bucket(self._store, self._session, name)

    async def request(self, method: str, *names: str, **_: object) -> HttpAnswer:
        """Refuse a request that only Swift has."""
        raise HttpError(403, "This is not available to users who sign in with an access key.")

    async def _head(self, names: Sequence[str], version: str) -> Mapping[str, str]:
        if len(names) == 2:
            bucket = self._bucket(*names)
            answer = await bucket.request("HEAD", names[1], **_version(version))
            return {
                _renamed(name, _S3_META, _SWIFT_META): one for name, one in answer.headers.items()
            }
        if not names:
            raise HttpError(403, "S3 does not report an account's usage.")
        try:
            status = (await self._bucket(*names).configuration("versioning")).value("Status")
        except HttpError as error:
            if error.status != 403:
                raise
            return {}
        return {"x-versions-enabled": str(status == "Enabled")} if status else {}

    async def _get(self, bucket: str, name: str, version: str, headers: Mapping[str, str]) -> bytes:
        client = self._bucket(bucket, name)
        return (await client.request("GET", name, b"", headers, **_version(version))).body

    async def entries(self, *names: str, **query: str) -> list[Mapping[str, Any]]:
        """Return one page of the user's buckets, or of a bucket's objects."""
        marker, limit = query.get("marker", ""), query.get("limit", str(LISTED_MAX))
        if not names:
            return await self._buckets(marker, limit)
        params = {name: one for name, one in query.items() if name in ("prefix", "delimiter")}
        params |= {"encoding-type": "url", "max-keys": limit}
        if query.get("versions"):
            root, params = "ListVersionsResult", {**params, "versions": "", "key-marker": marker}
        else:
            root, params = "ListBucketResult", {**params, "marker": marker}
        listing = read_xml(await self._bucket(*names).request("GET", **params), root)
        entries = [_entry(element) for element in listing if element.children]
        return sorted(entries, key=lambda entry: entry.get("subdir") or entry["name"])

    async def _buckets(self, marker: str, limit: str) -> list[Mapping[str, Any]]:
        # Even an empty token would turn the denial of a user without buckets into an empty list.
        after = {"continuation-token": marker} if marker else {}
        target = "/?" + canonical_query({**after, "max-buckets": limit})
        answer = await self._store.request_as(self._session, "s3", "GET", target, {})
        buckets = map(leaves, read_xml(answer, "ListAllMyBucketsResult").find("Buckets") or ())
        return [{"name": one["Name"], "created": one["CreationDate"]} for one in buckets]

    async def write(
        self, bucket: str, name: str, body: Body, content_type: str, **headers: str
    ) -> None:
        """Store an object. On cancel, or if reading the body fails, the old object remains."""
        headers.pop("etag", None)  # a CRC-32 protects the request instead
        headers = {_renamed(key, _SWIFT_META, _S3_META): one for key, one in headers.items()}
        headers["content-type"] = content_type or _type_of(name)
        if isinstance(body, bytes):
            await self._bucket(bucket, name).request("PUT", name, body, headers)
        else:
            await _write_stream(self._bucket(bucket, name), name, body, headers)

    async def delete(self, bucket: str, names: Sequence[str]) -> None:
        """Delete objects in bulk, ignoring those that do not exist."""
        client = self._bucket(bucket)
        for name in names:
            client.check_key(name)
            if not name.isprintable():  # XML cannot hold every control character
                await client.request("DELETE", name)
        objects = [("Object", [("Key", name)]) for name in names if name and name.isprintable()]
        for start in range(0, len(objects), LISTED_MAX):
            body = document("Delete", [("Quiet", True), *objects[start : start + LISTED_MAX]])
            result = read_xml(await client.request("POST", "", body, delete=""), "DeleteResult")
            if (error := result.find("Error")) is not None:
                key, reason = error.value("Key"), error.value("Message")
                raise HttpError(409, f"{bucket}/{key} can't be deleted: {reason}.")

    async def delete_version(self, bucket: str, name: str, version: str) -> None:
        """Delete a version of an object for good."""
        await self._bucket(bucket, name).request("DELETE", name, versionId=version)

    async def set_versioning(self, bucket: str, *, is_on: bool) -> None:
        """Enable or suspend a bucket's versioning."""
        status = "Enabled" if is_on else "Suspended"
        await self._bucket(bucket).configure("versioning", [("Status", status)])

    async def _delete_empty_bucket(self, bucket: str) -> None:
        await self._bucket(bucket).request("DELETE")


async def _write_stream(
    bucket: Bucket, name: str, pieces: AsyncIterable[Buffer], headers: Mapping[str, str]
) -> None:
    """Store an object of unknown length, which S3 accepts only as a multipart upload."""
    upload, buffer = await bucket.begin(name, headers), bytearray()
    checksums, etags = list[str](), list[str]()

    async def send_part() -> None:
        checksums.append(checksum_of(part := bytes(buffer)))
        buffer.clear()
        query = {"uploadId": upload, "partNumber": str(len(checksums))}
        answer = await bucket.request("PUT", name, part, {CHECKSUM: checksums[-1]}, **query)
        etags.append(answer.headers["etag"])

    async with undoing(lambda: bucket.request("DELETE", name, uploadId=upload)):
        async for piece in pieces:
            if len(buffer) >= PART_BYTES:
                await send_part()
            buffer += piece
        await send_part()
        await bucket.complete(name, upload, checksums, etags)


def _entry(element: Element) -> dict[str, Any]:
    """Return an entry of an S3 listing as Swift lists it."""
    fields = leaves(element)
    if element.name == "CommonPrefixes":
        return {"subdir": unquote_plus(fields["Prefix"])}
    name = unquote_plus(fields["Key"])
    return {
        "name": name,
        "bytes": int(fields.get("Size", 0)),
        "content_type": DELETION_TYPE if element.name == "DeleteMarker" else _type_of(name),
        "is_latest": fields.get("IsLatest") != "false",
        "last_modified": fields["LastModified"],
        "version_id": fields.get("VersionId", "null"),
    }


def _type_of(name: str) -> str:
    """Guess an object's type from its name, as Swift does."""
    suffix = "." + name.rpartition(".")[2].lower()
    return mimetypes.types_map.get(suffix, "application/octet-stream")


def _renamed(header: str, old: str, new: str) -> str:
    return new + header.removeprefix(old) if header.startswith(old) else header


def _version(version: str) -> dict[str, str]:
    return {"versionId": version} if version else {}
