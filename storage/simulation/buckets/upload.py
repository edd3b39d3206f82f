"""One multipart upload of a client, with the checks of its answers."""

from __future__ import annotations

from collections.abc import Mapping

from atoll.aws.xml import document
from storage.simulation.buckets.client import BucketClient
from storage.simulation.buckets.history import History
from storage.simulation.buckets.model import OBJECT, PART, Content, Need, md5
from storage.simulation.buckets.session import DONE, GaveUpError, Request, Result
from storage.simulation.faults import CLOCK_OFF

NO_UPLOAD, INVALID_PART = "NoSuchUpload", "InvalidPart"


class Upload:
    """An upload that is completed or aborted, never both. Methods raise as `Session.send` does.

    Args:
        may_vanish: whether a lifecycle rule may abort it.

    Attributes:
        version: the id of the version that it has become, in a bucket with versioning.
    """

    def __init__(self, client: BucketClient, key: str, *, may_vanish: bool = False) -> None:
        self._client = client
        self._key = key
        self._id = self.version = ""
        self._created = client.now()
        self._completing_since = 0
        self._parts: dict[int, tuple[bytes, History[int]]] = {}
        self._may_be_aborted = may_vanish
        self._repeated_parts: set[int] = set()
        self._may_have_other_parts = False
        self._end = ""

    async def create(self, headers: Mapping[str, str]) -> None:
        """Begin the upload, and send one or two parts."""
        request = Request("CreateMultipartUpload", "POST", self._key, "uploads", headers)
        self._id = (await self._client.send(request)).values("UploadId")[0]
        for number in range(self._client.choose(1, 2)):
            await self.put_part(1 + number)

    async def put_part(self, number: int, *, is_used: bool = True) -> None:
        """Store or replace a part; the completion names it only if `is_used`."""
        data = self._client.new_data()
        request = Request("UploadPart", "PUT", self._key, self._query(number), body=data)
        space = await self._send_part(request, number, data)
        if is_used:
            self._parts[number] = data, space

    async def copy_part(self, number: int, source: str, data: bytes) -> None:
        """Copy a range of an object that certainly has these bytes."""
        start = self._client.run.random.randrange(len(data) // 2)
        headers = {
            "x-amz-copy-source": f"/{self._client.bucket.name}/{source}",
            "x-amz-copy-source-range": f"bytes={start}-{len(data) - 2}",
        }
        request = Request("UploadPartCopy", "PUT", self._key, self._query(number), headers)
        self._parts[number] = data[start:-1], await self._send_part(request, number, data[start:-1])

    async def complete(self, *, may_vanish: bool = False) -> Content:
        """Complete the upload, and return the object."""
        client, parts = self._client, sorted(self._parts.items())
        etags = {number: md5(data) for number, (data, _) in parts}
        etag = f"{md5(bytes.fromhex(''.join(etags.values())))}-{len(etags)}"
        needs = (
            Need(OBJECT, self._key, etag),
            *(Need(PART, self._id, part) for part in etags.values()),
        )
        content = Content(b"".join(data for _, (data, _) in parts), needs)
        elements = [
            ("Part", [("PartNumber", str(number)), ("ETag", part)])
            for number, part in etags.items()
        ]
        body = document("CompleteMultipartUpload", elements)
        self._completing_since = self._completing_since or client.now()
        result = await client.send(
            Request("CompleteMultipartUpload", "POST", self._key, self._query(), body=body),
            [(client.bucket.objects[self._key, ""], content), *self._freed_space()],
            (NO_UPLOAD, INVALID_PART),
            may_vanish=may_vanish,
            since=self._completing_since,
        )
        if result.code == INVALID_PART:
            self._check(result, self._may_be_aborted or self._may_have_other_parts)
        # A repeated completion fails if the object or the note of its completion has expired.
        # The note of a rival expires at once if no majority contradicts its node's slow clock.
        # The model assumes such a clock whenever the run has had a wrong one.
        is_late = self._end == "completed" and client.run.cluster.faults.counts[CLOCK_OFF] > 0
        self._check(result, self._may_be_aborted or result.was_repeated or is_late)
        self._record_end("completed")
        self.version = result.answer.headers.get("x-amz-version-id", "")
        if self.version:
            write = client.bucket.objects[self._key, self.version].start(content, result.started)
            write.acknowledged = client.now()
        return content

    async def abort(self) -> None:
        """Abort the upload."""
        could_be_aborted, self._may_be_aborted = self._may_be_aborted, True
        request = Request("AbortMultipartUpload", "DELETE", self._key, self._query())
        result = await self._client.send(request, self._freed_space(), [NO_UPLOAD])
        self._check(result, could_be_aborted or result.was_repeated or self._completing_since > 0)
        self._record_end("aborted")

    async def _send_part(self, request: Request, number: int, data: bytes) -> History[int]:
        space = History[int]()
        self._client.bucket.parts.append(space)
        self._may_have_other_parts |= number in self._repeated_parts  # which may arrive later
        result = await self._client.send(request, [(space, len(data))], [NO_UPLOAD])
        self._check(result, self._may_be_aborted or self._completing_since > 0)
        if result.was_repeated:
            self._repeated_parts.add(number)
        return space

    def _freed_space(self) -> list[tuple[History[int], None]]:
        return [(space, None) for _, space in self._parts.values()]

    def _query(self, number: int = 0) -> str:
        return f"uploadId={self._id}" + (f"&partNumber={number}" if number else "")

    def _check(self, result: Result, may_fail: bool) -> None:
        if result.code != DONE:
            may_fail |= None in self._client.bucket.existence.possible(self._created)
            self._client.expect(may_fail, f"the open upload of {self._key} got {result.code}")
            raise GaveUpError(result.code)

    def _record_end(self, end: str) -> None:
        self._client.expect(
            self._end in ("", end), f"the upload of {self._key} was completed and aborted"
        )
        self._end = end
