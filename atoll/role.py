"""The process of one role instance; started by the supervisor as ``python -m atoll.role``.

It takes its lock, imports its role, and waits for the supervisor's "enter". Then it runs the role's
``main`` until the supervisor tells it to stop, or is gone. It never outlives its supervisor by
longer than it takes to finish the work under way.
"""

from __future__ import annotations

import gc
import resource
import signal
import socket
import sys
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import trio

from atoll import log as logging
from atoll.config import Config, LogSettings, MetricsSettings, ProcessSettings, ServerSettings
from atoll.control.location import settle
from atoll.data_folder import DataFolder
from atoll.errors import OperatorError, RefusedError, explain
from atoll.freed_memory import cpu_time_s, keep_freed_memory, release_freed_memory
from atoll.large_pages import suspend_large_pages, use_large_pages
from atoll.metrics.location import metrics_folder
from atoll.metrics.retrying_publisher import RetryingPublisher
from atoll.metrics.table import PROCESS_COLLECTED, PROCESS_CPU, PROCESS_MEMORY
from atoll.privileges.dropping import drop_privileges
from atoll.registry import IDLING_ROLES, PRELOADS, PRIVILEGED_ROLES, load, load_registry
from atoll.roles import EXIT_ASLEEP, EXIT_REFUSED, RoleContext
from atoll.supervisor.channel import DESCRIPTORS, Channel, encode_message
from atoll.supervisor.lock import HeldError, Lock
from atoll.supervisor.log_file import adopt_log_files
from atoll.ticking import activity_count, rest, set_idle, share_ticks
from atoll.together import first_error
from atoll.world import DiskError, World, real_world

EXIT_CRASHED = 1
STATUS_INTERVAL_S = 1.0
FAILURE_LENGTH_MAX = 1000
_COMMAND_NAME_LENGTH_MAX = 15

log = logging.get_logger()

RoleMain = Callable[[RoleContext], Awaitable[None]]


@dataclass(frozen=True, slots=True)
class LaunchSpec:
    """What the supervisor starts a process with, passed as its command line.

    Attributes:
        role: a key of the registry's ROLES.
        index: its number among the instances of its role.
        data: the data folder.
        registry: the module that names the roles.
        config_fd: the settings, as `Config.dump` writes them.
        channel_fd: this process's end of the control channel.
        socket_fds: listening sockets.
    """

    role: str
    name: str
    index: int
    data: Path
    registry: str
    config_fd: int
    channel_fd: int
    socket_fds: tuple[int, ...] = ()

    def arguments(self) -> list[str]:
        """Return the command line after ``python -m atoll.role``."""
        fds = (self.config_fd, self.channel_fd, *self.socket_fds)
        rest = map(str, (self.index, self.data, self.registry, *fds))
        return [self.role, self.name, *rest]

    @classmethod
    def parse(cls, arguments: list[str]) -> LaunchSpec:
        """Parse the command line that `arguments` returned.

        Raises:
            ValueError: the arguments do not have that form.
        """
        role, name, index, data, registry, *fds = arguments
        config_fd, channel_fd, *socket_fds = map(int, fds)
        return cls(
            role, name, int(index), Path(data), registry, config_fd, channel_fd, tuple(socket_fds)
        )


