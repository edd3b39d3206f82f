"""Sends the changes in a container to the cluster that has a copy of it.

It first asks the other cluster what it has. So nothing is sent twice, and two clusters that send to
each other do not send the same change back and forth. It sends the current state, and not the state
at the time of the event. If the other cluster refuses an object temporarily, a note is stored, and
the object is sent later (`storage.swift.sync.existing`).
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from urllib.parse import quote, urlsplit
from zlib import crc32

from atoll.http.client import Body, HttpAnswer, HttpClient, HttpFailedError
from atoll.world import World
from storage.model.container import SYNC_TO, ContainerRecord
from storage.model.errors import ObjectMissingError, PayloadLostError, SealedError
from storage.model.event import Event
from storage.model.header_text import encode
from storage.model.link import STATIC_LARGE, LinkError, is_static
from storage.model.object import NULL_VERSION, ObjectRecord
from storage.proxy.content.reading import Found, verbatim
from storage.proxy.engine import Engine
from storage.s3.events.task import (
    Task,
    TaskDeclinedError,
    TaskFailedError,
    TaskHopelessError,
    TaskRefusedError,
    without_answer,
)
from storage.swift.large_objects.slo_manifest import manifest_json
from storage.swift.objects import metadata_headers
from storage.swift.symlinks import copied_link_headers
from storage.swift.sync.moments import moment_of
from storage.swift.sync.notes import note
from storage.swift.sync.realms import (
    AUTH_HEADER,
    SYNC_KEY,
    Destination,
    Realms,
    sign,
    signed_path,
)
from storage.swift.sync.targets import check_targets

TIMEOUT_S = 60.0
"""The timeout for a request, or for each piece of a long body."""
LANES = 8
"""How many objects are sent to each cluster at the same time; a container's go one by one."""
_REFUSALS = frozenset((400, 405, 411, 413, 422))
_CONTAINER_REFUSALS = frozenset((401, 403, 404))
_TARGET_MISSING = 409
_AUTH = AUTH_HEADER.decode("ascii")


class ContainerRefusedError(TaskRefusedError):
    """The other cluster lacks the container, or has another key for it; its owner must fix that."""


class TargetMissingError(TaskHopelessError):
    """The other cluster lacks a segment or link target of the object, but may get it later."""


