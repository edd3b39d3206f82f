"""The supervisor: one task per role instance, and the order in which instances start and stop."""

from __future__ import annotations

import json
import os
import signal
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path

import trio

from atoll import BUILD_KIND, linux
from atoll.config import Config, LogSettings, MetricsSettings, ServerSettings, SupervisorSettings
from atoll.crypto.certificate_expiry import ExpiryWatch
from atoll.crypto.transit import Transit, TransitSettings
from atoll.data_folder import DataFolder
from atoll.errors import OperatorError
from atoll.freed_memory import release_freed_memory
from atoll.log import get_logger
from atoll.metrics import Metrics
from atoll.metrics.location import metrics_folder
from atoll.metrics.retrying_publisher import RetryingPublisher
from atoll.metrics.table import MASTER_KEY_AT_RISK, ROLE_DEATHS, ROLE_RUNNING
from atoll.privileges.handover import Handover
from atoll.roles import Bootstrap, RoleInstance
from atoll.supervisor import order
from atoll.supervisor.answer import Answer, Answerer
from atoll.supervisor.child import WATCH_INTERVAL_S, Child, ChildContext
from atoll.supervisor.log_file import limit_log_file, log_files, open_again
from atoll.supervisor.policy import OVER, InstanceState, Phase
from atoll.supervisor.sockets import Address
from atoll.supervisor.starvation import Starvation
from atoll.supervisor.terminal import Terminal
from atoll.ticking import IDLE_AFTER_S, IDLE_TICK_S, activity_count, note_activity, rest, set_idle
from atoll.version import full_version
from atoll.world import DiskError, World

NAME = "supervisor"
TEND_INTERVAL_S = 1.0
RESTART_DELAY_S = 0.5
"""Lets the answer to a request for a restart reach the other node."""

Launcher = Callable[["Supervisor", str, str], Awaitable[Answer]]
"""Answers the questions "settings" and "restart"; see `atoll.up.restart`."""

log = get_logger()


class StartError(Exception):
    """The cloud did not come up in time."""


