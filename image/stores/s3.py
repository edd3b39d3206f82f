"""Stores images as objects in a bucket of any S3 endpoint."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import aclosing, asynccontextmanager
from typing import Final

from atoll.aws import xml
from atoll.failures import NotFoundError, UnavailableError
from atoll.http.client import HttpAnswer
from atoll.jobs.job import Sink
from atoll.world import World
from image.stores.interface import Chunks, Splitter
from storage.s3.events.task import TaskFailedError
from storage.s3.replication.remote import RemoteBucket

TIMEOUT_S: Final = 60.0
PART_SIZE_BYTES: Final = 8 * 2**20
_PARTS_PER_STEP: Final = 250
"""The part size grows after this many parts, so that S3's 10,000 parts hold 1.5 TiB."""


class S3Store:
    """See `image.stores.interface.Store`."""

    def __init__(self, world: World, url: str) -> None:
        self._world = world
        self._url = url

    async def write(self, name: str, chunks: Chunks, _size_bytes: int | None) -> None:
        """Write an image's data. Each part is sent with its MD5."""
        splitter = Splitter(chunks)
        async with self._bucket() as bucket:
            begun = _checked(await bucket.ask("POST", name, {"uploads": ""}))
            upload_id = xml.parse(begun.body, "InitiateMultipartUploadResult").value("UploadId")
            upload = {"uploadId": upload_id or ""}
            etags: dict[str, str] = {}
            while not etags or await splitter.has_more():
                data = await splitter.read(PART_SIZE_BYTES * (1 + len(etags) // _PARTS_PER_STEP))
                number = str(len(etags) + 1)
                sent = await bucket.ask("PUT", name, {**upload, "partNumber": number}, body=data)
                etags[number] = xml.escape(_checked(sent).headers.get("etag", ""))
            parts = xml.rows("Part", {"PartNumber": list(etags), "ETag": list(etags.values())})
            body = xml.document("CompleteMultipartUpload", parts)
            done = _checked(await bucket.ask("POST", name, upload, body=body))
            xml.parse(done.body, "CompleteMultipartUploadResult")  # an error may come with 200

    async def read(self, name: str, start: int, stop: int, sink: Sink) -> None:
        """Pass a range to a sink."""

        async def take(piece: HttpAnswer) -> None:
            if piece.status != 206 and piece.headers.get("content-length") != str(stop - start):
                raise UnavailableError("The S3 endpoint ignores ranges.")
            await sink(piece.body)

        async with self._bucket() as bucket:
            headers = {"range": f"bytes={start}-{stop - 1}"}
            if (await bucket.ask("GET", name, headers=headers, on_piece=take)).status == 404:
                raise NotFoundError("object", name)

    async def delete(self, name: str) -> None:
        """Delete an object and its incomplete uploads."""
        async with self._bucket() as bucket:
            listed = await bucket.ask("GET", "", {"uploads": "", "prefix": name})
            if listed.status == 200:
                for upload in xml.parse(listed.body, "ListMultipartUploadsResult").all("Upload"):
                    await bucket.ask("DELETE", name, {"uploadId": upload.value("UploadId") or ""})
            await bucket.ask("DELETE", name)

    @asynccontextmanager
    async def _bucket(self) -> AsyncIterator[RemoteBucket]:
        try:
            async with aclosing(RemoteBucket(self._world, self._url, TIMEOUT_S)) as bucket:
                yield bucket
        except (TaskFailedError, xml.XmlError) as error:
            raise UnavailableError(f"The S3 endpoint failed: {error}.") from error


def _checked(answer: HttpAnswer) -> HttpAnswer:
    if answer.status != 200:
        raise UnavailableError(f"The S3 endpoint answered {answer.status}; is the bucket there?")
    return answer
