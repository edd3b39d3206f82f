"""A simulated client of the S3 front door: turns calls for an engine into signed requests."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Mapping
from email.utils import formatdate
from hmac import digest
from urllib.parse import quote, urlencode

from atoll.aws.xml import parse
from atoll.world import World, wall_s
from storage.auth.keys import AccessKey
from storage.auth.static_users import identity_of
from storage.model.listing import Query
from storage.node.node import Node
from storage.proxy.multipart.multipart import Multipart, MultipartSettings
from storage.s3.app import S3App
from storage.s3.encryption.keyring import Keyring
from storage.s3.iam.principals import Principals
from storage.s3.iam.store import DirectoryStore
from storage.s3.settings import S3Settings
from storage.simulation.doors.exchange import (
    HOST,
    KEY,
    SECRET,
    Answer,
    Door,
    Hash,
    Listed,
    SizedBody,
    exchange,
)
from storage.simulation.doors.swift import USER

ACCESS_KEY = "SIM"


class _OneKey:
    """Knows only one access key."""

    async def find(self, access_key: str) -> AccessKey | None:
        """Return the key."""
        return AccessKey(ACCESS_KEY, KEY, identity_of(USER)) if access_key == ACCESS_KEY else None


class S3Door(Door):
    """The S3 front door of a process.

    Args:
        node: the node that is served.
    """

    metadata_prefix = "x-amz-meta-"

    def __init__(self, node: Node, world: World) -> None:
        users = {USER.name: USER}
        principals = Principals(_OneKey(), users, DirectoryStore(node.store), SECRET, world)
        multipart = Multipart(world, node.clock, node.store, MultipartSettings())
        self._clock = world.clock
        keyring, settings = Keyring([SECRET], {}), S3Settings()
        self._app = S3App(
            node.store, multipart, principals, settings, world, principals, keyring=keyring
        )

    async def container(self, _: str, name: str) -> str:
        """Return the path of a bucket, whether it exists or not."""
        return f"/{quote(name)}"

    async def list_objects(self, container: str, query: Query) -> list[Listed]:
        """List a bucket."""
        asked = urlencode({"max-keys": query.limit, "marker": query.marker})
        answer = await self.send("GET", container, query=asked)
        answer.check(is_read=True)
        found = parse(bytes(answer.body), "ListBucketResult").all("Contents")
        return [
            Listed(one.value("Key") or "", Hash((one.value("ETag") or "").strip('"')))
            for one in found
        ]

    async def send(
        self,
        method: str,
        path: str,
        headers: Mapping[str, str] | None = None,
        body: SizedBody | None = None,
        query: str = "",
    ) -> Answer:
        """Send a request with a version 2 signature (AWS: signing REST requests)."""
        date = formatdate(wall_s(self._clock), usegmt=True)
        named = {"host": HOST, "x-amz-date": date, **(headers or {})}
        own = "".join(f"{key}:{named[key]}\n" for key in sorted(named) if key[:6] == "x-amz-")
        text = f"{method}\n\n{named.get('content-type', '')}\n\n{own}{path}"
        signature = b64encode(digest(KEY.encode(), text.encode(), "sha1")).decode()
        named["authorization"] = f"AWS {ACCESS_KEY}:{signature}"
        return await exchange(self._app, method, path, query, named, body)
