"""One role instance: its current process, its channel and its sockets."""

from __future__ import annotations

import signal
import socket
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

import trio

from atoll.config import SupervisorSettings
from atoll.data_folder import DataFolder
from atoll.log import get_logger
from atoll.registry import CLIENTS_ROLE, IDLING_ROLES
from atoll.role import LaunchSpec
from atoll.roles import RoleInstance
from atoll.supervisor.alarm import Alarm
from atoll.supervisor.channel import Channel, Message, pair
from atoll.supervisor.forks import ForkedProcess, fork
from atoll.supervisor.hung import hang_up, waits
from atoll.supervisor.policy import ALIVE, InstanceState, Liveness, Phase
from atoll.supervisor.sockets import Address
from atoll.supervisor.starvation import Starvation
from atoll.ticking import IDLE_TICK_S, note_activity, rest
from atoll.together import cancel_when
from atoll.world import Clock

WATCH_INTERVAL_S = 0.25
ALARM_INTERVAL_S = 1.0
QUEUE_HOLD_S_MAX = 1.0
LAST_WORDS_S = 1.0
RELOAD_S_MAX = 10.0
KILL_GRACE_S = 2.0
EXIT_NOT_STARTED = 127

log = get_logger()


@dataclass(frozen=True, slots=True)
class ChildContext:
    """What all processes of a cloud have in common.

    Attributes:
        data: the data folder.
        registry: the module that names the roles.
        config_fd: descriptor of an in-memory file with the settings. It is not on disk, because a
            cloud must be able to start on a full disk so that users can delete something.
        forks: socket of the process that forks roles, if there is one; see
            `atoll.supervisor.forks`.
    """

    data: Path
    registry: str
    config_fd: int
    forks: Path | None = None