class Supervisor:
    """Runs the role instances of a cloud until it is told to stop."""

    def __init__(
        self,
        config: Config,
        folder: DataFolder,
        world: World,
        *,
        bootstrap: Bootstrap,
        plan: Callable[[], Awaitable[Bootstrap]],
        addresses: Mapping[str, Address],
        registry: str,
        announce: Callable[[], None],
        forks: Path | None = None,
        handover: Handover | None = None,
        launcher: Launcher | None = None,
    ) -> None:
        """Plan the instances; nothing is started yet.

        Args:
            config: the settings.
            folder: the data folder.
            world: clock, network and disk.
            bootstrap: the processes to run, and the start screen.
            plan: creates missing data and returns a new bootstrap, when a role reports a change.
            addresses: reserved listening addresses, by the names that instances use.
            registry: the module that names the roles.
            announce: called once, when the cloud is up.
            forks: socket of the process that forks roles, if there is one.
            handover: keeps files usable for roles that drop privileges.
            launcher: None if this supervisor is itself a process of another one.

        Raises:
            InvariantError: the bootstrap is inconsistent.
        """
        order.check_instances(bootstrap.instances)
        self._plan = plan
        self._addresses = addresses
        self._lives_nursery: trio.Nursery | None = None
        self._config = config
        self._folder = folder
        self._world = world
        self._handover = handover or Handover(config, folder)
        self._launcher = launcher
        self._transit = Transit(config[TransitSettings], world, folder.root)
        self._certificates = ExpiryWatch(config, folder.root, world)
        self.is_restarting = False
        config_fd = _memory_file(self._handover.config)
        self._surroundings = ChildContext(folder.root, registry, config_fd, forks)
        self._bootstrap = bootstrap
        self._announce = announce
        self._is_up = False
        self._failure: Exception | None = None
        self._stopping = False
        self._change = trio.Event()
        self._log_files = log_files()
        self._reloading = trio.Lock()
        self._planning = trio.Lock()
        self._starvation = Starvation(self._pids, config[SupervisorSettings].ready_deadline_s)
        self._started_s = world.clock.monotonic_s()
        self._version = full_version()  # now, because an upgrade replaces the files
        self._children = {one.name: self._child(one) for one in bootstrap.instances}

    @property
    def config(self) -> Config:
        """The settings, with the values that only this machine could determine."""
        return self._config

    def _child(self, one: RoleInstance) -> Child:
        return Child(
            one,
            [self._addresses[address] for address in one.listen],
            self._config[SupervisorSettings],
            self._world.clock,
            self._changed,
            self._starvation.total_s,
            self._record_use,
        )

    def _record_use(self) -> None:
        for child in self._children.values():
            child.record_use()

    async def _wake(self) -> None:
        """Start the instances that have fallen asleep; return when each is ready or has failed."""
        sleepers = [child for child in self._children.values() if child.instance.may_sleep]
        for child in sleepers:
            child.wake()
        await self._until(lambda: not any(child.life.is_asleep for child in sleepers))

    def _pids(self) -> list[int]:
        return [os.getpid(), *(child.pid for child in self._children.values() if child.pid)]

    async def run(self, stopping: trio.Event | None = None) -> None:
        """Start everything, keep it running, and return when all has stopped.

        Args:
            stopping: if given, setting it stops the cloud; otherwise signals do.

        Raises:
            OperatorError: every instance of a role refused to serve.
            StartError: the cloud did not come up in time.
        """
        async with trio.open_nursery() as nursery:
            if stopping is None:
                await nursery.start(self._obey_signals, nursery)
            else:
                nursery.start_soon(self._obey, stopping)
            await nursery.start(self._transit.run)
            answerer = Answerer(self._world.network, self._folder.socket)
            await nursery.start(answerer.run, self._answer)
            nursery.start_soon(self._come_up)
            nursery.start_soon(self._tend)
            nursery.start_soon(self._certificates.run)
            nursery.start_soon(self._follow_activity)
            nursery.start_soon(release_freed_memory)
            async with trio.open_nursery() as lives:
                self._lives_nursery = lives
                for child in self._children.values():
                    lives.start_soon(self._live, child)
            self._lives_nursery = None
            nursery.cancel_scope.cancel()
        if self._failure is not None:
            raise self._failure

    def stop(self) -> None:
        """Begin to stop. A second call kills all processes."""
        was_restarting, self.is_restarting = self.is_restarting, False  # a stop cancels a restart
        if self._stopping and not was_restarting:
            for child in self._children.values():
                child.kill("told to stop twice")
        self._stopping = True
        self._changed()

    def stop_for_restart(self) -> None:
        """Begin to stop, and set `is_restarting`; raises OperatorError."""

        def begin() -> None:
            self.stop()
            self.is_restarting = True

        self._restart_soon(begin)

    def restart_node(self, name: str, edit: Callable[[Config], Config]) -> None:
        """Restart one of several nodes with other settings; the services restart with the first."""
        if name not in self._children:
            raise OperatorError(f"there is no {name} in {self._folder.root}")

        def begin() -> None:
            config_fd = self._surroundings.config_fd
            fresh = _memory_file(edit(self._handover.config))
            os.dup2(fresh, config_fd, inheritable=False)
            os.close(fresh)
            for key, child in self._children.items():
                if key == name or (name == "node-1" and child.instance.role != "node"):
                    child.is_retired = child.is_restarting = True
            self._changed()

        self._restart_soon(begin)

    def _restart_soon(self, begin: Callable[[], None]) -> None:
        async def delay() -> None:
            await trio.sleep(RESTART_DELAY_S)
            if not self._stopping:
                log.info("restarting")
                begin()

        if self._stopping or not self._is_up or self._lives_nursery is None:
            raise OperatorError("it is starting or stopping")
        self._lives_nursery.start_soon(delay)

    async def reload(self) -> list[str]:
        """Have all processes log to the current log files, and read files again that people edit.

        Returns:
            One line for each file that could not be used. Its former content stays in force.
        """
        failures: set[str] = set()

        async def tell(child: Child) -> None:
            failures.update(await child.reload(self._log_files))

        async with self._reloading, trio.open_nursery() as nursery:
            self._handover.before_reload()
            await self._wake()  # so that an error in a file is reported now
            open_again(self._log_files)
            for child in self._children.values():
                nursery.start_soon(tell, child)
        log.info("reloaded", failures=sorted(failures))
        return sorted(failures)

    async def _plan_again(self) -> None:
        """Start instances that are new, or that refused to serve.

        Stop those that must not run any more.
        """
        async with self._planning:
            if not self._stopping:
                self._bootstrap = await self._plan()
        if self._stopping or self._lives_nursery is None:
            return
        wanted = self._bootstrap.instances
        order.check_instances(wanted)
        for name in self._children.keys() - {one.name for one in wanted}:
            self._children[name].is_retired = True
        for one in wanted:
            child = self._children.get(one.name)
            if child is not None and child.life.phase not in OVER:
                child.instance = one
                child.wake()
                continue
            child = self._children[one.name] = self._child(one)
            self._lives_nursery.start_soon(self._live, child)
        self._changed()

    @property
    def _instances(self) -> list[RoleInstance]:
        return [child.instance for child in self._children.values()]

    @property
    def _lives(self) -> dict[str, InstanceState]:
        return {name: child.life for name, child in self._children.items()}

    def _changed(self) -> None:
        note_activity()
        self._change.set()
        self._change = trio.Event()

    async def _until(self, condition: Callable[[], bool]) -> None:
        """Wait for a condition that depends on the children's states and on `stop`."""
        while not condition():
            await self._change.wait()

    async def _live(self, child: Child) -> None:
        """Run the successive processes of an instance."""
        while True:
            await self._wait_for_start(child)
            if self._stopping or child.is_retired:
                break
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._guide, child)
                await child.run_once(self._surroundings)
                nursery.cancel_scope.cancel()
            if child.life.phase is not Phase.WAITING:
                break
        child.end()
        if child.is_restarting and not self._stopping and self._lives_nursery:
            successor = self._children[child.instance.name] = self._child(child.instance)
            self._lives_nursery.start_soon(self._live, successor)
        elif child.is_retired and self._children.get(child.instance.name) is child:
            del self._children[child.instance.name]

    async def _wait_for_start(self, child: Child) -> None:
        """Wait until the next process of an instance is due, or none must be started any more."""

        async def give_up() -> None:
            await self._until(lambda: self._stopping or child.is_retired)
            nursery.cancel_scope.cancel()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(give_up)
            if child.life.is_asleep:
                await child.wait_until_needed()
            else:
                await trio.sleep(max(child.life.due_s - self._world.clock.monotonic_s(), 0))
            nursery.cancel_scope.cancel()

    async def _guide(self, child: Child) -> None:
        """Let a process enter when the instances before it are ready.

        Stop it when those after it are gone.
        """
        one = child.instance
        await self._until(
            lambda: child.pid is not None and (self._stopping or order.may_enter(one, self._lives))
        )
        if not self._stopping:
            await child.enter()
        await self._until(
            lambda: (
                child.is_retired
                or (self._stopping and order.may_stop(one, self._instances, self._lives))
            )
        )
        await child.stop(self._config[ServerSettings].stop_deadline_s)

    async def _come_up(self) -> None:
        """Announce the cloud once it serves; give up if it cannot."""
        deadline_s = self._config[SupervisorSettings].ready_deadline_s
        started_s = now_s = self._world.clock.monotonic_s()
        while now_s - started_s - self._starvation.total_s(now_s) < deadline_s:
            with trio.move_on_after(WATCH_INTERVAL_S):
                await self._until(self._is_start_over)
                break
            now_s = self._world.clock.monotonic_s()
        if self._stopping:
            return
        self._failure = self._start_failure()
        if self._failure is not None:
            self.stop()
            return
        if not order.is_up(self._instances, self._lives):
            log.warning("serving without processes that are still starting", names=self._late())
        self._is_up = True
        self._changed()
        up_s = self._world.clock.monotonic_s() - self._started_s
        log.info("up", processes=len(self._children), start_s=round(up_s, 3))
        self._announce()

    def _is_start_over(self) -> bool:
        instances, lives = self._instances, self._lives
        return (
            self._stopping
            or order.is_up(instances, lives)
            or order.lost_role(instances, lives) is not None
            or order.hopeless_role(instances, lives) is not None
        )

    def _late(self) -> str:
        """Return the names of the instances that are not running."""
        lives = self._lives
        return ", ".join(name for name in lives if not lives[name].serves)

    def _screen(self) -> dict[str, object]:
        """Return the start screen, the settings, and the needed roles that do not run."""
        return {
            "screen": self._bootstrap.screen,
            "notes": list(self._bootstrap.problems),
            "build": BUILD_KIND,
            "settings": json.loads(self._config.dump()),
            "missing": order.missing_roles(self._instances, self._lives),
        }

    def _start_failure(self) -> Exception | None:
        """Return why the cloud cannot serve, or None."""
        instances, lives = self._instances, self._lives
        if order.is_up(instances, lives):
            return None
        if (lost := order.lost_role(instances, lives)) is not None:
            reasons = [one.reason for one in self._children.values() if one.instance.role == lost]
            return OperatorError(f"{lost} refuses to serve: {reasons[0]}")
        if (role := order.hopeless_role(instances, lives)) is not None:
            deaths = order.START_DEATHS_MAX
            return StartError(f"{role} died {deaths} times in a row; the log says why")
        if order.serves_in_part(instances, lives):
            return None
        deadline_s = self._config[SupervisorSettings].ready_deadline_s
        return StartError(f"not up after {deadline_s:g} s: {self._late()}")

    async def _obey_signals(
        self, nursery: trio.Nursery, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
    ) -> None:
        terminal = Terminal()
        with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT, signal.SIGHUP) as signals:
            task_status.started()
            async for number in signals:
                if number == signal.SIGHUP and not terminal.is_closed():
                    nursery.start_soon(self.reload)
                    continue
                log.info("stopping", signal=signal.Signals(number).name)
                self.stop()

    async def _obey(self, stopping: trio.Event) -> None:
        await stopping.wait()
        self.stop()

    async def _answer(self, question: str) -> dict[str, object]:
        """Answer a question of `atoll status` or of a second `atoll up`."""
        if question != "status":  # which other nodes ask regularly
            note_activity()
        if question == "screen":
            await self._until(lambda: self._is_up or self._stopping)
            return self._screen()
        if question == "reload":
            return {"failures": await self.reload()}
        if question == "wake":
            await self._wake()
        if question == "plan":
            try:
                await self._plan_again()
            except OperatorError as error:
                log.error("cannot update the set of processes", reason=str(error))
                return {"refused": str(error)}
        try:
            if (answer := await self._answer_administrator(question)) is not None:
                return answer
        except (OperatorError, DiskError, OSError) as error:
            return {"refused": str(error)}
        now_s = self._world.clock.monotonic_s()
        return {
            **({"key_problem": self._transit.problem} if self._transit.problem else {}),
            **({"key_warning": self._transit.warning} if self._transit.warning else {}),
            "certificates": self._certificates.report(),
            "is_up": self._is_up,
            "is_stopping": self._stopping,
            "uptime_s": round(now_s - self._started_s, 3),
            "listen": self._config[ServerSettings].listen,
            "version": self._version,
            "data": str(self._folder.root),
            "roles": [child.report() for child in self._children.values()],
        }

    async def _answer_administrator(self, question: str) -> Answer | None:
        """Answer a question about settings or secrets; return None for any other."""
        verb, _, argument = question.partition(" ")
        match verb:
            case "settings" | "restart":
                launcher = self._launcher
                return await launcher(self, verb, argument) if launcher else {"is_nested": True}
            case "config":
                return {"settings": json.loads(self._config.dump())}
            case "new-secret":
                return {"secret": await self._transit.generate()}
            case "unwrap":
                await self._transit.unwrap(argument)
                return {}
            case "secret":
                return {"secret": self._transit.cached(argument)}
        return None

    async def _tend(self) -> None:
        """Publish the supervisor's own metrics and keep the log file within its limit."""
        await self._until(lambda: self._is_up)
        metrics = Metrics()
        folder = metrics_folder(self._config, self._folder.root)
        publisher = RetryingPublisher(self._world.disk, metrics, folder, NAME)
        running, deaths = metrics.gauge(ROLE_RUNNING), metrics.counter(ROLE_DEATHS)
        while True:
            for name, child in self._children.items():
                running[name,] = float(child.life.serves)
                deaths[name,] = child.life.deaths
            is_at_risk = self._transit.problem or self._transit.warning
            metrics.gauge(MASTER_KEY_AT_RISK)[()] = float(bool(is_at_risk))
            self._certificates.report(metrics)
            if self._config[MetricsSettings].enabled:
                await publisher.publish()
            for path in (self._folder.log, self._folder.access_log):
                limit_log_file(path, self._config[LogSettings].file_size_bytes_max)
            self._handover.refresh()
            await rest(TEND_INTERVAL_S)

    async def _follow_activity(self) -> None:
        """Declare the node idle while none of its processes notes any activity."""
        count, active_s, was_idle = activity_count(), trio.current_time(), False
        if count is None or self._config[SupervisorSettings].silence_s_max < 3 * IDLE_TICK_S:
            return
        while True:
            if count != (count := activity_count()) or self._stopping or not self._is_up:
                active_s = trio.current_time()
            if was_idle == (is_idle := trio.current_time() > active_s + IDLE_AFTER_S):
                await rest(TEND_INTERVAL_S)
                continue
            set_idle(idle=(was_idle := is_idle))
            for child in list(self._children.values()):
                await child.set_idle(idle=is_idle)


def _memory_file(config: Config) -> int:
    descriptor = linux.memfd_create("atoll-config")
    with os.fdopen(descriptor, "wb", closefd=False) as file:
        file.write(config.dump())
    return descriptor
