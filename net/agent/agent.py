"""Follows control: asks what is wanted, has it carried out, and tells what came of it.

Most clouds on a laptop never have a guest. So what reaches for the kernel is imported, and the host
is prepared, when the first document comes.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

import trio

from atoll.agent import liveness
from atoll.agent.loop import SyncLoop
from atoll.agent.revisions import Version
from atoll.bus import Body, Bus, Message
from atoll.errors import RefusedError
from atoll.failures import Failure
from atoll.log import get_logger
from atoll.world import World
from net.agent.heartbeat import Watch
from net.agent.kernel.notifications import watch_table
from net.agent.metadata_proxy import Answering
from net.agent.report import Plugged, Report
from net.protocol.host_names import host_table

if TYPE_CHECKING:
    from net.agent.host import Host
    from net.agent.monitor import Observer

CONTROL = "net"
"""Where control answers agents: what is "wanted", what they "report", and their "beat"."""

CHANGED = "net.changed"
"""The topic that wakes the agents of some hosts."""

GATHER_S = 0.1
"""Changes that come within this time are carried out together."""

RETRY_S = 2.0
"""After which what went wrong is tried again, what is new is said again, and servers are asked."""

_START = Version(epoch=-1, revision=0)

log = get_logger()


class Agent:
    """Keeps one host as control wants it."""

    def __init__(
        self,
        prepare: Callable[[], Host],
        name: str,
        bus: Bus,
        world: World,
        interval_s: float,
        about: Body | None = None,
    ) -> None:
        """Know nothing yet.

        Args:
            prepare: makes the host ready, and returns what looks after it; raises `RefusedError`
                where it cannot have networks.
            bus: leads to control.
            world: its threads.
            interval_s: how often everything is looked at, though nothing was changed.
            about: what control is told of the host: its address, zone, physical networks, plug-in.
        """
        self._prepare = prepare
        self._host: Host | None = None
        self._observer: Observer | None = None
        self._observed: Body = {}
        self._about = {"about": about} if about else {}
        self._watch = Watch(self._call)
        self._name = name
        self._bus = bus
        self._world = world
        self._interval_s = interval_s
        self._version = _START  # how far we have followed control
        self._refused: dict[str, str] = {}
        self._report = Report({}, {}, ())
        self._told: Mapping[str, int] = {}
        self._is_told = True
        self._answering = Answering(self._call)
        self._loop = SyncLoop(bus, name, group=f"{CONTROL}.{name}", topic=CHANGED)
        self._poll_at = self._check_at = -math.inf
        self._settled = trio.Event()
        self._touching = trio.Lock()  # held by who changes the host

    async def run(self) -> None:
        """Follow control for ever. On cancel: the kernel stays as it is.

        Raises:
            RefusedError: this host cannot have networks, and is to have some.
        """
        try:
            await self._follow()
        finally:
            self._close()

    async def _follow(self) -> None:
        async with trio.open_nursery() as nursery:
            await nursery.start(self._loop.listen)
            nursery.start_soon(self._answering.run)
            nursery.start_soon(self._watch.run)
            nursery.start_soon(self._guard)
            await nursery.start(self._bus.serve, f"{CONTROL}.{self._name}", self._probe)
            await self._loop.run(self._sync, debounce_s=GATHER_S)

    async def _sync(self, was_woken: bool) -> float:
        """Poll control and check the kernel as far as each is due; return the next delay."""
        now, changed = trio.current_time(), set()
        if was_woken or now >= self._poll_at:
            self._poll_at = now + liveness.NET.report_s
            changed = await self._ask()
        await self._settle(None if now >= self._check_at else changed)
        if now >= self._check_at:
            self._check_at = trio.current_time() + self._interval_s
        if not self._is_told:
            await self._tell()
        due_s = max(0.0, min(self._check_at, self._poll_at) - trio.current_time())
        return min(due_s, RETRY_S) if self._host else due_s

    async def port(self, id_: str) -> Plugged:
        """Return a guest's port as soon as its rules stand. On cancel: nothing happens."""
        while self._host is None or (port := self._host.ports.get(id_)) is None:
            settled = self._settled
            self._loop.wake()  # control may have told others of it first
            await settled.wait()
        return port

    def why_not(self, port: str) -> str:
        """Return why a port is not ready."""
        problems = self._report.problems
        for id_, network in self._host.networks().items() if self._host else ():
            if any(one.id == port and one.is_here for one in network.ports):
                reason = problems.get(id_) or problems.get("plugin") or "it is still being made"
                return f"Network {id_} is not ready on this host: {reason}."
        return f"Control does not want port {port} on this host."

    async def inspect(self, subject: str) -> list[Mapping[str, object]]:
        """Return the rows of a subject of `atoll net`. On cancel: nothing happens.

        Raises:
            KeyError: there is no such subject.
        """
        async with self._touching:
            if self._host is None:
                return []
            from net.agent.status import SUBJECTS

            report = replace(self._report, problems={**self._refused, **self._report.problems})
            rows = SUBJECTS[subject](self._host, report)
            return await self._world.threads.run(lambda: list(rows))

    async def withdraw(self, remove: Callable[[], None]) -> None:
        """Forget everything, and have it removed; what is wanted later is made anew.

        On cancel: the removal goes on.

        Args:
            remove: removes what is on the host; it blocks.
        """
        async with self._touching:
            self._close()
            self._host = self._observer = None
            self._version = _START
            self._report, self._told = Report({}, {}, ()), {}
            self._answering.offer({})
            await self._world.threads.run(remove)

    def _close(self) -> None:
        for part in (self._host, self._observer):
            if part is not None:
                part.close()

    async def _settle(self, ids: set[str] | None) -> None:
        """Have the kernel agree in some things or in all, and see how the servers do."""
        async with self._touching:
            self._is_told &= ids is not None
            if (host := self._host) is None or self._observer is None:
                return
            if ids is None or ids or host.unsettled:
                due = None if ids is None else ids | host.unsettled
                self._report = await self._world.threads.run(host.settle, due)
                self._answering.offer(host.doors)
                self._settled.set()
                self._settled, self._is_told = trio.Event(), False
            observed = await self._world.threads.run(self._observer.look, trio.current_time())
            self._is_told &= observed == self._observed
            self._observed = observed

    async def _guard(self) -> None:
        """Load the host's own rules again as soon as somebody has changed or flushed them."""
        while self._host is None:
            await self._settled.wait()
        from net.agent.host import UPLINKS

        async def repair() -> None:
            async with self._touching:
                if self._host is None or await self._world.threads.run(self._host.has_own_rules):
                    return
            await self._settle({UPLINKS})

        await watch_table(host_table(self._host.cloud), repair)

    async def _probe(self, message: Message) -> Body:
        """Tell whether a port has a guest, and whether that answers at an address."""
        asked = message.body["probe"]
        if self._observer is None:
            return {"is_attached": False, "answers": False}
        names = (str(asked[name]) for name in ("network", "port", "address"))
        return await self._observer.probe(self._world, *names)

    def status(self) -> Mapping[str, object]:
        """Return how things stand, for `atoll status`."""
        problems = {**self._refused, **self._report.problems}
        return {
            "networks": len(self._report.done),
            "ports": len(self._host.ports) if self._host else 0,
            **({"problems": problems} if problems else {}),
            **({"unknown": len(self._report.unknown)} if self._report.unknown else {}),
        }

    async def _call(self, question: Body) -> Body:
        """Return what control answers this host."""
        told = {"host": self._name, **question}
        return await self._bus.call(CONTROL, told, deadline_s=liveness.CALL_DEADLINE_S)

    async def _ask(self) -> set[str]:
        """Take the documents that changed; return of what."""
        changed: set[str] = set()
        try:
            while True:
                answer = await self._call({"wanted": self._version._asdict(), **self._about})
                self._watch.follow(answer.get("watch", ()))
                if answer["documents"]:
                    async with self._touching:
                        changed |= await self._take(answer["documents"])
                self._version = Version(int(answer["epoch"]), int(answer["revision"]))
                if not answer["more"]:
                    return changed
        except (Failure, KeyError, TypeError, ValueError) as error:
            log.warning("cannot ask what is wanted", reason=str(error))
            return changed

    async def _take(self, bodies: Sequence[object]) -> set[str]:
        """Take documents; return of what they are, but for those that are refused."""
        if self._host is None:
            try:
                self._host = await self._world.threads.run(self._prepare)
            except RefusedError as error:
                self._refused["host"] = str(error)
                await self._tell()
                raise
        from net.agent.monitor import Observer
        from net.protocol.networks import parse

        self._observer = self._observer or Observer(self._host)
        self._is_told = False
        changed = set()
        for body in bodies:
            try:
                document = parse(body)
                self._host.take(document)
            except ValueError as error:
                id_ = str(body.get("id")) if isinstance(body, dict) else "?"
                self._refused[id_] = str(error)
                log.error("a document is refused", id=id_, reason=str(error))
            else:
                self._refused.pop(document.id, None)
                changed.add(document.id)
        return changed

    async def _tell(self) -> None:
        """Tell control how things stand, and what was carried out since it heard of us last."""
        report = self._report
        done = {id_: at for id_, at in report.done.items() if self._told.get(id_) != at}
        told = {
            "epoch": self._version.epoch,
            "done": done,
            "problems": {**self._refused, **report.problems},
            "unknown": list(report.unknown),
            **self._observed,
        }
        try:
            await self._call({"report": told})
            self._told, self._is_told = report.done, report is self._report
        except Failure as error:
            log.warning("cannot tell how things stand", reason=str(error))
