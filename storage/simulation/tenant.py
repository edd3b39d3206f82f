"""An S3 client whose data must survive an operator's procedure, at whichever cluster it then is.

It writes one object at a time, so each key must show its last acknowledged write, or one whose
outcome is unknown. `storage.simulation.workload` covers concurrent writers.
"""

from __future__ import annotations

import math
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

import trio

from atoll.aws.xml import parse
from atoll.world import Random
from storage.model.errors import UnavailableError
from storage.proxy.engine import BytesBody
from storage.simulation.checker import ViolationError, payload_bytes
from storage.simulation.cluster import Cluster
from storage.simulation.doors.exchange import Answer
from storage.simulation.machine import S3
from storage.simulation.procedure import FAILURES, Procedure

SIZES = (40, 1500)
"""In bytes: inline, and in a pack."""
PAUSE_S_MAX = 0.3
BUSY_WRITES_MAX, BUSY_PAUSE_S_MAX = 8, 1.5
_VERSIONING = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"


class Slot(NamedTuple):
    """The current object of a key; with a payload, the version of the key that has it."""

    bucket: str
    key: str
    payload: str = ""


Contents = dict[Slot, str]
"""The payloads that a cluster has."""


@dataclass(slots=True)
class Write:
    """A write of some slots.

    Attributes:
        payload: None for a deletion.
        acknowledged_ms: when that happened; infinite if the write need not have taken effect.
        ends_at_next_put: whether it cannot take effect after a later, acknowledged put. A deletion
            proves less: if it finds nothing, it stores no tombstone.
    """

    slots: tuple[Slot, ...]
    payload: str | None
    acknowledged_ms: float = math.inf
    version_id: str = ""
    ends_at_next_put: bool = False

    def __str__(self) -> str:
        return f"{_path(self.slots[0])} {self.slots[0].payload}= {self.payload} {self.version_id}"

    @property
    def is_certain(self) -> bool:
        """Whether it must have taken effect."""
        return self.acknowledged_ms < math.inf


def possible_payloads(writes: Sequence[Write]) -> dict[Slot, set[str | None]]:
    """Return what each slot may hold after these writes; None stands for nothing."""
    possible: dict[Slot, set[str | None]] = {
        slot: {write.payload} for write in writes if write.is_certain for slot in write.slots
    }
    last_put = {
        write.slots[0]: number
        for number, write in enumerate(writes)
        if write.is_certain and write.payload
    }
    for number, write in enumerate(writes):
        for slot in () if write.is_certain else write.slots:
            if not (write.ends_at_next_put and number < last_put.get(slot, 0)):
                possible.setdefault(slot, {None}).add(write.payload)
    current = {write.slots[0]: write.payload for write in writes if write.is_certain}
    for version in [write.slots[0] for write in writes if write.slots[0].payload]:
        key = version._replace(payload="")
        if current.get(key) == version.payload:
            possible[key] = _uncovered(key, writes, possible)
    return possible


def _uncovered(
    key: Slot, writes: Sequence[Write], possible: Mapping[Slot, set[str | None]]
) -> set[str | None]:
    """Return what a key may hold after the deletion of its current version.

    That is any remaining version, because an import need not keep the order of `writes`.
    """
    versions = [
        payloads for slot, payloads in possible.items() if slot.payload and slot[:2] == key[:2]
    ]
    uncovered = {payload for payloads in versions for payload in payloads}
    has_marker = any(write.slots[0] == key and not write.payload for write in writes)
    may_be_absent = has_marker or all(None in payloads for payloads in versions)
    return uncovered if may_be_absent else uncovered - {None}


