"""Downloads, and the endpoints that `static/upload.js` uploads to.

Small files arrive in batches, large ones in parts. Each carries a CRC-32 computed by the browser,
and data that does not match it is not stored.
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Iterable
from hashlib import md5
from itertools import accumulate
from typing import Final, TypeVar
from urllib.parse import quote

import trio
from pydantic import BaseModel, Field, NonNegativeInt
from starlette.responses import JSONResponse, Response

from atoll.web import HttpError
from atoll.web.app import read_body
from atoll.web.streaming import Stream
from dashboard.page_context import PageContext, optional, whole_number
from dashboard.pages.objects.folders import BUCKET
from dashboard.responses import HEADERS
from dashboard.routing import FORM_BYTES_MAX, TRANSFER, route
from dashboard.store.s3 import CHECKSUM, checksum_of
from dashboard.uploads import exactly, read_json

BATCH_BYTES_MAX: Final = 9 * 2**20
AT_ONCE: Final = 8
MTIME: Final = "x-object-meta-mtime"
"""The file's modification time, in the header that rclone and the swift client use."""
_MEDIUM: Final = re.compile(
    r"image/(png|jpeg|gif|webp|avif|svg\+xml)|video/(mp4|webm)|audio/(mpeg|ogg|wav|flac|mp4)"
)
_RANGE: Final = re.compile(r"bytes=([0-9]{1,18})-([0-9]{0,18})")
_SANDBOX: Final = {**HEADERS, "content-security-policy": "sandbox; default-src 'none'"}
T = TypeVar("T")


class FileInfo(BaseModel):
    """The upload script's description of a file."""

    name: str = Field(min_length=1)
    size: NonNegativeInt
    type: str = ""
    mtime: str = ""
    checksums: list[str] = []
    etags: list[str] = []
    upload: str = ""


def medium_of(content_type: str) -> str:
    """Return "image", "video" or "audio" if browsers can preview the type, else an empty string."""
    return content_type.partition("/")[0] if _MEDIUM.fullmatch(content_type) else ""


async def download(context: PageContext) -> Response:
    """Download an object. Browsers may save it or display it as media, but never execute it."""
    bucket, name = context.path["bucket"], context.query.get("name", "")
    version = context.query.get("version", "")
    about = await context.objects.about(bucket, name, version=version)
    whole, etag = range(int(about["content-length"])), '"' + about["etag"].strip('"') + '"'
    requested = _RANGE.fullmatch(context.request.headers.get("range", ""))
    span = whole
    if requested and context.request.headers.get("if-range", etag) == etag:
        span = whole[int(requested[1]) : int(requested[2]) + 1 if requested[2] else None] or whole
    file = quote(name.rpartition("/")[2] or "object", safe="")
    headers = {
        **_SANDBOX,
        "accept-ranges": "bytes",
        "content-disposition": f"attachment; filename*=UTF-8''{file}",
        "content-length": str(len(span)),
        "etag": etag,
    }
    content_type = about.get("content-type", "")
    response = Stream(
        context.objects.read(bucket, name, etag, span, version),
        headers=headers,
        media_type=content_type if medium_of(content_type) else "application/octet-stream",
    )
    if span is not whole:
        response.status_code = 206
        response.headers["content-range"] = f"bytes {span[0]}-{span[-1]}/{len(whole)}"
    return response


async def _run_concurrently(items: Iterable[T], action: Callable[[T], Awaitable[None]]) -> None:
    remaining = iter(items)

    async def worker() -> None:
        for item in remaining:
            await action(item)

    async with trio.open_nursery() as nursery:
        for _ in range(AT_ONCE):
            nursery.start_soon(worker)


