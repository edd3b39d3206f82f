"""The running orchestration service, shared by its APIs and its engine."""

from __future__ import annotations

import hmac
import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Concatenate, Final, ParamSpec, TypeVar
from weakref import WeakValueDictionary

import trio
from sqlalchemy import Connection

from atoll.aws.regions import Region
from atoll.config import Config
from atoll.crypto.cluster_secret import Secret
from atoll.crypto.sealer import Sealer
from atoll.gil import yielding
from atoll.sql import Database
from atoll.sql.runner import TransactionRunner
from atoll.sql.transaction import SYSTEM, Caller
from atoll.web.operations import Operations
from atoll.world import World, wall_ms
from identity.facade import Identity
from orchestration.service.signal_keys import SignalKeys
from orchestration.service.transaction import SEALED_CONTEXT, Transaction
from orchestration.template.values import derived

_SIGNAL_URL: Final = re.compile(
    r"https?://[\w.:\[\]-]+/orchestration(/v1/signals/([\w-]+)/([0-9a-f]+))", re.ASCII
)

P = ParamSpec("P")
T = TypeVar("T")


@dataclass(frozen=True, slots=True, kw_only=True)
class Clients:
    """Access to the other services, in which stacks create their resources.

    Attributes:
        operations: calls the services' APIs within this process.
        guest_url: the URL at which guests reach this service; empty if they use the public one.
        has_moving_url: see `atoll.web.ServiceContext`.
    """

    identity: Identity
    operations: Operations
    store_url: str
    region: str
    aws_region: Region
    guest_url: str = ""
    has_moving_url: bool = False


class _Runner(TransactionRunner[Transaction]):
    def __init__(
        self, database: Database, world: World, secret: Secret, wake: Callable[..., None]
    ) -> None:
        super().__init__(database)
        self._world = world
        self._sealer = Sealer(secret, SEALED_CONTEXT, world.random)
        self.signal_keys = SignalKeys(secret)
        self._wake = wake

    def new_transaction(self, connection: Connection, caller: Caller) -> Transaction:
        return Transaction(
            connection=connection,
            random=self._world.random,
            now_ms=wall_ms(self._world.clock),
            caller=caller,
            sealer=self._sealer,
            bind_id=self.signal_keys.bind,
        )

    def committed(self, tx: Transaction) -> None:
        if tx.stale:
            self._wake(*tx.stale)


class Orchestration:
    """The orchestration service: transactions, template evaluation and signal URLs.

    Attributes:
        url: the service's public URL, which is the base of signal URLs.
    """

    def __init__(
        self,
        database: Database,
        clients: Clients,
        world: World,
        config: Config,
        secret: Secret,
        url: str,
    ) -> None:
        """Derive the keys for encrypted columns and signal URLs from the cluster's `secret`."""
        self.clients = clients
        self.world = world
        self.config = config
        self.url = url
        self._runner = _Runner(database, world, secret, self.wake)
        self._code = self._runner.signal_keys.code
        self._stale: set[str] = set()
        self._wake_up = trio.Event()
        # More threads would only compete with the event loop for the GIL.
        self._threads = world.threads.limited(1)
        self._turns: WeakValueDictionary[str, trio.Lock] = WeakValueDictionary()

    async def read(
        self, function: Callable[Concatenate[Transaction, P], T], *args: P.args, **kwargs: P.kwargs
    ) -> T:
        """Run a function as `SYSTEM`, because the API authorizes access to stacks itself."""
        with yielding():  # decrypting a large stack, or checking its exports, takes a while
            return await self._runner.read(SYSTEM, function, *args, **kwargs)

    async def write(
        self, function: Callable[Concatenate[Transaction, P], T], *args: P.args, **kwargs: P.kwargs
    ) -> T:
        """Run a function as `SYSTEM`, commit its changes, and return its result.

        On cancel: the changes may have been committed.
        """
        with yielding():
            return await self._runner.write(SYSTEM, function, *args, **kwargs)

    async def compute(self, project_id: str, function: Callable[..., T], *arguments: object) -> T:
        """Parse or evaluate something off the event loop.

        Projects take turns, so one with many expensive requests delays mostly itself.

        On cancel: work that has begun finishes first.
        """
        turn = self._turns.setdefault(project_id, trio.Lock())
        async with turn:
            with yielding():
                return await self._threads.run(function, *arguments)

    def wake(self, *stack_ids: str) -> None:
        """Wake the engine, so that it plans these stacks again."""
        self._stale.update(stack_ids)
        self._wake_up.set()

    async def next_stale(self, timeout_s: float) -> set[str]:
        """Wait for `wake`, and return the ids of the woken stacks; empty after the timeout."""
        with trio.move_on_after(timeout_s):
            await self._wake_up.wait()
        stale, self._stale, self._wake_up = self._stale, set(), trio.Event()
        return stale

    def signal_url(self, resource_id: str, attributes: Iterable[object] = ()) -> str:
        """Return the signed URL that signals a resource without a token.

        After a takeover it stays as in the resource's `attributes`. Otherwise the next update
        would replace the servers that have it in their user data.
        """
        path = f"/v1/signals/{resource_id}/{self._code(resource_id)}"
        for value in attributes if self.clients.has_moving_url else ():
            if (stored := _SIGNAL_URL.fullmatch(str(value))) and stored[1] == path:
                return stored[0]
        return f"{self.url}{path}"

    def for_guests(self, text: str) -> str:
        """Return a text whose signal URLs lead to the address that guests can reach.

        Attributes keep the public URL, because users and alarms signal from outside the guests.
        """
        if not self.clients.guest_url:
            return text

        def translate(url: re.Match[str]) -> str:  # it may name any node
            is_own = self.is_signal_code(url[2], url[3])
            return f"{self.clients.guest_url}{url[1]}" if is_own else url[0]

        return derived(_SIGNAL_URL.sub(translate, text), text)

    def is_signal_code(self, resource_id: str, code: str) -> bool:
        """Return whether the signature in a signal URL is valid for the resource."""
        return hmac.compare_digest(code.encode(), self._code(resource_id).encode())
