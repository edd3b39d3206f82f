"""The base of the workloads. Each has its own bucket."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress

import trio

from storage.simulation.activity import RunContext
from storage.simulation.buckets.client import BucketClient
from storage.simulation.buckets.model import Bucket, Content
from storage.simulation.buckets.session import NO_BUCKET, GaveUpError, Request
from storage.simulation.buckets.upload import NO_UPLOAD, Upload
from storage.simulation.faults import Commit

Step = Callable[[], Awaitable[object]]


class Workload(ABC):
    """Rounds of requests that depend on each other. A failed request ends its round.

    Attributes:
        clients: how many rounds run at once.
        rounds: how many each client makes in a day of a short run.
        plain_share: the share of its objects that have no parts.
    """

    account = "AUTH_buckets"
    clients = 1
    rounds = 2
    plain_share = 0.4

    def __init__(self, run: RunContext) -> None:
        self.bucket = Bucket(self.account, type(self).__name__.lower())
        self.client = BucketClient(run, self.bucket)

    async def prepare(self) -> None:
        """Set the bucket up, without faults."""
        await self.client.create_bucket()

    @abstractmethod
    async def run_round(self) -> None:
        """Make one round of requests; raises GaveUpError or ViolationError."""

    def check_commit(self, commit: Commit) -> None:  # noqa: B027
        """Follow a device's commit."""

    async def finish(self) -> None:
        """Abort the uploads that failed rounds have left open."""
        for key, upload_id in await self.open_uploads():
            if self.is_abandoned(key):
                continue
            request = Request("AbortMultipartUpload", "DELETE", key, f"uploadId={upload_id}")
            await self.client.send(request, refusals=(NO_UPLOAD, NO_BUCKET))

    def is_abandoned(self, key: str) -> bool:
        """Return whether the keepers have to abort a key's uploads."""
        return False

    async def pending(self) -> list[str]:
        """Return what the keepers still have to do for this workload in particular."""
        return []

    async def open_uploads(self) -> list[tuple[str, str]]:
        """Return the key and id of each open upload."""
        request = Request("ListMultipartUploads", "GET", query="uploads")
        result = await self.client.send(request, refusals=[NO_BUCKET])
        return list(zip(result.values("Key"), result.values("UploadId"), strict=True))

    async def write(
        self, key: str, headers: Mapping[str, str], *, may_vanish: bool = False
    ) -> Content:
        """Store a plain or a multipart object."""
        if self.client.chance(self.plain_share):
            return await self.client.put(key, headers, may_vanish=may_vanish)
        upload = Upload(self.client, key)
        await upload.create(headers)
        return await upload.complete(may_vanish=may_vanish)

    async def race(self, *steps: Step) -> None:
        """Start steps at almost the same time; each may give up."""
        spread_s = self.client.choose(0.0, 0.02, 0.2)

        async def run(step: Step) -> None:
            await self.client.pause(spread_s)
            with suppress(GaveUpError):
                await step()

        async with trio.open_nursery() as nursery:
            for step in steps:
                nursery.start_soon(run, step)
