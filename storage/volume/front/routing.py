"""Brings calls to the owner of a volume, wherever that is by now.

A write without an answer is sent again, and its first attempt must not arrive after later writes.
So forwarded writes carry a *ticket*. Before it goes on, the sender voids it by getting a new one.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Any, Final

import trio
from typing_extensions import Buffer

from storage.rpc.connection import Reply
from storage.volume.catalog.catalog import Catalog
from storage.volume.catalog.register import Ref, Register
from storage.volume.cluster import Cluster
from storage.volume.errors import FailedError, UnreachableError
from storage.volume.front.owner import Owner

PATIENCE_S: Final = 45.0
SILENCE_S: Final = 3.0
"""An owner may be starting again for so long. Then the volume is taken, if that harms nobody."""
LONG_SILENCE_S: Final = 20.0
"""After this, attachments on other nodes do not protect it."""
RETRY_S_MAX: Final = 0.5
WRITES: Final = ("write", "clear")


class Route:
    """The way from this process to one volume."""

    def __init__(self, ref: Ref, cluster: Cluster, catalog: Catalog, owner: Owner) -> None:
        self.ref = ref
        self._cluster = cluster
        self._catalog = catalog
        self._owner = owner
        self._node: str | None = None
        self._tickets: dict[str, str] = {}
        self._lock = trio.Lock()

    async def call(
        self,
        method: str,
        *arguments: Any,
        data: Buffer = b"",
        doomed: Collection[str] = (),
        patience_s: float = PATIENCE_S,
    ) -> Reply:
        """Call a method of `OwnerService` until an owner answers. On cancel: it may be done.

        Args:
            method: its name.
            arguments: behind the volume and the ticket.
            doomed: tokens of attachments that need not be spared if the owner is silent.
            patience_s: for all of it.

        Raises:
            UnreachableError: none answered in time.
        """
        reason, pause_s = "too few devices answer", 0.0
        silent_since: dict[str, float] = {}
        with trio.move_on_after(patience_s):
            while True:
                try:
                    node = self._node = self._node or await self._find(silent_since, doomed)
                    return await self._call(node, method, arguments, data)
                except (FailedError, UnreachableError) as error:
                    reason, self._node = str(error), None
                await trio.sleep(pause_s)
                pause_s = min(RETRY_S_MAX, 2 * pause_s + 0.005)
        raise UnreachableError(reason)

    async def _find(self, silent_since: dict[str, float], doomed: Collection[str]) -> str:
        register = await self._catalog.get(self.ref)
        node = register.owner or self._choose(register)
        if node in self._cluster.nodes():
            silent_since.clear()
            return node
        silent_s = trio.current_time() - silent_since.setdefault(node, trio.current_time())
        if silent_s < SILENCE_S:
            return node
        if doomed and silent_s > LONG_SILENCE_S:
            doomed = [*doomed, *(one.token for one in register.writing if one.node != node)]
        await self._owner.seize(self.ref, node, doomed)
        return self._cluster.node

    def _choose(self, register: Register) -> str:
        """Return which node should open a volume: one whose guests write to it."""
        nodes = [one.node for one in register.writing if one.node in self._cluster.nodes()]
        return nodes[0] if nodes and self._cluster.node not in nodes else self._cluster.node

    async def _call(self, node: str, method: str, more: tuple[Any, ...], data: Buffer) -> Reply:
        call, own, ref = self._cluster.call, self._cluster.node, tuple(self.ref)
        if method not in WRITES:
            return await call(node, f"volume.{method}", (ref, *more), data)
        if node == own:
            return await call(node, f"volume.{method}", (ref, None, *more), data)
        async with self._lock:
            if node not in self._tickets:
                self._tickets[node] = (await call(node, "volume.ticket", (ref, own))).value
            ticket = self._tickets[node]
        try:
            return await call(node, f"volume.{method}", (ref, (own, ticket), *more), data)
        except BaseException:
            if self._tickets.get(node) == ticket:
                del self._tickets[node]
            raise
