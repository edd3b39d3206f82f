"""MinIO's ListenBucketNotification and ListenNotification: events as lines of JSON (`mc watch`)."""

from __future__ import annotations

import json
from collections.abc import Mapping
from contextlib import suppress
from typing import Final

import trio

from atoll.http.admission import release_slot
from atoll.ticking import note_activity
from atoll.world import wall_s
from storage.model.container import ContainerRecord
from storage.model.errors import AccountMissingError, StoreError
from storage.model.event import Event
from storage.model.features import WATCHES
from storage.model.listing import Query
from storage.s3.access.authentication import find_key
from storage.s3.access.authorization import Resource
from storage.s3.errors import S3Error
from storage.s3.events.configuration import EVENT_KINDS, Rule
from storage.s3.events.feed import Feed, FeedReader
from storage.s3.events.message import event_message
from storage.s3.request import Request
from storage.s3.routes import Handler
from storage.s3.services import Services
from storage.s3.signing.post_claim import PostClaim

WATCHERS_MAX: Final = 64
"""For each worker."""
ACCOUNT_WATCHERS_MAX: Final = 48
"""Of those, for the callers of one account, or for all anonymous ones."""
BUCKETS_MAX: Final = 1000
POLL_INTERVAL_S: Final = 0.25
REVIEW_INTERVAL_S: Final = 5.0
"""How often a watcher's key, rights and buckets are looked up again."""
PING_INTERVAL_S: Final = 10
_HEADERS: Final = (
    (b"Content-Type", b"text/event-stream"),
    (b"Cache-Control", b"no-cache"),
    (b"X-Accel-Buffering", b"no"),
)
_PING: Final = b'{"Records":null}\n'


def handlers(services: Services) -> Mapping[str, Handler]:
    """Return the handlers of this module by operation."""
    return dict.fromkeys(
        ("ListenBucketNotification", "ListenNotification"), Watches(services).listen
    )


class Watches:
    """Serves the watchers of one worker."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._feed = Feed(services.engine)
        self._callers: list[str] = []

    async def listen(self, request: Request) -> None:
        """Send events until the client leaves or loses its rights, or until a stop or reload."""
        services, rule = self._services, _rule(request)
        ping_s = request.parameters.integer("ping", PING_INTERVAL_S, 1, PING_INTERVAL_S)
        owner = request.container or request.identity
        if owner is None:
            raise S3Error("AccessDenied")
        callers, caller = self._callers, request.identity.account if request.identity else ""
        if len(callers) >= WATCHERS_MAX or callers.count(caller) >= ACCOUNT_WATCHERS_MAX:
            limits = f"{WATCHERS_MAX} watchers, and {ACCOUNT_WATCHERS_MAX} of one account"
            raise S3Error("SlowDown", f"A worker serves at most {limits}.")
        callers.append(caller)
        try:
            reader = FeedReader(services.engine, owner.account)
            watched = await self._subscribe(request, owner.account)
            release_slot()
            await request.start(200, _HEADERS)
            # Clients connect again when the response ends, and then get the error.
            with suppress(S3Error, StoreError):
                ping_at, review_at = trio.current_time(), trio.current_time() + REVIEW_INTERVAL_S
                while not (services.stopping.is_set() or services.superseded.is_set()):
                    note_activity()  # an idle keeper would delay events
                    if trio.current_time() >= ping_at:
                        await request.send_piece(_PING, more=True)
                        ping_at = trio.current_time() + ping_s
                    with services.epochs.request():  # the worker's registration has ended
                        if trio.current_time() >= review_at:
                            await self._identify_again(request)
                            watched = await self._subscribe(request, owner.account)
                            review_at = trio.current_time() + REVIEW_INTERVAL_S
                        events = await reader.read()
                    for event in events:
                        if event.container_id in watched and rule.admits(event.kind, event.name):
                            await request.send_piece(self._line(event), more=True)
                    await trio.sleep(POLL_INTERVAL_S)
            await request.send_piece(b"", more=False)
        finally:
            callers.remove(caller)

    async def _identify_again(self, request: Request) -> None:
        services, claim = self._services, request.claim
        if claim is not None:
            if not isinstance(claim, PostClaim) and claim.is_presigned:
                claim.check_terms(request.signed, int(wall_s(services.world.clock)), "")
            key = await find_key(services.keys, services.sessions, claim.access_key, claim.token)
            if request.access_key is None or key.secret != request.access_key.secret:
                raise S3Error("SignatureDoesNotMatch")
            request.access_key, request.identity = key, key.identity
        elif request.identity is not None:  # only a new request can check a Keystone token
            raise S3Error("InvalidToken")

    async def _subscribe(self, request: Request, account: str) -> set[bytes]:
        """Renew the leases of the buckets that a request may watch, and return their ids."""
        buckets: list[ContainerRecord] = []
        if request.bucket:
            buckets.append(await self._authorized(request, account, request.bucket))
        else:
            await self._services.authorizer.authorize(request, "s3:ListenNotification", Resource())
            for name in await self._bucket_names(account):
                with suppress(S3Error):
                    buckets.append(await self._authorized(request, account, name))
        await self._services.engine.features.activate(WATCHES)
        for bucket in buckets:
            await self._feed.renew(bucket)
        return {bucket.id for bucket in buckets}

    async def _bucket_names(self, account: str) -> list[str]:
        try:
            entries = await self._services.engine.list_containers(account, Query(BUCKETS_MAX + 1))
        except AccountMissingError:
            return []
        if len(entries) > BUCKETS_MAX:
            raise S3Error(
                "InvalidRequest", f"At most {BUCKETS_MAX} buckets can be watched at once."
            )
        return [entry.name for entry in entries]

    async def _authorized(self, request: Request, account: str, name: str) -> ContainerRecord:
        bucket = await self._services.engine.container(account, name)
        if bucket is None:
            raise S3Error("NoSuchBucket", BucketName=name)
        resource = Resource(bucket, name, prefix=request.parameters.text("prefix"))
        for action in ("s3:ListenBucketNotification", "s3:ListBucket"):  # events reveal keys
            await self._services.authorizer.authorize(request, action, resource)
        return bucket

    def _line(self, event: Event) -> bytes:
        """Return an event as MinIO sends it: its name has a prefix, and its key is not encoded."""
        message = json.loads(event_message(event, "Config", self._services.settings.region, {}))
        (record,) = message["Records"]
        record |= {"eventName": f"s3:{event.kind}", "source": {"host": event.source}}
        record["s3"]["object"]["key"] = event.name
        return json.dumps(message).encode() + b"\n"


def _rule(request: Request) -> Rule:
    """Return a request's filter. Clients add reads to it by default, which cause no events here."""
    parameters = request.parameters
    kinds = tuple(value.removeprefix("s3:") for name, value in parameters.pairs if name == "events")
    if not any(Rule("", "", kinds).admits(kind, "") for kind in EVENT_KINDS):
        text = "None of these events is reported; use s3:ObjectCreated:* or s3:ObjectRemoved:*."
        raise S3Error("InvalidArgument", text, ArgumentName="events")
    return Rule("", "", kinds, parameters.text("prefix"), parameters.text("suffix"))
