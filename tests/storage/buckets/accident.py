"""A protected bucket, a mistake that changes it in every way, and the command that undoes it."""

import io
from contextlib import asynccontextmanager, redirect_stderr, redirect_stdout
from datetime import UTC, datetime
from typing import NamedTuple

import trio

from atoll.aws.s3_client import read_page
from atoll.aws.xml import document
from storage.buckets.bucket import Bucket, root_of
from storage.buckets.connection import Connection
from storage.buckets.keep_deleted import keep_deleted
from storage.buckets.restore_command import restore_bucket
from tests.distinct import distinct_bytes
from tests.storage.buckets.test_restore import now_ms, version_ids
from tests.storage.s3.replication.replication_steps import SETTINGS, serve
from tests.storage.s3.s3_harness import s3_api
from tests.storage.s3.test_s3_client import endpoint

PLACE = "AUTH_test", "photos"
CHANGES = 5
"""How many versions and delete markers undo the mistake."""
_STEP = 4 * 2**20  # the client limits the size of an answer
_COMPARED = ("etag", "content-", "cache-control", "x-amz-meta-", "x-amz-storage-class")


class Result(NamedTuple):
    """What the command returned, and what it printed."""

    is_complete: bool
    output: str


class Accident:
    """The bucket `photos`; also the command's transport, with pages of four versions.

    Attributes:
        before_write: awaited before each request of the command that changes an object.
        expected: the contents at `time`, before the mistake.
        versions: all that existed after the mistake.
    """

    def __init__(self, connection):
        self.connection, self.bucket = connection, connection.bucket("photos")
        self.before_write = trio.lowlevel.checkpoint

    async def send(self, method, bucket, key, query, headers, body):
        if key and method not in ("GET", "HEAD"):
            await self.before_write()
        query = {**query, "max-keys": "4"} if "versions" in query else query
        return await self.connection.send(method, bucket, key, query, headers, body)

    async def put(self, key, size_bytes, label, seed=None):
        body = distinct_bytes(size_bytes, (key, seed or label))
        await self.bucket.request("PUT", key, headers=_attributes(key, label), body=body)

    async def put_parts(self, key, part_size_bytes, label):
        request = self.bucket.request
        created = await request("POST", key, {"uploads": ""}, _attributes(key, label))
        upload = {"uploadId": root_of(created, "InitiateMultipartUploadResult").value("UploadId")}
        parts = []
        for number in "12":
            body = distinct_bytes(part_size_bytes, (key, label, number))
            part = await request("PUT", key, {**upload, "partNumber": number}, body=body)
            parts.append(("Part", [("PartNumber", number), ("ETag", part.headers["etag"])]))
        await request("POST", key, upload, body=document("CompleteMultipartUpload", parts))

    async def fill(self, part_size_bytes=1500):
        await self.put("calm", 100, "old")
        await self.put("deleted", 3000, "old")
        await self.put("overwritten", 2000, "old")
        await self.put_parts("parts", part_size_bytes, "old")
        await self.put("relabelled", 200, "old")
        self.time = datetime.fromtimestamp(await now_ms(self.bucket) / 1000, UTC).isoformat()
        self.expected = await contents(self.bucket)

    async def happen(self):
        await self.bucket.request("DELETE", "deleted")
        await self.put("new", 300, "new")
        await self.put("overwritten", 2000, "new")
        await self.bucket.request("DELETE", "parts")
        await self.put("relabelled", 200, "new", seed="old")
        self.versions = await version_ids(self.bucket)
        await trio.sleep(0.01)

    async def restore(self):
        flags = {"best_effort": False, "dry_run": False, "yes": True}
        with redirect_stdout(io.StringIO()) as output, redirect_stderr(output):
            is_complete = await restore_bucket(Bucket(self, "photos"), self.time, "", [], **flags)
        return Result(is_complete, output.getvalue())

    async def undo(self):
        """Restore the bucket, and check the result."""
        result = await self.restore()
        assert result.is_complete, result.output
        await self.check()

    async def check(self):
        """Check that the objects are as they were, and that no version is lost or duplicated."""
        assert await contents(self.bucket) == self.expected
        versions = await version_ids(self.bucket)
        assert versions >= self.versions
        assert len(versions) == len(self.versions) + CHANGES

    def at_write(self, number, event):
        """Let something happen before the command's write with a number, from 0."""
        writes = iter(range(1000))

        async def before_write():
            if next(writes) == number:
                await event()

        self.before_write = before_write


def _attributes(key, label):
    return {
        "content-type": f"text/{label}",
        "x-amz-meta-label": f"{label} {key}",
        "x-amz-tagging": f"{label}={key}",
    }


async def contents(bucket):
    """Return the bytes, metadata and tags of all objects."""
    listing = await bucket.request("GET", query={"list-type": "2"})
    objects = {}
    for listed in read_page(root_of(listing, "ListBucketResult")).objects:
        answer, *rest = [
            await bucket.request(
                "GET", listed.key, headers={"range": f"bytes={at}-{at + _STEP - 1}"}
            )
            for at in range(0, listed.size_bytes, _STEP)
        ]
        tags = await bucket.request("GET", listed.key, {"tagging": ""})
        headers = {
            name: text for name, text in answer.headers.items() if name.startswith(_COMPARED)
        }
        objects[listed.key] = [one.body for one in (answer, *rest)], headers, tags.body
    return objects


@asynccontextmanager
async def connected(s3):
    """Yield the command's connection to a store in memory."""
    async with trio.open_nursery() as nursery:
        nursery.start_soon(serve, s3)
        await trio.sleep(0.01)
        connection = Connection(s3.memory.world, endpoint("s3.localhost"))
        try:
            yield connection
        finally:
            await connection.aclose()
        nursery.cancel_scope.cancel()


async def protected(connection, part_size_bytes=1500, more_keys=()):
    """Create the bucket with `--keep-deleted 7d`, and fill it."""
    accident = Accident(connection)
    await accident.bucket.request("PUT")
    await keep_deleted(accident.bucket, 7)
    for key in more_keys:
        await accident.put(key, 2000, "old")
    await accident.fill(part_size_bytes)
    return accident


@asynccontextmanager
async def before_accident(**store):
    """Yield a store in memory and its filled bucket."""
    async with s3_api(SETTINGS, **store) as s3, connected(s3) as connection:
        yield s3, await protected(connection)