class Child:
    """A role instance, through all of its successive processes.

    Attributes:
        instance: its declaration.
        life: its state.
        status: what its process last reported.
        reason: why it refused to serve, or why it was last killed.
        is_retired: whether it must not run any more, though the cloud does.
        is_restarting: whether a new child takes its place once it is retired.
    """

    def __init__(
        self,
        instance: RoleInstance,
        addresses: Sequence[Address],
        settings: SupervisorSettings,
        clock: Clock,
        changed: Callable[[], None],
        cloud_starved_s: Callable[[float], float] = lambda _now_s: 0.0,
        used: Callable[[], None] = lambda: None,
    ) -> None:
        """Prepare an instance whose first process is due at once.

        Args:
            instance: its declaration.
            addresses: where it listens.
            settings: delays and deadlines.
            clock: monotonic time.
            changed: called after every change of its state.
            cloud_starved_s: `Starvation.total_s` of all processes of the cloud.
            used: called when its process reports that it has served clients of the store.
        """
        self.instance = instance
        self.life = InstanceState.begin(clock.monotonic_s(), is_asleep=instance.starts_asleep)
        self.status: dict[str, object] = {}
        self.reason = ""
        self.is_retired = self.is_restarting = False
        self._addresses = addresses
        self._settings = settings
        self._clock = clock
        self._changed = changed
        self._cloud_starved_s = cloud_starved_s
        self._used = used
        self._alarm = Alarm()
        self._wanted = trio.Event()
        self._starved_at_entry_s = 0.0
        self._starvation: Starvation | None = None
        self._sockets: list[socket.socket] = []
        self._process: trio.Process | ForkedProcess | None = None
        self._channel: Channel | None = None
        self._signs = Liveness(0.0, 0.0)
        self._message_s = 0.0
        self._patience = trio.CancelScope()
        self._asked_to_stop = False
        self._reloaded = trio.Event()
        self._not_reloaded: list[str] = []
        self._last_exit_code = 0
        self._log = log.bind(name=instance.name)

    @property
    def pid(self) -> int | None:
        """The process id, or None if no process is running."""
        return None if self._process is None else self._process.pid

    async def run_once(self, surroundings: ChildContext) -> None:
        """Start a process and watch it until it has exited. On cancel: it is killed.

        Args:
            surroundings: what all processes of the cloud have in common.
        """
        self.life = self.life.started(self._clock.monotonic_s())
        self.reason, self.status, self._wanted = "", {}, trio.Event()
        try:
            self._process, self._channel = await self._spawn(surroundings)
        except OSError as error:
            self._log.error("cannot start a process", error)
            self._after_exit(EXIT_NOT_STARTED)
            return
        now_s = self._clock.monotonic_s()  # only now, as the fork server may have been loading
        doublings = self.life.deaths_in_row if self.instance.may_be_late else 0
        self._signs, self._starvation = Liveness(now_s, now_s, doublings=doublings), None
        self._log.info("started", pid=self._process.pid)
        self._changed()
        try:
            async with trio.open_nursery() as nursery:
                heard_all = trio.Event()
                nursery.start_soon(self._watch)
                nursery.start_soon(self._listen, self._channel, heard_all)
                exit_code = await self._end_of(self._process, surroundings.data)
                with trio.move_on_after(LAST_WORDS_S):
                    await heard_all.wait()
                nursery.cancel_scope.cancel()
        finally:
            self._process.kill()  # no effect if it has exited
            self._channel.close()
            self._process = self._channel = None
            self._reloaded.set()
        self._after_exit(exit_code)

    async def _end_of(self, process: trio.Process | ForkedProcess, data: Path) -> int:
        """Return the exit code of a process; that of SIGKILL if the kernel keeps it from ending.

        A hanging disk keeps every process that accesses it from ending. Another process then takes
        over the work, under a lock of its own. That is safe, because the killed process will never
        run again.
        """
        with trio.CancelScope() as self._patience:
            return await process.wait()
        self._log.error(
            "cannot kill a process that is blocked in the kernel; abandoning it", pid=process.pid
        )
        if not self.instance.is_sole:
            (DataFolder(data).role_locks / f"{self.instance.name}.lock").unlink(missing_ok=True)
        trio.lowlevel.spawn_system_task(_reap, process)
        return -signal.SIGKILL

    async def wait_until_needed(self) -> None:
        """Wait until a sleeping instance must run again."""

        async def watch(sock: socket.socket) -> None:
            await trio.lowlevel.wait_readable(sock)
            self._wanted.set()

        try:
            self._open_sockets()
        except OSError:
            return  # the start tries again, and reports the error
        async with trio.open_nursery() as nursery:
            nursery.start_soon(cancel_when, self._wanted, nursery.cancel_scope)
            for sock in self._sockets:
                nursery.start_soon(watch, sock)
            while self._clock.monotonic_s() < self._alarm.due_s:
                await rest(ALARM_INTERVAL_S)
            self._wanted.set()

    def wake(self) -> None:
        """End the instance's sleep, or else its next one, which may have begun unnoticed."""
        if self.instance.may_sleep:
            self._wanted.set()

    def record_use(self) -> None:
        """Record that the store has served clients."""
        if self.instance.may_sleep:
            self._alarm = self._alarm.used(self._clock.monotonic_s())

    async def enter(self) -> None:
        """Let the process enter its ``main``."""
        if self._channel is not None:
            now_s = self._clock.monotonic_s()
            self._signs = self._signs.let_in(now_s)
            self._starved_at_entry_s = self._cloud_starved_s(now_s)
            await self._channel.send({"enter": self._last_exit_code})

    async def set_idle(self, *, idle: bool) -> None:
        """Notify the process that the node has become idle, or active."""
        is_concerned = self.instance.role in IDLING_ROLES or self.instance.may_sleep
        if self._channel is not None and is_concerned:
            if idle and not self.life.is_asleep:  # it has been awake for long since any `wake`
                self._wanted = trio.Event()
            with trio.move_on_after(LAST_WORDS_S):
                await self._channel.send({"idle": idle})

    async def reload(self, files: Mapping[str, str]) -> list[str]:
        """Have the process log to the current log files, and read files again that people edit.

        Args:
            files: see `atoll.supervisor.log_file.log_files`.

        Returns:
            The files that it could not use. If the process ends meanwhile, its successor reads all
            files.
        """
        if self._channel is None:
            return []
        self._reloaded, self._not_reloaded = trio.Event(), []
        await self._channel.send({"reload": files}, [int(number) for number in files])
        with trio.move_on_after(RELOAD_S_MAX) as waiting:
            await self._reloaded.wait()
        if waiting.cancelled_caught:
            return [f"{self.instance.name} does not answer"]
        return self._not_reloaded

    async def stop(self, deadline_s: float) -> None:
        """Ask the process to finish; kill it if that takes too long.

        Args:
            deadline_s: how long it may take.
        """
        self._asked_to_stop = True
        self._close_sockets()
        if self._channel is not None:
            await self._channel.send({"stop": deadline_s})
            await trio.sleep(deadline_s + KILL_GRACE_S)  # cancelled when the process exits
            self.kill(f"still there {deadline_s:g} s after it was asked to stop")

    def kill(self, reason: str) -> None:
        """Kill the process; also end its connections and keep its sockets from accepting new ones.

        Otherwise clients would wait for a process that cannot end because its disk hangs.
        """
        if self._process is not None:
            self.reason = reason
            self._log.warning("killing", pid=self._process.pid, reason=reason)
            for sock in self._sockets:
                sock.shutdown(socket.SHUT_RDWR)
            self._close_sockets()
            hang_up(self._process.pid)
            self._process.kill()
            if self._asked_to_stop or not self.instance.is_sole:
                self._patience.deadline = trio.current_time() + KILL_GRACE_S

    def end(self) -> None:
        """Note that no further process must be started."""
        self._close_sockets()
        self.life = self.life.stopped(self._clock.monotonic_s())
        self._changed()

    async def _spawn(self, around: ChildContext) -> tuple[trio.Process | ForkedProcess, Channel]:
        ours, theirs = pair()
        try:
            self._open_sockets()
            sockets = tuple(sock.fileno() for sock in self._sockets)
            one = self.instance
            spec = LaunchSpec(
                one.role,
                one.name,
                one.index,
                around.data,
                around.registry,
                around.config_fd,
                theirs.fileno(),
                sockets,
            )
            process = await _start(spec, None if one.is_fresh else around.forks)
        except BaseException:
            ours.close()
            raise
        finally:
            theirs.close()
        return process, Channel(ours)

    async def _listen(self, channel: Channel, heard_all: trio.Event) -> None:
        """Process the messages of a process until its channel ends."""
        try:
            while (message := await channel.receive()) is not None:
                self._signs = self._signs.heard(self._clock.monotonic_s())
                self._starvation = None
                self._note(message)
        except ValueError:
            self.kill("spoke no JSON on its channel")
        heard_all.set()

    def _note(self, message: Message) -> None:
        self._message_s = self._clock.monotonic_s()
        if "active" in message:
            note_activity()
            if self.instance.role == CLIENTS_ROLE:
                self._used()
        if "status" in message:
            self.status = message["status"]
        if "refused" in message:
            self.reason = str(message["refused"])
        if "reloaded" in message:
            self._not_reloaded = message["reloaded"]
            self._reloaded.set()
        if "ready" in message:
            self._signs = self._signs.became_ready()
            self.life = self.life.became_ready(self._clock.monotonic_s())
            self._changed()

    async def _watch(self) -> None:
        """Kill the process if it is silent for too long or does not become ready."""
        while True:
            due_s = self._clock.monotonic_s() + WATCH_INTERVAL_S
            await rest(WATCH_INTERVAL_S)
            now_s = self._clock.monotonic_s()
            if now_s - self._message_s > IDLE_TICK_S + LAST_WORDS_S:
                note_activity()  # the long pauses of an idle node would excuse its silence for ever
            if now_s - due_s > WATCH_INTERVAL_S:
                self._signs = self._signs.excused(now_s, now_s - due_s)
            if self._process is not None and self._signs.may_be_hung(now_s, self._settings):
                self._signs = self._signs.seen(now_s, waits(self._process.pid))
            self._measure_starvation(now_s)
            reason = self._signs.kill_reason(now_s, self._settings)
            if reason is not None and not self._asked_to_stop:
                self.kill(reason)
                await trio.sleep(KILL_GRACE_S)  # cancelled when the process exits
                self.life = self.life.held()
                self._changed()
                return

    def _measure_starvation(self, now_s: float) -> None:
        """Sample only while a deadline is running out, so that a healthy process costs nothing."""
        pid, silence_s_max = self.pid, self._settings.silence_s_max
        if pid is not None and now_s - self._signs.heard_s >= silence_s_max / 3:
            if self._starvation is None:  # a starved guest does not explain its agent's silence
                self._starvation = Starvation(lambda: [pid], silence_s_max, descendants=False)
            self._signs = replace(self._signs, starved_s=self._starvation.total_s(now_s))
        if not self._signs.ready and self._signs.let_in_s is not None:
            starved_s = self._cloud_starved_s(now_s) - self._starved_at_entry_s
            self._signs = replace(self._signs, start_starved_s=starved_s)

    def _after_exit(self, exit_code: int) -> None:
        """Decide what to do after the process has exited."""
        self._last_exit_code = exit_code
        now_s = self._clock.monotonic_s()
        stopping, settings = self._asked_to_stop, self._settings
        self.life = self.life.exited(now_s, exit_code, stopping=stopping, settings=settings)
        if self.life.is_asleep:
            self._alarm = self._alarm.fell_asleep(now_s)
            self._log.info("stopped until it is needed again")
        elif self.life.phase is Phase.WAITING:
            delay_s = self.life.due_s - now_s
            self.reason = self.reason or _how(exit_code)
            self._log.error("died", reason=self.reason, restart_in_s=round(delay_s, 3))
            if delay_s > QUEUE_HOLD_S_MAX:  # refuse clients at once instead of letting them wait
                self._close_sockets()
        elif self.life.phase is Phase.REFUSED:
            self._log.error("refuses to serve", reason=self.reason)
        else:
            self._log.info("stopped", exit_code=exit_code)
        self._changed()

    def _open_sockets(self) -> None:
        if not self._sockets:
            self._sockets = [address.open() for address in self._addresses]

    def _close_sockets(self) -> None:
        for sock in self._sockets:
            sock.close()
        self._sockets = []

    def report(self) -> dict[str, object]:
        """Return what `atoll status` shows about this instance."""
        now_s = self._clock.monotonic_s()
        is_sleeping = self.life.is_asleep and self.life.phase not in ALIVE
        return {
            "name": self.instance.name,
            "role": self.instance.role,
            "phase": (Phase.RUNNING if self.life.serves else self.life.phase).value,
            "since_s": round(now_s - self.life.since_s, 3),
            "pid": self.pid if self.life.phase in ALIVE else None,
            "deaths": self.life.deaths,
            "reason": self.reason,
            "status": {"is_asleep": True} if is_sleeping else self.status,
        }


async def _start(spec: LaunchSpec, forks: Path | None) -> trio.Process | ForkedProcess:
    """Start the process of a role; by fork, if that is possible."""
    if forks is not None:
        try:
            return await fork(forks, spec)
        except OSError as error:
            log.warning(
                "cannot fork a process; starting a new interpreter",
                name=spec.name,
                reason=str(error),
            )
    # -P: a folder in the operator's working directory that has the name of one of our packages must
    # not be imported instead of it. The process gets its own process group, so that Ctrl-C reaches
    # only the supervisor.
    return await trio.lowlevel.open_process(
        [sys.executable, "-P", "-m", "atoll.role", *spec.arguments()],
        pass_fds=(spec.config_fd, spec.channel_fd, *spec.socket_fds),
        process_group=0,
    )


async def _reap(process: trio.Process | ForkedProcess) -> None:
    """Wait for an abandoned process, so that it does not stay a zombie if it ever ends."""
    with suppress(OSError, ValueError):
        await process.wait()


def _how(exit_code: int) -> str:
    """Return in words how a process ended."""
    if exit_code < 0:
        return f"ended by {signal.Signals(-exit_code).name}"
    return f"ended with exit code {exit_code}"
