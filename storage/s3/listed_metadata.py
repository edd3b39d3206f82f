"""Adds each object's tags and metadata to a listing, for MinIO's parameter `metadata=true`.

Clients select objects by these elements, often to delete those that lack a tag. So an object is
never listed with less than it has. MinIO omits what the caller may not read; this listing fails.
"""

from __future__ import annotations

import re
from typing import Final

from atoll.aws.xml import Content, Fragment, element
from storage.duties.worker_pool import work_off
from storage.model.link import is_link
from storage.model.listing import Entry
from storage.model.object import ObjectRecord
from storage.model.version_rows import VersionEntry
from storage.proxy.content.access import BrokenReferenceError
from storage.proxy.content.reading import content_of
from storage.s3.access.authorization import Resource
from storage.s3.attributes.minio_metadata import minio_metadata
from storage.s3.attributes.tags import TAGS
from storage.s3.errors import S3Error
from storage.s3.listed_references import LOOKUPS_MAX, E
from storage.s3.objects.references import S3Access
from storage.s3.request import Request
from storage.s3.services import Services

_XML_NAME: Final = re.compile(r"[A-Za-z0-9._-]+")
_NOT_XML_TEXT: Final = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\ufffe\uffff]")


def wants_metadata(request: Request) -> bool:
    """Return whether a listing asks for metadata. Raises S3Error for an invalid value."""
    value = request.parameters.get("metadata")
    if value is not None and value.lower() not in ("true", "false"):
        message = "The parameter metadata must be true or false."
        raise S3Error("InvalidArgument", message, ArgumentName="metadata", ArgumentValue=value)
    return value is not None and value.lower() == "true"


async def describe_page(
    services: Services, request: Request, page: list[E]
) -> tuple[list[E], list[str]]:
    """Return the entries to show, and each one's further elements. On cancel: nothing has changed.

    An object without a record is left out: it was deleted meanwhile, or is still being written.

    Raises:
        S3Error: AccessDenied, an object has tags or metadata that the caller may not read.
    """
    if not wants_metadata(request):
        return page, [""] * len(page)
    elements: dict[int, str] = {}
    refusals: list[S3Error] = []

    async def describe(index: int) -> None:
        if refusals:
            return
        try:
            text = await _describe(services, request, page[index])
        except S3Error as error:  # it would leave the nursery in a group
            refusals.append(error)
        else:
            if text is not None:
                elements[index] = text

    await work_off(range(len(page)), describe, LOOKUPS_MAX)
    if refusals:
        raise refusals[0]
    indexes = sorted(elements)
    return [page[index] for index in indexes], [elements[index] for index in indexes]


async def _describe(
    services: Services, request: Request, entry: Entry | VersionEntry
) -> str | None:
    version, is_current = None, True
    if isinstance(entry, VersionEntry):
        if entry.is_delete_marker:
            return ""
        version, is_current = entry.version, entry.is_latest
    if entry.row is None:
        return ""
    record = await services.engine.object(request.existing, entry.name, version)
    if record is None:
        return None
    resource = Resource(request.container, request.bucket, entry.name, version, record=record)
    action = "s3:GetObject" if is_current else "s3:GetObjectVersion"

    async def may_read(action: str, *, is_needed: bool) -> bool:
        try:
            await services.authorizer.authorize(request, action, resource)
        except S3Error as error:
            if error.code != "AccessDenied":
                raise
            if is_needed:
                message = f"A listing with metadata needs {action} on the objects that it lists."
                raise S3Error("AccessDenied", message, Key=entry.name) from None
            return False
        return True

    text = ""
    if await may_read(action, is_needed=bool(record.metadata)):
        text += _metadata(await _followed(services, request, record))
    tags = record.system.get(TAGS)
    if tags and await may_read(f"{action}Tagging", is_needed=True):
        text += element("UserTags", tags)
    return text


async def _followed(services: Services, request: Request, record: ObjectRecord) -> ObjectRecord:
    """Return the record whose metadata HeadObject shows, or else the broken link's own."""
    if not is_link(record):
        return record
    access = S3Access(services, request, record.name)
    try:
        return (await content_of(services.engine, request.existing, record, access)).record
    except (S3Error, BrokenReferenceError):
        return record


def _metadata(record: ObjectRecord) -> Fragment:
    """Return the metadata that XML can hold, and the number of the other entries."""
    fields = minio_metadata(record)
    content: list[tuple[str, Content]] = [
        (name, value)
        for name, value in fields.items()
        if _XML_NAME.fullmatch(name) and not _NOT_XML_TEXT.search(value)
    ]
    content.append(("x-amz-missing-meta", len(fields) - len(content) or None))
    return element("UserMetadata", content)
