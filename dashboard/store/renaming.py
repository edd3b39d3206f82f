"""Renames an object by copying and deleting it, because neither API can rename.

Each API's copy drops the attributes that only the other API knows. So the copy is completed, and
compared with the original, before the original is deleted.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final
from urllib.parse import quote

from atoll.web import HttpError
from dashboard.rollback import undoing
from dashboard.store.s3 import Bucket, read_xml
from dashboard.store.swift import Account

_ITSELF: Final = {"symlink": "get", "multipart-manifest": "get"}
"""Addresses a link or a manifest, not the data that it refers to."""
_REFERENCES: Final = frozenset(("x-symlink-target", "x-static-large-object", "x-object-manifest"))
_SWIFT_ONLY: Final = _REFERENCES | {"x-delete-at", "x-robots-tag"}
_SWIFT: Final = (
    *("cache-control", "content-disposition", "content-encoding", "content-language"),
    *("content-type", "expires", "x-object-meta-", "x-symlink-", *_SWIFT_ONLY),
)
_TARGETS: Final = ("x-symlink-target", "x-object-manifest")
"""Prefixes of the headers that tell links and dynamic manifests apart, which their ETags do not."""
_S3: Final = (
    "x-amz-server-side-encryption",
    "x-amz-storage-class",
    "x-amz-website-redirect-location",
)
"""Prefixes of the headers that a copy gets only if its request repeats them."""


@dataclass(frozen=True, slots=True)
class _Attributes:
    """What an object has besides its data.

    Attributes:
        swift: its headers in Swift.
        s3: its headers in S3; empty if S3 cannot address the object itself.
        documents: its S3 subresources by name.
    """

    swift: Mapping[str, str]
    s3: Mapping[str, str]
    documents: Mapping[str, bytes]

    def lasting(self) -> dict[str, object]:
        """Return the attributes that a renamed object must still have."""
        return {**_among(self.swift, _SWIFT), **_among(self.s3, _S3), **self.documents}


@dataclass(frozen=True, slots=True)
class _Copy:
    """A copy, as the response that created it describes it. `version` is empty if it has none."""

    etag: str
    version: str


def _among(headers: Mapping[str, str], prefixes: tuple[str, ...]) -> dict[str, str]:
    return {name: value for name, value in headers.items() if name.startswith(prefixes)}


async def _head(account: Account, bucket: Bucket, name: str) -> Mapping[str, str]:
    swift = (await account.request("HEAD", bucket.name, name, query=_ITSELF)).headers
    if "x-static-large-object" in swift:  # conditions compare the whole object's ETag
        swift = (await account.request("HEAD", bucket.name, name)).headers
    return swift


async def _read(account: Account, bucket: Bucket, name: str) -> _Attributes:
    swift = await _head(account, bucket, name)
    if "x-symlink-target" in swift or not await bucket.is_known():  # S3 always follows links
        return _Attributes(swift, {}, {})
    documents = {
        kind: (await bucket.request("GET", name, **{kind: ""})).body for kind in ("tagging", "acl")
    }
    return _Attributes(swift, (await bucket.request("HEAD", name)).headers, documents)


async def rename_object(account: Account, bucket: Bucket, name: str, new_name: str) -> None:
    """Rename an object within its bucket. On cancel: both names may exist.

    Raises:
        HttpError: the new name is taken, or the object would lose an attribute, is locked, or
            changes meanwhile.
    """
    if not new_name.strip() or new_name.endswith("/") or new_name == name:
        raise HttpError(400, "Enter a new name that does not end with a slash.")
    original = await _read(account, bucket, name)
    if original.s3.get("x-amz-object-lock-legal-hold") == "ON" or (
        "x-amz-object-lock-mode" in original.s3
    ):
        raise HttpError(409, "The object has a retention period or a legal hold.")
    copy = await _copy(account, bucket, name, new_name, original)
    await _complete(account, bucket, new_name, original, copy)
    # Never rolled back: a deletion that reports an error may have succeeded.
    try:
        # If-Match sees only the ETag, which all links share and which ignores metadata.
        if (await _read(account, bucket, name)).lasting() != original.lasting():
            raise HttpError(412, "The object has changed.")
        unchanged = {"if-match": original.swift["etag"]}
        await account.request("DELETE", bucket.name, name, headers=unchanged)
    except HttpError as error:
        reason = "It has changed meanwhile." if error.status == 412 else str(error)
        text = f"The object was copied to {new_name}, but the original was not deleted. {reason}"
        raise HttpError(409, text) from error


async def _complete(
    account: Account, bucket: Bucket, name: str, original: _Attributes, copy: _Copy
) -> None:
    """Give a copy the original's tags and ACL, and delete it again if it still lacks anything.

    Raises:
        HttpError: the copy lacks an attribute, or another object has replaced it.
    """

    async def require_copy() -> None:
        found = await _head(account, bucket, name)
        has_same_etag = found["etag"].strip('"') == copy.etag.strip('"')
        if not has_same_etag or _among(found, _TARGETS) != _among(original.swift, _TARGETS):
            text = f"The object was not renamed: it or {name} has just changed. A copy may remain."
            raise HttpError(409, text)

    async def delete_copy() -> None:
        await require_copy()
        query, own = {"version-id": copy.version}, {"if-match": copy.etag}
        await account.request("DELETE", bucket.name, name, query=query, headers=own)

    documents = (await _read(account, bucket, name)).documents
    await require_copy()
    async with undoing(delete_copy):
        for kind, document in original.documents.items():
            if document != documents.get(kind):
                await require_copy()  # these writes take no condition
                await bucket.request("PUT", name, document, **{kind: ""})
        kept = (await _read(account, bucket, name)).lasting()
        await require_copy()
        if lost := [key for key, value in original.lasting().items() if kept.get(key) != value]:
            raise HttpError(409, f"The object was not renamed: it would lose its {lost[0]}.")


async def _copy(
    account: Account, bucket: Bucket, name: str, new_name: str, original: _Attributes
) -> _Copy:
    """Copy an object to a name that must be free."""
    try:
        if original.s3 and _SWIFT_ONLY.isdisjoint(original.swift):
            headers = {
                **_among(original.s3, _S3),
                "if-none-match": "*",
                "x-amz-copy-source": quote(f"{bucket.name}/{name}"),
                "x-amz-copy-source-if-match": original.s3["etag"],
            }
            answer = await bucket.request("PUT", new_name, b"", headers)
            etag = read_xml(answer, "CopyObjectResult").value("ETag") or ""
            return _Copy(etag, answer.headers.get("x-amz-version-id", ""))
        headers = {"destination": quote(f"{bucket.name}/{new_name}"), "if-none-match": "*"}
        answer = await account.request("COPY", bucket.name, name, query=_ITSELF, headers=headers)
        return _Copy(answer.headers["etag"], answer.headers.get("x-object-version-id", ""))
    except HttpError as error:
        if error.status != 412:
            raise
        text = f"{new_name} exists already, or the object has just changed. Nothing was renamed."
        raise HttpError(409, text) from error
