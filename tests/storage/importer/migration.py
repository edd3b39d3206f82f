"""Two stores in memory, one of which imports from the other over HTTP.

The source's version ids are rewritten on the way, so that they are foreign to the importing store.
"""

import re
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from email.utils import formatdate
from typing import Any

import trio

from atoll.world import Stream
from storage.importer.catalog import Failure, Import
from storage.importer.copier import Copier
from storage.importer.fall_through import FallThrough
from storage.importer.operations import Operations
from storage.importer.runner import Importer
from storage.importer.source import SourceAddress
from storage.importer.sources import Sources
from storage.s3.encryption.keyring import Keyring
from tests.storage.s3.s3_harness import KMS_KEYS, S3, Answer, ApiError, Client, s3_api

SECRET = bytes(range(32))
SOURCE_SECRET = "secret-of-the-source"
ADDRESS = SourceAddress(kind="s3", url="http://source", user="KEY")
BUCKET = "photos"
_FORWARDED = re.compile(r"\n(range|x-amz-checksum-mode|x-atoll-majority): (.*)\r")
_ID = re.compile(r"(?<=VersionId>)(?=[0-9a-f]{24}<)|(?<=VersionIdMarker>)(?=[0-9a-f]{24}<)")


def foreign(version: str) -> str:
    return version if version == "null" else f"v.{version}"


class Bucket:
    """The test bucket of one side."""

    def __init__(self, client: Client) -> None:
        self.client = client

    async def call(self, operation: str, key: str | None = None, **more: Any) -> dict[str, Any]:
        more |= {} if key is None else {"Key": key}
        return await self.client.call(operation, Bucket=BUCKET, **more)

    async def put(self, key: str, body: bytes = b"data", **more: Any) -> str:
        return str((await self.call("PutObject", key, Body=body, **more)).get("VersionId", "null"))

    async def upload(self, key: str, parts: list[bytes], **more: Any) -> None:
        upload = {"UploadId": (await self.call("CreateMultipartUpload", key, **more))["UploadId"]}
        listed = []
        for number, body in enumerate(parts, 1):
            part = await self.call("UploadPart", key, PartNumber=number, Body=body, **upload)
            listed.append({"PartNumber": number, "ETag": part["ETag"]})
        await self.call("CompleteMultipartUpload", key, MultipartUpload={"Parts": listed}, **upload)

    async def get(self, key: str, **more: Any) -> bytes | str:
        """Return the content, or the code of the error."""
        try:
            return bytes((await self.call("GetObject", key, **more))["Body"].read())
        except ApiError as error:
            return str(error.code)

    async def tag(self, key: str, value: str, **more: Any) -> None:
        tags = {"TagSet": [{"Key": "k", "Value": value}]}
        await self.call("PutObjectTagging", key, Tagging=tags, **more)

    async def tags(self, key: str, **more: Any) -> list[str]:
        return [
            tag["Value"] for tag in (await self.call("GetObjectTagging", key, **more))["TagSet"]
        ]

    async def keys(self, size: int = 2, **more: Any) -> list[str]:
        """List objects and prefixes, in small pages."""
        names: list[str] = []
        while True:
            page = await self.call("ListObjectsV2", MaxKeys=size, **more)
            names += sorted(
                [one["Key"] for one in page.get("Contents", ())]
                + [one["Prefix"] for one in page.get("CommonPrefixes", ())]
            )
            if not page["IsTruncated"]:
                return names
            more["ContinuationToken"] = page["NextContinuationToken"]

    async def versions(self, size: int = 2) -> list[tuple[str, ...]]:
        """List key, id, whether it is the latest, time and ETag, in the order of the answers."""
        lines: list[tuple[str, ...]] = []
        query = f"max-keys={size}&versions="
        while True:
            root = (await self.client.request("GET", f"/{BUCKET}", query)).xml("ListVersionsResult")
            fields = ("Key", "VersionId", "IsLatest", "LastModified", "ETag")
            lines += [
                tuple(line.value(name) or "" for name in fields)
                for line in root
                if line.name in ("Version", "DeleteMarker")
            ]
            if root.value("IsTruncated") != "true":
                return lines
            query = f"key-marker={root.value('NextKeyMarker')}&max-keys={size}&versions="
            query += f"&version-id-marker={root.value('NextVersionIdMarker')}"


