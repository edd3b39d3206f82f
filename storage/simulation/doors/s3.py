"""A simulated client of the S3 front door: turns calls for an engine into signed requests."""

from __future__ import annotations

from collections.abc import Mapping
from urllib.parse import parse_qsl, quote, urlencode

from atoll.aws.regions import DEFAULT_REGION
from atoll.aws.signer import Signer, canonical_query
from atoll.aws.xml import parse
from atoll.http import App
from atoll.world import Clock, wall_s
from storage.model.listing import Query
from storage.proxy.engine import Body
from storage.simulation.doors.exchange import (
    ACCOUNT,
    HOST,
    Answer,
    Door,
    Hash,
    Listed,
    exchange,
)
from storage.simulation.doors.users import user_of


class S3Door(Door):
    """The S3 front door of a process.

    Args:
        app: the application that the process serves.
        clock: that of its machine, so that signatures are valid however wrong it is.
    """

    metadata_prefix = "x-amz-meta-"

    def __init__(self, app: App, clock: Clock) -> None:
        self._app = app
        self._clock = clock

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
        body: Body | None = None,
        query: str = "",
        account: str = ACCOUNT,
    ) -> Answer:
        """Send a signed request."""
        user = user_of(account)
        signer = Signer(
            access_key=user.access_key,
            secret=user.secret_key,
            host=HOST,
            region=DEFAULT_REGION,
            service="s3",
        )
        query = canonical_query(dict(parse_qsl(query, keep_blank_values=True)))
        signed = signer.signed_headers(
            method, f"{path}?{query}", headers or {}, "UNSIGNED-PAYLOAD", wall_s(self._clock)
        )
        return await exchange(self._app, method, path, query, {"host": HOST, **signed}, body)