class Synchronizer:
    """Sends the changes in containers to their copies in other clusters.

    Args:
        world: network and randomness.
        realms: the realms that this cluster belongs to.
    """

    def __init__(self, world: World, engine: Engine, realms: Realms) -> None:
        self._world = world
        self._engine = engine
        self._realms = realms
        self._clients: dict[str, HttpClient] = {}

    async def aclose(self) -> None:
        """Close the connections to all clusters."""
        for client in self._clients.values():
            await client.aclose()

    async def route(self, event: Event) -> list[Task]:
        """Return the task for an event; none if the container is not synchronized."""
        container = await self._engine.container(event.account, event.container)
        if container is None or container.id != event.container_id:
            return []
        destination = self.destination(container)
        if destination is None:
            return []
        run = partial(self._run, container, event.name)
        later = partial(note, self._engine, event.account, event.container, event.name)
        return [Task(_lane(destination), run, later)]

    def destination(self, container: ContainerRecord) -> Destination | None:
        """Return where a container is copied to; None if it is not, or the place is unknown."""
        place = container.values.get(SYNC_TO)
        if not place or not container.values.get(SYNC_KEY):
            return None
        try:
            return self._realms.find(place)
        except ValueError:
            return None  # the operator has removed the realm

    async def _run(
        self, container: ContainerRecord, name: str, _holders: Mapping[int, int]
    ) -> None:
        await self.send(container, name)

    async def send(self, container: ContainerRecord, name: str) -> None:
        """Bring the other cluster's copy of an object up to date.

        On cancel: it may be up to date or not; sending the object again does no harm.

        Raises:
            TaskFailedError: it may not be up to date.
        """
        now = await self._engine.container(container.account, container.name)
        destination = None if now is None else self.destination(now)
        if now is None or destination is None:
            return
        client = self._client(destination)
        remote = _Remote(self._world, client, destination, now.values[SYNC_KEY])
        record = await self._engine.trace_object(now, name, NULL_VERSION)
        if record is None and now.is_importing:  # copying it here will cause no event
            record = await self._engine.object(now, name, NULL_VERSION)
        if record is None or record.container_id != now.id:
            return
        # The other cluster would refuse an expired object, and keep an older one.
        if not record.is_data or record.is_expired(self._engine.time.confirmed_s()):
            await remote.ask("DELETE", name, {"x-timestamp": moment_of(record)})
            return
        moment = moment_of(record)
        held = await remote.ask("HEAD", name, {"x-timestamp": moment})
        if held.status < 300 and held.headers.get("x-timestamp", "") >= moment:
            return
        try:
            try:
                await self._put(remote, now, record)
            except TargetMissingError:
                await check_targets(self._engine, Found(now, record))
                raise
        except LinkError as error:
            raise TaskHopelessError(f"a target is gone in this cluster too: {error}") from error
        except (SealedError, PayloadLostError) as error:
            raise TaskHopelessError(str(error)) from error
        except ObjectMissingError as error:  # a transition or a policy move has no event
            raise TaskDeclinedError("the object changed while it was being read") from error

    async def _put(self, remote: _Remote, container: ContainerRecord, record: ObjectRecord) -> None:
        headers = {
            name.decode("latin-1").lower(): value.decode("latin-1")
            for name, value in metadata_headers(record)
        }
        headers["content-type"] = encode(record.content_type).decode("latin-1")
        headers["x-timestamp"] = moment_of(record)
        if is_static(record):
            manifest = await self._engine.manifest(container, record)
            if manifest is None:
                raise PayloadLostError(record.name)
            headers["x-static-large-object"] = "True"
            headers["etag"] = record.system[STATIC_LARGE]
            await remote.ask("PUT", record.name, headers, manifest_json(manifest))
            return
        for name, value in copied_link_headers(record).items():
            headers[name.decode("latin-1")] = value.decode("latin-1")
        content = verbatim(self._engine, container, record)
        if content.md5 is not None:
            headers["etag"] = content.md5
        body = content.chunks(0, record.size_bytes)
        await remote.ask("PUT", record.name, headers, body, record.size_bytes)

    def _client(self, destination: Destination) -> HttpClient:
        lane = _lane(destination)
        if lane not in self._clients:
            self._clients[lane] = HttpClient(
                self._world, destination.url, TIMEOUT_S, proxies=self._world.proxies
            )
        return self._clients[lane]


def _lane(destination: Destination) -> str:
    place = urlsplit(destination.url)
    number = crc32(place.path.encode()) % LANES
    return f"synchronization {place.scheme}://{place.netloc} {number}"


class _Remote:
    """A container of another cluster."""

    def __init__(
        self, world: World, client: HttpClient, destination: Destination, user_key: str
    ) -> None:
        self._random = world.random
        self._client = client
        self._destination = destination
        self._user_key = user_key

    async def ask(
        self,
        method: str,
        name: str,
        headers: Mapping[str, str],
        body: Body = b"",
        size_bytes: int | None = None,
    ) -> HttpAnswer:
        """Send a request about an object.

        Returns:
            The answer; its status is 2xx, 404 or 409.

        Raises:
            TaskRefusedError: the other cluster refuses this request, or all requests for the
                container.
            TargetMissingError: it lacks something that the object refers to.
            TaskFailedError: the request may not have had an effect.
        """
        _, realm, realm_key = self._destination
        path = f"{signed_path(self._destination.url)}/{quote(name)}"
        nonce = self._random.randbytes(16).hex()
        moment = headers["x-timestamp"]
        signature = sign(method, path, moment, nonce, realm_key, self._user_key)
        signed = {**headers, _AUTH: f"{realm} {nonce} {signature}"}
        # Ask about a link itself, not about its target.
        target = f"{path}?symlink=get" if method == "HEAD" else path
        try:
            answer = await self._client.request(method, target, signed.items(), body, size_bytes)
        except HttpFailedError as error:
            raise without_answer(error) from error
        is_known = method != "PUT" and answer.status in (404, 409)
        if not is_known and not 200 <= answer.status < 300:
            reason = answer.body[:500].decode("utf-8", "replace")
            raise _failure(answer.status)(f"{self._client.host} answered {answer.status}: {reason}")
        return answer


def _failure(status: int) -> type[TaskFailedError]:
    if status == _TARGET_MISSING:
        return TargetMissingError
    if status in _CONTAINER_REFUSALS:
        return ContainerRefusedError
    return TaskRefusedError if status in _REFUSALS else TaskFailedError