class Tenant:
    """The client of one account, which has a plain and a versioned bucket.

    Attributes:
        keys: those that it writes.
        writes: in the order in which they replace each other.
        deletes_versions: whether it also deletes versions for good.
        encrypted_share: the share of objects that it has encrypted.
    """

    def __init__(self, procedure: Procedure, random: Random, account: str) -> None:
        self._procedure = procedure
        self._random = random
        self._account = account
        self._payloads: dict[bytes, str] = {}
        name = account.partition("_")[2]
        self.plain, self.versioned = f"{name}-plain", f"{name}-versioned"
        self.keys = [Slot(self.plain, key) for key in "abc"]
        self.keys += [Slot(self.versioned, key) for key in "ab"]
        self.writes: list[Write] = []
        self.deletes_versions = True
        self.encrypted_share = 0.3

    async def create_buckets(self, cluster: Cluster) -> None:
        """Create the buckets of its keys."""
        for bucket in sorted({slot.bucket for slot in self.keys}):
            await self.configure(cluster, bucket, "", b"")
        await self.configure(cluster, self.versioned, "versioning", _VERSIONING)

    async def configure(self, cluster: Cluster, bucket: str, query: str, document: bytes) -> None:
        """Put a bucket, or one of its documents."""
        request = partial(self._send, cluster, "PUT", f"/{bucket}", query, document)
        await self._procedure.insist(f"put {bucket}?{query}", request)

    async def write(self, cluster: Cluster, count: int, pause_s_max: float = PAUSE_S_MAX) -> None:
        """Make random writes, until this many are acknowledged."""
        while count:
            await trio.sleep(self._random.random() * pause_s_max)
            write = self._draw()
            self.writes.append(write)
            try:
                await self._procedure.attempt(partial(self._apply, cluster, write))
            except FAILURES as error:
                if isinstance(error, ConnectionRefusedError):
                    self.writes.pop()
                self._procedure.note(f"{write}: {error!r}")
                await trio.sleep(BUSY_PAUSE_S_MAX)
            else:
                write.acknowledged_ms, count = cluster.true_time_ms, count - 1
                self._procedure.note(str(write))

    @asynccontextmanager
    async def busy(self, cluster: Cluster) -> AsyncIterator[None]:
        """Write slowly while the context is open."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.write, cluster, BUSY_WRITES_MAX, BUSY_PAUSE_S_MAX)
            yield
            nursery.cancel_scope.cancel()

    def may_lose(self, since_ms: int, *, may_return: bool = False) -> None:
        """Accept the loss of the writes that were acknowledged at this time or later.

        Args:
            may_return: whether they may even replace a later put.
        """
        for write in self.writes:
            if write.is_certain and write.acknowledged_ms >= since_ms:
                write.acknowledged_ms, write.ends_at_next_put = math.inf, not may_return

    def required(self) -> set[str]:
        """Return the payloads that must exist."""
        slots = possible_payloads(self.writes).values()
        return {payload for payload, *others in slots if payload and not others}

    async def check(self, cluster: Cluster, occasion: str) -> Contents:
        """Return a cluster's contents; raises ViolationError if the writes do not explain them."""
        contents = await self.read(cluster)
        if problem := self.find_problem(contents):
            raise ViolationError(f"{occasion}, {problem}")
        return contents

    def find_problem(self, contents: Contents) -> str:
        """Describe a slot that the writes do not explain; empty if there is none."""
        for slot, possible in possible_payloads(self.writes).items():
            if contents.get(slot) not in possible:
                expected = " or ".join(sorted(map(str, possible)))
                return f"{slot} has {contents.get(slot)} instead of {expected}"
        return ""

    async def read(self, cluster: Cluster) -> Contents:
        """Read all keys that were ever written, and all listed versions."""
        contents = await self.read_versions(cluster, self.versioned)
        for slot in sorted({write.slots[0]._replace(payload="") for write in self.writes}):
            if payload := await self._get(cluster, slot):
                contents[slot] = payload
        return contents

    async def read_versions(self, cluster: Cluster, bucket: str) -> Contents:
        """Read the listed versions of any bucket of the account."""
        request = partial(self._send, cluster, "GET", f"/{bucket}", "versions")
        listing = await self._procedure.insist(f"list {bucket}", request)
        if listing.status == 404:
            raise ViolationError(f"the bucket {bucket} is gone")
        contents = {}
        for entry in parse(bytes(listing.body), "ListVersionsResult").all("Version"):
            slot = Slot(bucket, entry.value("Key") or "")
            if payload := await self._get(cluster, slot, f"versionId={entry.value('VersionId')}"):
                contents[slot._replace(payload=payload)] = payload
        return contents

    async def has_version(self, cluster: Cluster, payload: str) -> bool:
        """Return whether the version with a payload can be read, even if it is not listed."""
        for write in self.writes:
            if write.payload == payload and write.version_id:
                query = f"versionId={write.version_id}"
                return await self._get(cluster, write.slots[0], query) == payload
        return False

    async def _get(self, cluster: Cluster, slot: Slot, query: str = "") -> str | None:
        request = partial(self._send, cluster, "GET", _path(slot), query)
        response = await self._procedure.insist(f"get {_path(slot)}?{query}", request)
        if response.status == 404:
            return None
        if (payload := self._payloads.get(bytes(response.body))) is None:
            raise ViolationError(f"nobody wrote the bytes of {_path(slot)}?{query}")
        return payload

    def _draw(self) -> Write:
        slot, chance = self.keys[self._random.randrange(len(self.keys))], self._random.random()
        versions = [old for old in self.writes if old.slots[0] == slot and old.version_id]
        if chance < 0.15 and versions and self.deletes_versions:
            old = versions[self._random.randrange(len(versions))]
            return Write(old.slots[1:], None, version_id=old.version_id)
        if chance < 0.25:
            return Write((slot,), None)
        size = SIZES[self._random.randrange(len(SIZES))]
        payload = f"{self._account}.{len(self._payloads)}-{size}"
        self._payloads[payload_bytes(payload)] = payload
        is_version = slot.bucket == self.versioned
        return Write((slot, slot._replace(payload=payload)) if is_version else (slot,), payload)

    async def _apply(self, cluster: Cluster, write: Write) -> None:
        path = _path(write.slots[0])
        if write.payload is None:
            query = write.version_id and f"versionId={write.version_id}"
            await self._send(cluster, "DELETE", path, query)
            return
        data, headers = payload_bytes(write.payload), {}
        if self._random.random() < self.encrypted_share:
            headers["x-amz-server-side-encryption"] = "AES256"
        if self._random.random() < 0.25:
            response = await self._put_in_parts(cluster, path, data, headers)
        else:
            response = await self._send(cluster, "PUT", path, "", data, headers)
        if len(write.slots) > 1:
            write.version_id = response.headers["x-amz-version-id"]

    async def _put_in_parts(
        self, cluster: Cluster, path: str, data: bytes, headers: Mapping[str, str]
    ) -> Answer:
        """Upload one part, and leave the upload open for a moment."""
        created = await self._send(cluster, "POST", path, "uploads", b"", headers)
        upload_id = parse(bytes(created.body), "InitiateMultipartUploadResult").value("UploadId")
        query = f"uploadId={upload_id}"
        part = await self._send(cluster, "PUT", path, f"{query}&partNumber=1", data)
        await trio.sleep(self._random.random() * BUSY_PAUSE_S_MAX)
        document = (
            "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber>"
            f"<ETag>{part.headers['etag']}</ETag></Part></CompleteMultipartUpload>"
        )
        return await self._send(cluster, "POST", path, query, document.encode())

    async def _send(
        self,
        cluster: Cluster,
        method: str,
        path: str,
        query: str,
        data: bytes = b"",
        headers: Mapping[str, str] | None = None,
    ) -> Answer:
        """Return a successful response, or the 404 of a GET; raises one of `FAILURES`."""
        headers = {"content-length": str(len(data)), **(headers or {})}
        response: Answer = await cluster.any_worker().call(
            lambda door: door.send(method, path, headers, BytesBody(data), query, self._account), S3
        )
        if b"KMS.NotFoundException" in response.body:
            raise ViolationError(f"a node lacks the master key of {path}")
        has_failed = response.status >= 300 or b"<Error>" in response.body
        if not response.is_complete or (has_failed and (method, response.status) != ("GET", 404)):
            reason = bytes(response.body).partition(b"<Code>")[2].partition(b"</Message>")[0]
            raise UnavailableError(f"status {response.status}: {reason.decode()}")
        return response


def _path(slot: Slot) -> str:
    return f"/{slot.bucket}/{slot.key}"