@dataclass
class Migration:
    """Both sides.

    Attributes:
        tamper: changes the source's answers, given the method and target. It may raise
            ConnectionError to drop the connection.
        requests: what the source was asked.
        head: the request line and headers of the request that `tamper` is called for.
    """

    source: S3
    target: S3
    old: Bucket
    new: Bucket
    operations: Operations
    keyring: Keyring
    tamper: Callable[[str, str, Answer], None] = lambda *_: None
    requests: list[str] = field(default_factory=list)
    head: str = ""

    async def create(self, *, versioned: bool = False, **more: Any) -> None:
        await self.old.call("CreateBucket", **more)
        if versioned:
            await self.old.call(
                "PutBucketVersioning", VersioningConfiguration={"Status": "Enabled"}
            )

    async def job(self) -> Import:
        return await self.operations.define("old", ADDRESS, SOURCE_SECRET, "AUTH_test")

    async def start(self, **options: Any) -> list[str]:
        job = await self.job()
        return await self.operations.start(job, None, owner="test:tester", **options)

    async def copy(self, spend: Any = None) -> Import:
        """Do what a new keeper does."""
        store = self.target.memory.store
        copier, sources = Copier(store, self.keyring, spend), Sources(store, SECRET)
        await Importer(copier, sources, lambda *_: None, lambda _: None).run_once()
        return await self.operations.existing("old")

    async def run(self, **options: Any) -> Import:
        await self.start(**options)
        return await self.copy()

    async def failures(self) -> list[Failure]:
        job = await self.operations.existing("old")
        return [failure async for failure in self.operations.catalog.failures(job)]

    async def differences(self, **options: Any) -> list[tuple[str, str]]:
        reported: list[Failure] = []
        await self.operations.verify(await self.job(), reported.append, **options)
        return sorted((one.name, one.reason) for one in reported)

    async def source_versions(self) -> list[tuple[str, ...]]:
        return [(key, foreign(one), *rest) for key, one, *rest in await self.old.versions(1000)]

    async def serve(self, stream: Stream) -> None:
        with suppress(ConnectionError):
            while data := await stream.receive():
                method, target, _ = data.decode().split(" ", 2)
                assert method in ("GET", "HEAD"), "an import never changes its source"
                self.requests.append(f"{method} {target}")
                path, _, query = target.partition("?")
                headers = dict(_FORWARDED.findall(data.decode()))
                query = query.replace("=v.", "=")
                answer = await self.old.client.request(method, path, query, headers)
                if "versions=" in query:
                    answer.body = _ID.sub("v.", answer.body.decode()).encode()
                if method == "GET":
                    answer.headers["content-length"] = str(len(answer.body))
                if version := answer.headers.get("x-amz-version-id"):
                    answer.headers["x-amz-version-id"] = foreign(version)
                answer.headers.setdefault(
                    "date",
                    formatdate(self.source.now(remove_tzinfo=False).timestamp(), usegmt=True),
                )
                self.head = data.decode()
                self.tamper(method, target, answer)
                lines = "".join(f"{name}: {value}\r\n" for name, value in answer.headers.items())
                await stream.send(
                    f"HTTP/1.1 {answer.status} -\r\n{lines}\r\n".encode() + answer.body
                )
        await stream.aclose()


@asynccontextmanager
async def migration(source_store: Any = (), **store: Any) -> AsyncIterator[Migration]:
    async with (
        s3_api(seed=1, **dict(source_store)) as source,
        s3_api(**store) as target,
        trio.open_nursery() as nursery,
    ):
        keyring = Keyring([SECRET], KMS_KEYS)
        engine = target.memory.store
        engine.imports = FallThrough(engine, keyring, SECRET)
        old, new = Bucket(source.clients["test:tester"]), Bucket(target.clients["test:tester"])
        both = Migration(source, target, old, new, Operations(engine, SECRET, target.keys), keyring)
        listener = await target.memory.world.network.listen("source:80")

        async def accept() -> None:
            while True:
                nursery.start_soon(both.serve, await listener.accept())

        nursery.start_soon(accept)
        yield both
        nursery.cancel_scope.cancel()
