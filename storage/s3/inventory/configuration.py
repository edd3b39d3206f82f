"""The document InventoryConfiguration, and the stored document with all of a bucket's inventories.

Amazon S3 API Reference, "PutBucketInventoryConfiguration"; S3 User Guide, "Amazon S3 Inventory".
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import NamedTuple

from atoll.aws.xml import Element, content_of, document
from storage.s3.documents import allow_only, boolean, only, parse_document, texts
from storage.s3.errors import S3Error

INVENTORY = "inventory"
ROOT = "InventoryConfiguration"
LIST_ROOT = "ListInventoryConfigurationsResult"
CONFIGURATIONS_MAX = 1000
FIELDS = (
    "Size",
    "LastModifiedDate",
    "ETag",
    "StorageClass",
    "IsMultipartUploaded",
    "ReplicationStatus",
    "EncryptionStatus",
    "ObjectLockRetainUntilDate",
    "ObjectLockMode",
    "ObjectLockLegalHoldStatus",
)
"""The supported optional fields, in the order that they have in files."""

CSV, PARQUET = "CSV", "Parquet"

_ID = re.compile(r"[A-Za-z0-9._-]{1,64}")
_ARN_PREFIX = "arn:aws:s3:::"
_FREQUENCIES = ("Daily", "Weekly")
_PARTS = (
    "Id",
    "IsEnabled",
    "IncludedObjectVersions",
    "Filter",
    "Destination",
    "Schedule",
    "OptionalFields",
)


class Inventory(NamedTuple):
    """One inventory of a bucket.

    Attributes:
        id: the inventory's id.
        is_enabled: whether it is written.
        all_versions: whether it lists all versions, instead of only the current ones.
        prefix: only objects whose names begin with it are listed.
        target: name of the bucket that receives it.
        target_prefix: prefix for the names of its files; empty, or without a slash at the end.
        format: the format of its files: `CSV` or `PARQUET`.
        is_weekly: whether it is written on Sundays instead of daily.
        fields: the fields of `FIELDS` that it contains.
    """

    id: str
    is_enabled: bool
    all_versions: bool
    prefix: str
    target: str
    target_prefix: str
    format: str
    is_weekly: bool
    fields: tuple[str, ...]


def parse_all(data: bytes) -> Mapping[str, tuple[Inventory, Element]]:
    """Return id → inventory, each together with the XML element that defines it."""
    listed = parse_document(data, LIST_ROOT).all(ROOT)
    return {found.id: (found, one) for one in listed for found in (read_inventory(one),)}


def format_all(elements: Mapping[str, Element]) -> bytes:
    """Return the stored document with all inventories of a bucket.

    It is also the answer to a list request.
    """
    listed = [(ROOT, content_of(elements[name])) for name in sorted(elements)]
    return document(LIST_ROOT, [*listed, ("IsTruncated", False)])


def read_inventory(root: Element) -> Inventory:
    """Return the inventory that a document defines.

    Raises:
        S3Error: MalformedXML or InvalidArgument; NotImplemented for ORC, for encryption, and for
            unsupported fields.
    """
    allow_only(root, *_PARTS)
    name, versions = only(root, "Id") or "", only(root, "IncludedObjectVersions")
    schedule, destination = root.find("Schedule"), root.find("Destination")
    if schedule is None or destination is None or versions not in ("All", "Current"):
        raise S3Error("MalformedXML")
    if not _ID.fullmatch(name):
        raise S3Error("InvalidArgument", "The id is not valid", ArgumentName="Id")
    frequency = only(schedule, "Frequency")
    if frequency not in _FREQUENCIES or root.find("IsEnabled") is None:
        raise S3Error("MalformedXML")
    filtered, optional = root.find("Filter"), root.find("OptionalFields")
    fields = () if optional is None else texts(optional, "Field")
    if any(field not in FIELDS for field in fields):
        raise S3Error("NotImplemented", f"Fields are {', '.join(FIELDS)}.")
    return Inventory(
        name,
        boolean(only(root, "IsEnabled")),
        versions == "All",
        "" if filtered is None else only(filtered, "Prefix") or "",
        *_destination(destination),
        frequency == "Weekly",
        tuple(field for field in FIELDS if field in fields),
    )


def _destination(destination: Element) -> tuple[str, str, str]:
    """Return the target bucket, the prefix and the format of the files."""
    bucket = destination.find("S3BucketDestination")
    if bucket is None:
        raise S3Error("MalformedXML")
    allow_only(bucket, "AccountId", "Bucket", "Format", "Prefix", "Encryption")
    arn = only(bucket, "Bucket") or ""
    if not arn.startswith(_ARN_PREFIX) or arn == _ARN_PREFIX:
        raise S3Error("InvalidArgument", "The destination is no bucket's ARN")
    form, prefix = only(bucket, "Format"), (only(bucket, "Prefix") or "").rstrip("/")
    if form not in (CSV, PARQUET, "ORC"):
        raise S3Error("MalformedXML")
    if form == "ORC" or bucket.find("Encryption") is not None:
        raise S3Error("NotImplemented", "Inventories are CSV or Parquet, and not encrypted.")
    return arn.removeprefix(_ARN_PREFIX), prefix, form
