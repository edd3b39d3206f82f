"""The interface between the supervisor and the roles; both sides import this and little else."""

from __future__ import annotations

import socket
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

import trio

from atoll.config import Config
from atoll.metrics import Metrics
from atoll.registry import REGISTRY_MODULE
from atoll.world import World

EXIT_REFUSED = 78  # EX_CONFIG of sysexits.h: restarting cannot help
EXIT_ASLEEP = 75  # EX_TEMPFAIL: start it again when it is needed


@dataclass(frozen=True, slots=True)
class RoleInstance:
    """One process of a cloud.

    Attributes:
        role: a key of `atoll.registry.ROLES`.
        name: unique within the data folder, such as "disk-0"; stable over restarts.
        index: its number among the instances of its role, from 0.
        after: names of the instances that must be ready before this one enters its ``main``, and
            that stop only after this one has stopped. All processes start at once and import in
            parallel; only the entry to ``main`` waits.
        listen: addresses ("host:port") on which this instance gets a listening socket of its own.
            Connections to an address are spread over all the instances that name it. A path is
            a Unix socket, for one instance.
        is_sole: no other process may replace it before it has ended, not even if it was killed and
            a hanging disk keeps it from ending.
        is_missed: whether a cloud cannot serve without at least one instance of the role.
        is_fresh: whether it is always started as a new program, and never forked from a shared
            process, because it has more privileges than others.
        may_be_late: whether the other roles go on serving if this one is slow to start. Each of its
            attempts gets twice the time of the one before.
        may_sleep: whether its process may exit while it is unused; see `RoleContext.fall_asleep`.
        starts_asleep: whether its first process is started only by a connection.
    """

    role: str
    name: str
    index: int = 0
    after: tuple[str, ...] = ()
    listen: tuple[str, ...] = ()
    is_sole: bool = False
    is_missed: bool = True
    is_fresh: bool = False
    may_be_late: bool = False
    may_sleep: bool = False
    starts_asleep: bool = False


class ScreenLine(NamedTuple):
    """A line of the start screen.

    Attributes:
        label: the left column.
        text: an address or a command. `{atoll}`, `{data}` and `{folder}` stand for the program, the
            flag `--data` if it is needed, and the data folder.
        probe: a URL that must answer before the line is printed.
        is_dashboard: whether a sign-in link replaces the address on a terminal.
    """

    label: str
    text: str
    probe: str = ""
    is_dashboard: bool = False


@dataclass(frozen=True, slots=True)
class Bootstrap:
    """The processes that one layer needs, once its data has been created or found.

    Attributes:
        instances: the processes to run.
        screen: lines of the start screen: endpoints, credentials, an example to copy.
        problems: what this machine is missing, each with the remedy. The start screen shows them.
    """

    instances: tuple[RoleInstance, ...] = ()
    screen: tuple[ScreenLine | str, ...] = ()
    problems: tuple[str, ...] = ()


Prepare = Callable[[Config, Path, World], Bootstrap]
"""Creates what is missing below the data folder.

It is called on every start, so it must be repeatable.

The ``server.listen`` of the given configuration has the real port, even if port 0 was requested.
"""


ReadAgain = Callable[[], Awaitable[None]]
"""Reads files again that people edit, and applies them.

Raises OperatorError or DiskError if they cannot be used. The former content then stays in force.
"""


def _no_status() -> Mapping[str, object]:
    return {}


@dataclass(slots=True, kw_only=True)
class RoleContext:
    """Everything that a role receives: ``async def main(context: RoleContext) -> None``.

    When `stopping` is set, a role finishes the work under way and returns from ``main``. It is
    cancelled if that takes longer than `stop_deadline_s`.

    Attributes:
        config: the settings, the same in every process of the cloud.
        data: the data folder.
        world: clock, random numbers, disk and network.
        index: its number among the instances of its role, from 0.
        registry: the module that lists what the layers contribute.
        last_exit_code: the exit code of this instance's previous process, negative for a signal; 0
            for the first process.
        metrics: what this process counts; published once a second.
        sockets: listening sockets, non-blocking, in the order of `RoleInstance.listen`.
        stopping: set when the role should finish.
        stop_deadline_s: how long it may take to finish.
        status: called once a second for `atoll status`; returns small JSON values. Set it in
            ``main``; counts and sizes only, never secrets.
        status_pause: given the usual pause between two calls of `status`, returns the one to take.
        reloads: called one after the other when the operator asks to read files again.
        is_ready: set by `ready`.
        is_node_idle: see `atoll.ticking`; always false unless the role idles or may sleep.
        is_falling_asleep: set by `fall_asleep`.
    """

    config: Config
    data: Path
    world: World
    name: str
    index: int = 0
    registry: str = REGISTRY_MODULE
    last_exit_code: int = 0
    metrics: Metrics = field(default_factory=Metrics)
    sockets: list[socket.socket] = field(default_factory=list)
    stopping: trio.Event = field(default_factory=trio.Event)
    stop_deadline_s: float = 10.0
    status: Callable[[], Mapping[str, object]] = _no_status
    status_pause: Callable[[float], float] = float
    reloads: list[ReadAgain] = field(default_factory=list)
    is_ready: trio.Event = field(default_factory=trio.Event)
    is_node_idle: bool = False
    is_falling_asleep: bool = False

    @property
    def has_slept(self) -> bool:
        """Whether the previous process of this instance exited only because it was unused."""
        return self.last_exit_code == EXIT_ASLEEP

    def ready(self) -> None:
        """Report that this instance serves; instances that come after it may then enter."""
        self.is_ready.set()

    def fall_asleep(self) -> None:
        """Stop this process. The next connection to one of its sockets starts another."""
        if not self.stopping.is_set():
            self.is_falling_asleep = True
            self.stopping.set()
