"""Makes an old version of an object current again, by copying it. It never removes a version."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import AsyncGenerator, Collection, Sequence
from contextlib import aclosing, suppress
from typing import Final, NamedTuple
from urllib.parse import quote, urlencode

import trio

from atoll.aws.s3_client import ListedObject, RemoteS3Error, Strings
from atoll.aws.xml import Content, document
from atoll.http.client import HttpAnswer
from storage.buckets.bucket import Bucket, root_of
from storage.model.dates import http_date
from storage.model.timestamp import at_milliseconds
from storage.s3.attributes.etags import LARGE_SUFFIX
from storage.s3.bucket_details import REFERENCE, TO_ITSELF

COPY_SIZE_BYTES_MAX: Final = 5 * 2**30
COMPARED_SIZE_BYTES: Final = 4 * 2**20
ABORT_DEADLINE_S: Final = 5.0
_CONTENT_RANGE: Final = re.compile(r"bytes \d+-(\d+)/")
_CHECKSUM: Final = "x-amz-checksum-"
_CHECKSUM_TYPE: Final = "x-amz-checksum-type"
_ENCRYPTION: Final = "x-amz-server-side-encryption"
_METADATA: Final = (
    *("cache-control", "content-disposition", "content-encoding", "content-language"),
    *("content-type", "expires", "x-amz-meta-", "x-amz-website-redirect-location"),
)


class NotRestoredError(Exception):
    """An object was left as it is. The message says why."""


class NotVersionedError(Exception):
    """The bucket's versioning is not enabled, so a write may replace a version for good."""


class _Description(NamedTuple):
    """A version's headers, and its tags and ACL in the form of a request's headers."""

    headers: Strings
    tags: str
    grants: Strings

    def select(self, *prefixes: str) -> dict[str, str]:
        return {name: value for name, value in self.headers.items() if name.startswith(prefixes)}

    @property
    def checksum(self) -> dict[str, str]:
        return {
            name: text for name, text in self.select(_CHECKSUM).items() if name != _CHECKSUM_TYPE
        }

    @property
    def has_md5(self) -> bool:
        return "-" not in self.headers["etag"] and self.headers.get(_ENCRYPTION) != "aws:kms"


async def deleted_keys(bucket: Bucket, prefix: str) -> AsyncGenerator[str]:
    """Yield the keys to `undelete`. References come last, because they may need the others."""
    for wants_references in False, True:
        key, is_pending, has_others = "", False, False
        async with aclosing(bucket.versions(prefix)) as listing:
            async for version in listing:
                if version.key != key:
                    key, is_pending = version.key, version.is_delete_marker
                elif is_pending and not version.is_delete_marker:  # a marker alone has nothing left
                    is_pending = False
                    if is_reference(version) == wants_references:
                        yield key
                    else:
                        has_others = True
        if not has_others:
            return


async def undelete(bucket: Bucket, key: str) -> None:
    """Restore the newest version of a deleted object. On cancel: repeat it.

    Raises:
        NotRestoredError: the object exists, has no version left, or needs a customer's key.
        NotVersionedError: versioning is not enabled.
    """
    stored = await bucket.request("GET", query={"versioning": ""})
    if root_of(stored, "VersioningConfiguration").value("Status") != "Enabled":
        raise NotVersionedError(f"Enable versioning of {bucket.name} to restore its objects.")
    versions = bucket.versions(key)
    try:
        current = version = await anext(versions, None)
        while version is not None and version.key == key and version.is_delete_marker:
            version = await anext(versions, None)
    finally:
        await versions.aclose()
    if current is None or version is None or version.key != key:
        raise NotRestoredError("No version of it is left.")
    if version is current:
        raise NotRestoredError("It is not deleted.")
    await restore_version(bucket, version, current)


async def restore_version(
    bucket: Bucket, version: ListedObject, current: ListedObject, archives: Collection[str] = ()
) -> None:
    """Copy a version with its metadata, tags, ACL, checksum, encryption and storage class.

    Versioning must be enabled. On cancel: the copy exists completely, or not at all.

    Args:
        current: the copy is refused if this is no longer the object's content.
        archives: storage classes that the copy does not keep.

    Raises:
        NotRestoredError: the version needs a customer's key, its metadata cannot be copied, or
            its segments are gone or would include the copy.
        NotVersionedError: versioning was suspended meanwhile.
    """
    if has_segments(version) and not version.size_bytes:  # its copy would be an empty object
        raise NotRestoredError("It is a Swift large object whose segments are gone.")
    description = await _describe(bucket, version)
    if _may_be_own_segment(version, description):
        raise NotRestoredError("It is a Swift large object that only Swift can restore.")
    headers = description.select(_ENCRYPTION, "x-amz-website-redirect-location")
    if (storage_class := version.element.value("StorageClass")) and storage_class not in archives:
        headers["x-amz-storage-class"] = storage_class
    copy = _Copy(bucket, version, description, _unless_changed(current))
    try:
        answer = await copy.run(headers | dict(description.grants))
    except RemoteS3Error as error:
        if error.code != "AccessControlListNotSupported":
            raise
        answer = await copy.run(headers)  # ACLs were disabled since, and grant nothing now
    _check_versioned(bucket, answer)