def main(arguments: list[str]) -> int:
    """Run one role instance; return the exit code."""
    try:
        spec = LaunchSpec.parse(arguments)
    except ValueError:
        logging.fatal("atoll.role is started by `atoll up`, not by hand")
        return 2
    signal.signal(signal.SIGHUP, signal.SIG_IGN)  # SIGHUP is meant for the supervisor
    folder = DataFolder(spec.data)
    world = real_world()
    registry = load_registry(spec.registry)
    Path("/proc/self/comm").write_text(f"atoll:{spec.name}"[:_COMMAND_NAME_LENGTH_MAX])
    try:
        text = Path(f"/proc/self/fd/{spec.config_fd}").read_bytes()  # with its own file offset
        config = Config.parse(text, where="the supervisor", sections=registry.CONFIG_SECTIONS)
        config = settle(config, world.disk, spec.data)
        logging.configure(config[LogSettings], spec.name, world.clock)
        logging.use_files(config[LogSettings], folder)
        sys.setswitchinterval(config[ProcessSettings].gil_switch_interval_s)
        gc.set_threshold(config[ProcessSettings].collect_after_objects)
        keep_freed_memory()
        if config[ProcessSettings].large_pages:
            use_large_pages()
        lock = Lock(folder.role_locks / f"{spec.name}.lock")
    except (OperatorError, HeldError, OSError, ValueError) as error:
        log.error("cannot start", error)
        return EXIT_CRASHED
    try:
        process = RoleProcess(spec, config, world)
        role_main = load(registry.ROLES[spec.role])
        if spec.role not in PRIVILEGED_ROLES:
            if spec.role in PRELOADS:
                load(PRELOADS[spec.role])(config, registry)
            drop_privileges(config, folder)
        share_ticks(world.random)
        gc.freeze()  # objects created so far live on, so the garbage collector can skip them
        return trio.run(process.live, role_main)
    except Exception as error:
        log.error("role crashed", error)
        return EXIT_CRASHED
    finally:
        lock.release()


