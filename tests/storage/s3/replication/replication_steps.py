"""A store that replicates to itself, through its own front door, whose signatures it checks."""

from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from typing import Any

import trio

from atoll.world import Stream
from storage.s3.events.delivery import Delivery
from storage.s3.replication.existing import ExistingObjects
from storage.s3.replication.parts import PartLimits
from storage.s3.replication.replicator import Replicator
from storage.s3.settings import S3Settings
from tests.storage.s3.s3_harness import S3, ApiError, Client

THERE, BACK, AWAY = "arn:aws:s3:::copies", "arn:aws:s3:::photos", "arn:minio:replication::x:away"
SLOW = "arn:minio:replication::x:slow"
KEYS = "http://TEST-TESTER:testing-secret@"
MODIFICATIONS = {"ReplicaModifications": {"Status": "Enabled"}}
SETTINGS = S3Settings(
    replication_targets={
        THERE: f"{KEYS}s3.localhost:80/copies",
        BACK: f"{KEYS}s3.localhost:80/photos",
        AWAY: f"{KEYS}away:80/copies",
        SLOW: f"{KEYS}slow:80/copies",
    },
    replication_timeout_s=2.0,
)


@dataclass
class Manners:
    """How a store behaves towards those who replicate to it.

    Attributes:
        completion_s: how long it completes an upload.
        says_so: it sends white space meanwhile, as AWS does.
        denied: objects that nobody may write, by the path of their requests.
        asked: method, path with query, and headers of all requests.
    """

    completion_s: float = 0.0
    says_so: bool = True
    denied: set[str] = field(default_factory=set)
    asked: list[tuple[str, str, dict[str, str]]] = field(default_factory=list)


async def serve(s3: S3, address: str = "s3.localhost:80", manners: Manners | None = None) -> None:
    """Answer HTTP with the application itself."""
    manners = manners or Manners()

    async def answer(stream: Stream) -> None:
        with suppress(ConnectionError):  # who asked need not wait
            await talk(s3, stream, manners)

    listener = await s3.memory.world.network.listen(address)
    try:
        async with trio.open_nursery() as nursery:
            while True:
                nursery.start_soon(answer, await listener.accept())
    finally:
        with trio.CancelScope(shield=True):
            await listener.aclose()


async def talk(s3: S3, stream: Stream, manners: Manners) -> None:
    data = b""
    while True:
        while b"\r\n\r\n" not in data:
            if not (more := await stream.receive()):
                return
            data += more
        head, _, data = data.partition(b"\r\n\r\n")
        first, *lines = head.decode("latin-1").split("\r\n")
        headers = dict(line.lower().split(": ", 1)[:1] + line.split(": ", 1)[1:] for line in lines)
        while len(data) < int(headers.get("content-length", 0)):
            if not (more := await stream.receive()):
                return
            data += more
        length = int(headers.get("content-length", 0))
        body, data = data[:length], data[length:]
        method, target, _ = first.split(" ")
        path, _, query = target.partition("?")
        manners.asked.append((method, target, headers))
        if path in manners.denied:
            await stream.send(b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n")
            continue
        answer = await s3.send(method, path, query, headers, [body])
        if method == "POST" and "uploadId" in query:
            pause_s, manners.completion_s = manners.completion_s, 0.0
            if pause_s and manners.says_so:
                await say_slowly(stream, answer.body, pause_s)
                continue
            await trio.sleep(pause_s)
        answer.headers["content-length"] = str(len(answer.body))
        lines = [f"{name}: {value}\r\n" for name, value in answer.headers.items()]
        head = f"HTTP/1.1 {answer.status} It\r\n{''.join(lines)}\r\n"
        await stream.send(head.encode("latin-1") + (b"" if method == "HEAD" else answer.body))


async def say_slowly(stream: Stream, body: bytes, pause_s: float) -> None:
    """Answer 200 and send white space within the document before what there is to say."""
    await stream.send(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
    declaration, _, rest = body.partition(b"\n")
    pieces = [declaration, *[b" "] * int(pause_s), rest]
    for piece in pieces:
        await stream.send(b"%x\r\n%s\r\n" % (len(piece), piece))
        await trio.sleep(1)
    await stream.send(b"0\r\n\r\n")


def rule(arn: str = THERE, **fields: Any) -> dict[str, Any]:
    return {
        "Priority": 1,
        "Status": "Enabled",
        "Filter": {"Prefix": ""},
        "DeleteMarkerReplication": {"Status": "Enabled"},
        "Destination": {"Bucket": arn},
        **fields,
    }


async def replicate(client: Client, *rules: Any, bucket: str = "photos") -> None:
    configuration = {"Role": "arn:aws:iam::test:role/r", "Rules": rules}
    await client.call("PutBucketReplication", Bucket=bucket, ReplicationConfiguration=configuration)


@asynccontextmanager
async def keeper(
    s3: S3, counts: Counter[str], age_s_max: float = 3600, *, delivers: bool = True
) -> AsyncIterator[ExistingObjects]:
    """Deliver events; yield what sends what was there before."""

    def count(name: str, more: int) -> None:
        counts[name] += more

    memory = s3.memory
    replicas = {number: device.replica for number, device in memory.devices.items()}
    limits = PartLimits(part_bytes_min=1000)
    replicator = Replicator(memory.world, memory.store, SETTINGS, count, limits)
    routers = (replicator.route,)
    delivery = Delivery(
        memory.world, replicas, (), count, age_s_max=age_s_max, backlog_max=100, lasting=routers
    )
    async with trio.open_nursery() as nursery:
        if delivers:
            nursery.start_soon(delivery.run, 0.5)
        yield ExistingObjects(memory.store, replicator)
        nursery.cancel_scope.cancel()


async def settle(s3: S3, seconds: float = 5, age_s_max: float = 3600) -> Counter[str]:
    counts = Counter[str]()
    async with keeper(s3, counts, age_s_max):
        await trio.sleep(seconds)
    return counts


async def missing(client: Client, key: str, bucket: str = "copies") -> bool:
    try:
        await client.call("HeadObject", Bucket=bucket, Key=key)
    except ApiError as error:
        return error.status == 404
    return False
