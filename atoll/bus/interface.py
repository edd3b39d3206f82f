"""The interface of every bus, in memory or through a broker; both pass the same tests."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Any, Protocol, TypeAlias

import trio

from atoll.failures import UnavailableError

CONCURRENCY = 16

Body: TypeAlias = Mapping[str, Any]
"""The content of a message: anything that JSON can express."""


@dataclass(frozen=True, slots=True)
class Message:
    """A message as its handler receives it.

    Attributes:
        id: stays the same when the message is delivered again.
        subject: the address that it was sent to, or the topic.
        body: the content.
    """

    id: str
    subject: str
    body: Body


Handler: TypeAlias = Callable[[Message], Awaitable[Body | None]]
"""Processes a message. After a crash or a lost connection the same message may arrive again.

If the handler raises a `Failure`, that is its answer: the caller gets it, and the message is
finished. After any other error a cast or a notification is retried a few times.
"""


class CallTimeoutError(UnavailableError):
    """Nobody answered in time. The requested work may have been done all the same."""

    wire_name = "CallTimeoutError"


class Bus(Protocol):
    """Delivers messages, each at least once."""

    async def call(self, address: str, body: Body, *, deadline_s: float) -> Body:
        """Return the answer of the receiver that serves an address.

        On cancel: it may still do the work.

        Raises:
            CallTimeoutError: there was no answer in time.
            Failure: the handler raised it.
        """

    async def cast(self, address: str, body: Body) -> None:
        """Send a message to the receiver that serves an address, now or later.

        Raises:
            UnavailableError: the bus did not accept the message.
        """

    async def notify(self, topic: str, body: Body) -> None:
        """Notify every group that listens to a topic such as "compute.server.started".

        Raises:
            UnavailableError: the bus did not accept the message.
        """

    async def serve(
        self,
        address: str,
        handler: Handler,
        *,
        concurrency: int = CONCURRENCY,
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        """Handle messages to an address, for ever.

        On cancel: unfinished messages are delivered again.

        Args:
            address: if several receivers serve it, each message goes to one of them.
            handler: handles one message.
            concurrency: how many messages are handled at once.
            task_status: started once messages are queued for this receiver.
        """

    async def listen(
        self,
        group: str,
        pattern: str,
        handler: Handler,
        *,
        concurrency: int = CONCURRENCY,
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        """Handle notifications, for ever. On cancel: unfinished ones are delivered again.

        Args:
            group: each notification goes to one listener of the group.
            pattern: the topics, such as "compute.#"; `*` stands for one word, `#` for any number of
                words.
            handler: handles one notification.
            concurrency: how many notifications are handled at once.
            task_status: started once messages are queued for this listener.
        """
