"""Downloads, and the uploader's side of the cloud (`static/upload.js`).

Small files come many in a request, large ones in parts. Each has the CRC-32 that the browser
computed from the file, and nothing is stored that differs from it.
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
"""When the file was changed, as rclone and swift note it, too."""
_MEDIUM: Final = re.compile(
    r"image/(png|jpeg|gif|webp|avif|svg\+xml)|video/(mp4|webm)|audio/(mpeg|ogg|wav|flac|mp4)"
)
_RANGE: Final = re.compile(r"bytes=([0-9]{1,18})-([0-9]{0,18})")
_SANDBOX: Final = {**HEADERS, "content-security-policy": "sandbox; default-src 'none'"}
T = TypeVar("T")


class Announced(BaseModel):
    """A file as the browser describes it."""

    name: str = Field(min_length=1)
    size: NonNegativeInt
    type: str = ""
    mtime: str = ""
    checksums: list[str] = []
    upload: str = ""


def medium_of(content_type: str) -> str:
    """Return "image", "video" or "audio" for what a page can show as such; else nothing."""
    return content_type.partition("/")[0] if _MEDIUM.fullmatch(content_type) else ""


async def download(visit: PageContext) -> Response:
    """Download an object. Browsers keep it as a file or show it as a medium, and never run it."""
    bucket, name = visit.path["bucket"], visit.query.get("name", "")
    version = visit.query.get("version", "")
    about = await visit.objects.about(bucket, name, version=version)
    whole, etag = range(int(about["content-length"])), '"' + about["etag"].strip('"') + '"'
    asked = _RANGE.fullmatch(visit.request.headers.get("range", ""))
    span = whole
    if asked and visit.request.headers.get("if-range", etag) == etag:
        span = whole[int(asked[1]) : int(asked[2]) + 1 if asked[2] else None] or whole
    file = quote(name.rpartition("/")[2] or "object", safe="")
    headers = {
        **_SANDBOX,
        "accept-ranges": "bytes",
        "content-disposition": f"attachment; filename*=UTF-8''{file}",
        "content-length": str(len(span)),
        "etag": etag,
    }
    kind = about.get("content-type", "")
    response = Stream(
        visit.objects.read(bucket, name, etag, span, version),
        headers=headers,
        media_type=kind if medium_of(kind) else "application/octet-stream",
    )
    if span is not whole:
        response.status_code = 206
        response.headers["content-range"] = f"bytes {span[0]}-{span[-1]}/{len(whole)}"
    return response


async def _side_by_side(things: Iterable[T], work: Callable[[T], Awaitable[None]]) -> None:
    left = iter(things)

    async def worker() -> None:
        for one in left:
            await work(one)

    async with trio.open_nursery() as nursery:
        for _ in range(AT_ONCE):
            nursery.start_soon(worker)


async def store_batch(visit: PageContext) -> Response:
    """Store small files: a line of JSON describes them, their bytes follow. Returns the refused."""
    line, _, data = (await read_body(visit.request, BATCH_BYTES_MAX)).partition(b"\n")
    files = read_json(list[Announced], line)
    refused: list[tuple[str, str]] = []

    async def store(place: tuple[Announced, int]) -> None:
        file, end = place
        content = data[end - file.size : end]
        if [checksum_of(content)] != file.checksums or len(content) != file.size:
            refused.append((file.name, "It was damaged on the way."))
            return
        headers = {"etag": md5(content, usedforsecurity=False).hexdigest(), MTIME: file.mtime}
        try:
            await visit.objects.write(
                visit.path["bucket"], file.name, content, file.type, **headers
            )
        except HttpError as error:
            refused.append((file.name, str(error)))

    await _side_by_side(zip(files, accumulate(one.size for one in files), strict=True), store)
    return JSONResponse(refused)


async def find_stored(visit: PageContext) -> Response:
    """Return the names of those files that are stored already, with their size and time."""
    stored: list[str] = []

    async def look(file: Announced) -> None:
        try:
            about = await visit.objects.about(visit.path["bucket"], file.name)
        except HttpError:  # it is sent then, and a refusal of that is told
            return
        if (about["content-length"], about.get(MTIME)) == (str(file.size), file.mtime):
            stored.append(file.name)

    files = read_json(list[Announced], await read_body(visit.request, FORM_BYTES_MAX))
    await _side_by_side(files, look)
    return JSONResponse(stored)


async def begin_parts(visit: PageContext) -> Response:
    """Begin or resume an upload in parts; return its id and the checksums of what has arrived."""
    file, bucket = (
        read_json(Announced, await read_body(visit.request, FORM_BYTES_MAX)),
        visit.bucket,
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


async def store_part(visit: PageContext) -> Response:
    """Pass on a part while it arrives; the store compares it with its checksum."""
    request = visit.request
    name, upload, number, checksum = told = [
        visit.query.get(one, "") for one in ("name", "upload", "number", "checksum")
    ]
    if not all(told):
        raise HttpError(400, "A part needs a name, an upload, a number and a checksum.")
    size = whole_number(visit.query.get("size", ""), 1, 2**33)
    await visit.bucket.ask(
        "PUT",
        name,
        exactly(request, size),
        {CHECKSUM: checksum},
        size,
        uploadId=upload,
        partNumber=number,
    )
    return JSONResponse(None)


async def complete_parts(visit: PageContext) -> Response:
    """Make the object of its parts."""
    file = read_json(Announced, await read_body(visit.request, FORM_BYTES_MAX))
    await visit.bucket.complete(file.name, file.upload, file.checksums)
    return JSONResponse(None)


async def store_whole(visit: PageContext) -> Response:
    """Store a large file in one piece, in a bucket that S3 does not know."""
    name, kind, mtime = (visit.query.get(one, "") for one in ("name", "type", "mtime"))
    pieces = exactly(visit.request, whole_number(visit.query.get("size", ""), 1, 2**50))
    await visit.objects.write(visit.path["bucket"], name, pieces, kind, **{MTIME: mtime})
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
