"""The targets of events, which the operator configures by name."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Mapping
from typing import Protocol
from urllib.parse import unquote, urlsplit

from atoll.http.client import HttpClient, HttpFailedError
from atoll.world import World
from storage.s3.events.amqp import AmqpTarget
from storage.s3.events.redis import RedisTarget
from storage.s3.events.task import (
    TaskDeclinedError,
    TaskFailedError,
    without_answer,
)

_BUSY = frozenset((408, 425, 429))
"""Statuses from 400 to 499 that are temporary, and not caused by the request."""


class Target(Protocol):
    """Accepts events."""

    async def send(self, message: bytes) -> None:
        """Send an event. On cancel: it is unknown whether it was delivered.

        Raises:
            TaskFailedError: it may not have been delivered.
        """

    async def aclose(self) -> None:
        """Close the connection. The next event opens a new one."""


class Webhook:
    """A URL that events are posted to. Any status from 200 to 299 confirms the delivery.

    Args:
        world: provides the network.
        url: http or https; a user and password in it are sent as basic authentication.
        timeout_s: limit for one event.
        token: replaces that authentication. A single word is a bearer token, as at MinIO.
    """

    def __init__(self, world: World, url: str, timeout_s: float, token: str = "") -> None:
        parts = urlsplit(url)
        self._client = HttpClient(world, url, timeout_s, proxies=world.proxies)
        self._path = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
        self._headers = [("Content-Type", "application/json"), ("User-Agent", "Atoll")]
        if words := token.split():
            scheme = ["Bearer"] if len(words) == 1 else []
            self._headers.append(("Authorization", " ".join(scheme + words)))
        elif parts.username is not None:
            pair = f"{unquote(parts.username)}:{unquote(parts.password or '')}"
            token = b64encode(pair.encode()).decode("ascii")
            self._headers.append(("Authorization", f"Basic {token}"))

    async def send(self, message: bytes) -> None:
        """Post an event."""
        try:
            answer = await self._client.request("POST", self._path, self._headers, message)
        except HttpFailedError as error:
            raise without_answer(error) from error
        if not 200 <= answer.status < 300:
            is_declined = 400 <= answer.status < 500 and answer.status not in _BUSY
            failure = TaskDeclinedError if is_declined else TaskFailedError
            raise failure(f"{self._client.host} answered {answer.status}")

    async def aclose(self) -> None:
        """Close the connection."""
        await self._client.aclose()


_KINDS: Mapping[str, type[Webhook] | type[RedisTarget] | type[AmqpTarget]] = {
    "amqp": AmqpTarget,
    "amqps": AmqpTarget,
    "http": Webhook,
    "https": Webhook,
    "redis": RedisTarget,
}


def make_target(world: World, url: str, timeout_s: float) -> Target:
    """Return the target at a URL that the settings accept."""
    return _KINDS[urlsplit(url).scheme](world, url, timeout_s)