async def store_batch(context: PageContext) -> Response:
    """Store small files, sent as a JSON line followed by their contents; return the failures."""
    line, _, data = (await read_body(context.request, BATCH_BYTES_MAX)).partition(b"\n")
    files = read_json(list[FileInfo], line)
    refused: list[tuple[str, str]] = []

    async def store(file_and_end: tuple[FileInfo, int]) -> None:
        file, end = file_and_end
        content = data[end - file.size : end]
        if [checksum_of(content)] != file.checksums or len(content) != file.size:
            refused.append((file.name, "It was corrupted in transit."))
            return
        headers = {"etag": md5(content, usedforsecurity=False).hexdigest(), MTIME: file.mtime}
        try:
            await context.objects.write(
                context.path["bucket"], file.name, content, file.type, **headers
            )
        except HttpError as error:
            refused.append((file.name, str(error)))

    await _run_concurrently(zip(files, accumulate(one.size for one in files), strict=True), store)
    return JSONResponse(refused)


async def find_stored(context: PageContext) -> Response:
    """Return the names of the files that are already stored with the same size and mtime."""
    stored: list[str] = []

    async def check(file: FileInfo) -> None:
        try:
            about = await context.objects.about(context.path["bucket"], file.name)
        except HttpError:  # the script then uploads the file, and shows any error from that
            return
        if (about["content-length"], about.get(MTIME)) == (str(file.size), file.mtime):
            stored.append(file.name)

    files = read_json(list[FileInfo], await read_body(context.request, FORM_BYTES_MAX))
    await _run_concurrently(files, check)
    return JSONResponse(stored)


async def begin_parts(context: PageContext) -> Response:
    """Start or resume a multipart upload; return its id and the stored parts' checksums."""
    file, bucket = (
        read_json(FileInfo, await read_body(context.request, FORM_BYTES_MAX)),
        context.bucket,
    )
    if not await bucket.is_known():
        return JSONResponse(None)
    parts = await optional(bucket.parts(file.name, file.upload)) if file.upload else None
    if parts is None:
        headers = {
            "content-type": file.type or "application/octet-stream",
            "x-amz-meta-mtime": file.mtime,
        }
        return JSONResponse({"upload": await bucket.begin(file.name, headers), "parts": {}})
    checksums = {number: one.get("ChecksumCRC32") for number, one in parts.items()}
    return JSONResponse({"upload": file.upload, "parts": checksums})


async def store_part(context: PageContext) -> Response:
    """Stream a part to the store, which verifies its checksum, and return its ETag."""
    request = context.request
    name, upload, number, checksum = values = [
        context.query.get(one, "") for one in ("name", "upload", "number", "checksum")
    ]
    if not all(values):
        raise HttpError(400, "A part needs a name, an upload, a number and a checksum.")
    size = whole_number(context.query.get("size", ""), 1, 2**33)
    answer = await context.bucket.request(
        "PUT",
        name,
        exactly(request, size),
        {CHECKSUM: checksum},
        size,
        uploadId=upload,
        partNumber=number,
    )
    return JSONResponse(answer.headers["etag"])


async def complete_parts(context: PageContext) -> Response:
    """Complete a multipart upload."""
    file = read_json(FileInfo, await read_body(context.request, FORM_BYTES_MAX))
    await context.bucket.complete(file.name, file.upload, file.checksums, file.etags)
    return JSONResponse(None)


async def store_whole(context: PageContext) -> Response:
    """Store a large file in one request, for a bucket that S3 cannot address."""
    name, kind, mtime = (context.query.get(one, "") for one in ("name", "type", "mtime"))
    pieces = exactly(context.request, whole_number(context.query.get("size", ""), 1, 2**50))
    await context.objects.write(context.path["bucket"], name, pieces, kind, **{MTIME: mtime})
    return JSONResponse(None)


ROUTES = (
    route("GET", f"{BUCKET}/download", download),
    route("POST", f"{BUCKET}/batch", store_batch, TRANSFER),
    route("POST", f"{BUCKET}/stored", find_stored),
    route("POST", f"{BUCKET}/begin", begin_parts),
    route("POST", f"{BUCKET}/part", store_part, TRANSFER),
    route("POST", f"{BUCKET}/complete", complete_parts, TRANSFER),
    route("POST", f"{BUCKET}/whole", store_whole, TRANSFER),
)