class RoleProcess:
    """Runs a role from its supervisor's "enter" to its "stop"."""

    def __init__(self, spec: LaunchSpec, config: Config, world: World) -> None:
        """Take over the sockets that the supervisor passed on."""
        self._channel_socket = socket.socket(fileno=spec.channel_fd)
        self._reported_activity = activity_count()
        self._is_idling = spec.role in IDLING_ROLES
        self._enter = trio.Event()
        self._run_scope = trio.CancelScope()
        self._context = RoleContext(
            config=config,
            data=spec.data,
            world=world,
            name=spec.name,
            index=spec.index,
            registry=spec.registry,
            sockets=[socket.socket(fileno=fd) for fd in spec.socket_fds],
            stop_deadline_s=config[ServerSettings].stop_deadline_s,
        )
        for sock in self._context.sockets:
            sock.setblocking(False)

    async def live(self, role_main: RoleMain) -> int:
        """Run the role; return the exit code."""
        channel = Channel(self._channel_socket)
        exit_code = 0
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._obey_supervisor, channel, nursery)
            nursery.start_soon(self._obey_signals)
            nursery.start_soon(self._limit_stop)
            nursery.start_soon(self._report, channel)
            nursery.start_soon(self._publish)
            nursery.start_soon(release_freed_memory)
            await self._enter.wait()
            if not self._context.stopping.is_set():
                try:
                    with self._run_scope:
                        await role_main(self._context)
                    exit_code = EXIT_ASLEEP if self._context.is_falling_asleep else 0
                except* RefusedError as refusal:
                    reason = str(first_error(refusal))
                    log.error("role refuses to serve", reason=reason)
                    await channel.send({"refused": reason})
                    exit_code = EXIT_REFUSED
            nursery.cancel_scope.cancel()
        return exit_code

    def _stop(self) -> None:
        """Ask the role to finish."""
        self._context.stopping.set()
        self._enter.set()

    async def _limit_stop(self) -> None:
        """Cancel the role if it takes too long to finish."""
        await self._context.stopping.wait()
        self._run_scope.deadline = trio.current_time() + self._context.stop_deadline_s

    async def _obey_supervisor(self, channel: Channel, nursery: trio.Nursery) -> None:
        """Enter, reload and stop when the supervisor says so; also stop when it is gone."""
        while (message := await channel.receive(takes_descriptors=True)) is not None:
            if "stop" in message:
                self._context.stop_deadline_s = float(message["stop"])
                self._stop()
            elif "idle" in message:
                self._follow_node(is_idle=message["idle"])
            elif "reload" in message:
                adopt_log_files(message["reload"], message.get(DESCRIPTORS, ()))
                nursery.start_soon(self._reload, channel)
            else:
                self._context.last_exit_code = int(message["enter"])
                self._enter.set()
        if not self._context.stopping.is_set():
            log.warning("the supervisor is gone; stopping")
        self._stop()

    def _follow_node(self, *, is_idle: bool) -> None:
        """Adapt to a node that has become idle, or active."""
        self._context.is_node_idle = is_idle
        if self._is_idling:
            is_idle = is_idle and activity_count() == self._reported_activity
            set_idle(idle=is_idle, on_activity=self._wake_supervisor)
            suspend_large_pages(wanted=is_idle)

    def _wake_supervisor(self) -> None:
        """Do not wait for the next status: a hung disk may block the event loop before that."""
        with suppress(OSError):
            self._channel_socket.send(encode_message({"active": True}), socket.MSG_DONTWAIT)

    async def _reload(self, channel: Channel) -> None:
        """Have the role read files again that people edit."""
        failures = []
        for read_again in self._context.reloads:
            try:
                await read_again()
            except (OperatorError, DiskError, OSError) as error:
                failures.append((explain(error) or str(error))[:FAILURE_LENGTH_MAX])
                log.error("reload failed; keeping the previous configuration", reason=failures[-1])
        await channel.send({"reloaded": failures})

    async def _obey_signals(self) -> None:
        """Stop on SIGTERM. Ignore Ctrl-C, which the supervisor handles."""
        with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals:
            async for number in signals:
                if number == signal.SIGTERM:
                    self._stop()

    async def _report(self, channel: Channel) -> None:
        """Report the role's status to the supervisor every second, and at once when it is ready."""
        ready = self._context.is_ready
        reported_ready = False
        while True:
            if ready.is_set() and not reported_ready:
                reported_ready = True
                await channel.send({"status": self._status()})  # for the start screen
                await channel.send({"ready": True})
            else:
                before, self._reported_activity = self._reported_activity, activity_count()
                active = {} if before == self._reported_activity else {"active": True}
                await channel.send({"status": self._status(), **active})
            if reported_ready:
                await rest(self._context.status_pause(STATUS_INTERVAL_S))
            else:
                with trio.move_on_after(STATUS_INTERVAL_S):
                    await ready.wait()

    def _status(self) -> dict[str, object]:
        """Return the role's status. An error in computing it must not end the data path."""
        try:
            status = dict(self._context.status())
            encode_message({"status": status, "active": True})  # raises if it is too long
        except Exception as error:
            log.error("status failed", error)
            return {"error": str(error)[:200]}
        return status

    async def _publish(self) -> None:
        """Publish the process's metrics, for ever, once the role is ready."""
        context = self._context
        settings = context.config[MetricsSettings]
        if not settings.enabled:
            return
        await context.is_ready.wait()
        cpu = context.metrics.counter(PROCESS_CPU)
        memory = context.metrics.gauge(PROCESS_MEMORY)
        collected = context.metrics.counter(PROCESS_COLLECTED)
        folder = metrics_folder(context.config, context.data)
        publisher = RetryingPublisher(context.world.disk, context.metrics, folder, context.name)
        try:
            while True:
                cpu[context.name,] = cpu_time_s()
                collected[context.name,] = sum(one["collected"] for one in gc.get_stats())
                with suppress(OSError):  # out of descriptors; the previous value stays
                    memory[context.name,] = _resident_bytes()
                await publisher.publish()
                await rest(settings.publish_interval_s)
        finally:
            if context.is_falling_asleep:  # the values stay visible until the next process starts
                memory[context.name,] = 0
                await publisher.publish()


def _resident_bytes() -> int:
    pages = Path("/proc/self/statm").read_text().split()[1]
    return int(pages) * resource.getpagesize()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