def has_segments(version: ListedObject) -> bool:
    """Return whether a version is one of Swift's large objects, whose data is in other objects."""
    return version.etag.endswith(LARGE_SUFFIX)


def is_reference(version: ListedObject) -> bool:
    """Return whether a version is one of Swift's large objects or symlinks."""
    return has_segments(version) or bool(version.element.value(REFERENCE))


def _may_be_own_segment(version: ListedObject, description: _Description) -> bool:
    """Return whether a dynamic large object has its segments' prefix, or data of its own."""
    if mark := version.element.value(REFERENCE):
        return mark == TO_ITSELF
    # A manifest with data is not marked, and is listed with the ETag of only that data.
    etag = description.headers["etag"].strip('"')
    return etag.endswith(LARGE_SUFFIX) and etag != version.etag


async def add_delete_marker(bucket: Bucket, current: ListedObject) -> None:
    """Delete an object unless it has changed. Versioning must be enabled."""
    if current.key.startswith("/"):  # with MinIO's behaviour, the key means another object
        await bucket.request("GET", current.key, {"versionId": current.version_id, "tagging": ""})
    modified = http_date(at_milliseconds(current.modified_ms)).decode()
    headers = {**_unless_changed(current), "x-amz-if-match-last-modified-time": modified}
    _check_versioned(bucket, await bucket.request("DELETE", current.key, headers=headers))


async def is_stored(bucket: Bucket, marker: ListedObject) -> bool:
    """Return whether a listed delete marker exists.

    A listing may show a failed write that only one replica has. A read either completes that
    write, or does not find it.
    """
    try:
        await bucket.request("HEAD", marker.key, _id(marker))
    except RemoteS3Error as error:
        if error.status not in (404, 405):
            raise
        return error.status == 405  # S3's answer for a delete marker
    return False


async def is_copy(bucket: Bucket, version: ListedObject, current: ListedObject) -> bool:
    """Return whether the current version has an older one's content, metadata, tags and ACL."""
    if current.is_delete_marker or current.size_bytes != version.size_bytes:
        return False
    if is_reference(current):  # the restore may change or delete what it refers to
        return False
    try:
        old, new = await _describe(bucket, version), await _describe(bucket, current)
    except NotRestoredError:
        return False
    if (old.select(*_METADATA), old.tags, old.grants) != (
        new.select(*_METADATA),
        new.tags,
        new.grants,
    ) or not old.select(_ENCRYPTION).items() <= new.select(_ENCRYPTION).items():
        return False
    if version.etag == current.etag or (old.has_md5 and new.has_md5):
        return version.etag == current.etag
    # The ETags of equal content differ under SSE-KMS, and if it is divided into other parts.
    for start, stop in _ranges(version.size_bytes, COMPARED_SIZE_BYTES):
        old_part, new_part = [
            await bucket.request("GET", one.key, _id(one), {"range": f"bytes={start}-{stop - 1}"})
            for one in (version, current)
        ]
        if old_part.body != new_part.body:
            return False
    return True


class _Copy:
    """Copies a version onto its key, if the key meets a condition."""

    def __init__(
        self, bucket: Bucket, version: ListedObject, description: _Description, condition: Strings
    ) -> None:
        self._bucket = bucket
        self._version = version
        self._description = description
        self._condition = condition
        path = quote(f"{bucket.name}/{version.key}")
        self._source = {
            "x-amz-copy-source": f"{path}?versionId={version.version_id}",
            "x-amz-copy-source-if-match": description.headers["etag"],
        }

    async def run(self, headers: Strings) -> HttpAnswer:
        """Copy in the original's parts if possible, which keeps its ETag and checksum."""
        version = self._version
        has_all_metadata = "x-amz-missing-meta" not in self._description.headers
        if has_all_metadata and (parts := await self._original_parts()):
            try:
                return await self._in_parts(parts, headers)
            except RemoteS3Error as error:
                if error.code != "EntityTooSmall":  # Swift's segments may have any size
                    raise
        if version.size_bytes <= COPY_SIZE_BYTES_MAX:
            all_headers = {**headers, **self._source, **self._condition}
            answer = await self._bucket.request("PUT", version.key, headers=all_headers)
            root_of(answer, "CopyObjectResult")
            return answer
        if not has_all_metadata:
            raise NotRestoredError("It is larger than 5 GiB, and has metadata that S3 cannot send.")
        return await self._in_parts(_ranges(version.size_bytes, COPY_SIZE_BYTES_MAX), headers)

    async def _original_parts(self) -> list[tuple[int, int]]:
        """Return the byte ranges of the version's parts; none if it cannot be copied in them."""
        version = self._version
        parts: list[tuple[int, int]] = []
        start, count = 0, int("-" in version.etag)
        while len(parts) < count:
            query = {**_id(version), "partNumber": str(len(parts) + 1)}
            headers = (await self._bucket.request("HEAD", version.key, query)).headers
            count = int(headers.get("x-amz-mp-parts-count", 0))
            span = _CONTENT_RANGE.match(headers.get("content-range", ""))
            stop = int(span[1]) + 1 if span else 0
            if not count or not 0 < stop - start <= COPY_SIZE_BYTES_MAX:
                return []
            parts.append((start, stop))
            start = stop
        return parts if start == version.size_bytes else []

    async def _in_parts(self, parts: Sequence[tuple[int, int]], headers: Strings) -> HttpAnswer:
        bucket, key, description = self._bucket, self._version.key, self._description
        headers = {**description.select(*_METADATA), **headers, **self._condition}
        if description.tags:
            headers["x-amz-tagging"] = description.tags
        for name in description.checksum:
            headers["x-amz-checksum-algorithm"] = name.removeprefix(_CHECKSUM).upper()
            if "-" in self._version.etag:  # not every algorithm has both types
                headers |= description.select(_CHECKSUM_TYPE)
        created = await bucket.request("POST", key, {"uploads": ""}, headers)
        upload_id = root_of(created, "InitiateMultipartUploadResult").value("UploadId")
        upload = {"uploadId": upload_id or ""}
        try:
            copied = [
                ("Part", await self._copy_part(upload, number, *part))
                for number, part in enumerate(parts, 1)
            ]
            body = document("CompleteMultipartUpload", copied)
            answer = await bucket.request("POST", key, upload, self._condition, body)
            root_of(answer, "CompleteMultipartUploadResult")
        except BaseException:
            deadline = trio.current_time() + ABORT_DEADLINE_S
            with trio.CancelScope(deadline=deadline, shield=True), suppress(RemoteS3Error):
                await bucket.request("DELETE", key, upload)
            raise
        return answer

    async def _copy_part(self, upload: Strings, number: int, start: int, stop: int) -> Content:
        headers = {**self._source, "x-amz-copy-source-range": f"bytes={start}-{stop - 1}"}
        query = {**upload, "partNumber": str(number)}
        answer = await self._bucket.request("PUT", self._version.key, query, headers)
        fields = [one for one in root_of(answer, "CopyPartResult") if one.name != "LastModified"]
        return [("PartNumber", number), *((one.name, one.text) for one in fields)]


async def _describe(bucket: Bucket, version: ListedObject) -> _Description:
    key, query = version.key, _id(version)
    # The ACL comes first, because the answer to a HEAD cannot say what is wrong.
    acl = root_of(await bucket.request("GET", key, {**query, "acl": ""}), "AccessControlPolicy")
    try:
        head = await bucket.request("HEAD", key, query, {"x-amz-checksum-mode": "ENABLED"})
    except RemoteS3Error as error:
        if error.status == 400:
            raise NotRestoredError("It is encrypted with a customer's key (SSE-C).") from error
        raise
    tags = []
    if "x-amz-tagging-count" in head.headers:
        tagging = root_of(await bucket.request("GET", key, {**query, "tagging": ""}), "Tagging")
        tag_set = tagging.find("TagSet") or ()
        tags = [(tag.value("Key") or "", tag.value("Value") or "") for tag in tag_set]
    grantees: defaultdict[str, list[str]] = defaultdict(list)
    for grant in acl.find("AccessControlList") or ():
        header = f"x-amz-grant-{grant.value('Permission')}".lower().replace("_", "-")
        for grantee in grant.all("Grantee"):
            uri = grantee.value("URI")
            grantees[header].append(f'uri="{uri}"' if uri else f'id="{grantee.value("ID")}"')
    owners = [f'id="{owner.value("ID")}"' for owner in acl.all("Owner")]
    is_private = grantees == {"x-amz-grant-full-control": owners}
    grants = {} if is_private else {name: ",".join(sorted(ids)) for name, ids in grantees.items()}
    return _Description(head.headers, urlencode(sorted(tags), quote_via=quote), grants)


def _id(version: ListedObject) -> Strings:
    return {"versionId": version.version_id}


def _unless_changed(current: ListedObject) -> Strings:
    return {"if-none-match": "*"} if current.is_delete_marker else {"if-match": f'"{current.etag}"'}


def _check_versioned(bucket: Bucket, answer: HttpAnswer) -> None:
    if answer.headers.get("x-amz-version-id", "null") == "null":
        raise NotVersionedError(f"The versioning of {bucket.name} was suspended meanwhile.")


def _ranges(size_bytes: int, step_bytes: int) -> list[tuple[int, int]]:
    return [(at, min(at + step_bytes, size_bytes)) for at in range(0, size_bytes, step_bytes)]
