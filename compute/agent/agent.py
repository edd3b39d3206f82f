"""The compute agent's reconciliation loop.

Each pass observes the guests, reports them to the control process, receives the desired state, and
starts the steps that close the difference. No step starts without a fresh response: a guest that
waits for its first `Resume` may have been moved to another host in the meantime.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace

import trio

from atoll.agent import liveness
from atoll.agent.loop import SyncLoop
from atoll.bus import Bus
from atoll.failures import Failure
from atoll.log import get_logger
from compute.agent.listener import HostListener
from compute.agent.live_migration import LiveMigrations
from compute.agent.nvram import NvramSync
from compute.agent.plan import CutPower, DeleteGuest, PressPower, Step, Suspend, Unplug, plan
from compute.agent.polling import ReadTraffic, sample_guests
from compute.agent.rpc import RpcHandler
from compute.agent.steps import Steps, TakeTap
from compute.agent.sync import DesiredGuest, DesiredState
from compute.driver.interface import DiskMirrorer, Driver, DriverError, Found, Phase
from compute.protocol.desired_state import CHANGED
from compute.protocol.reports import Report
from compute.protocol.samples import HostSample

REPEAT_S = 1.0
"""The interval at which an unfinished step, such as pressing the power button, is repeated."""
STABLE_S = 60.0
"""A guest that crashes after running this long is restarted without back-off."""
BACKOFF_S_MAX = 60.0
RETRY_S_MAX = 8.0
"""The longest back-off after a failed step. It is short: a missing disk or port may return soon."""

log = get_logger()


@dataclass(slots=True, eq=False)
class _RetryState:
    """The agent's retry state for one guest. It is reset when the desired state changes.

    Attributes:
        revision: the revision of the desired state that this record applies to.
        is_busy: whether steps are running.
        alive_since: when the guest was started or first seen; None if it has no process.
        failures: the number of consecutive failures.
        retry_at: the earliest time of the next attempt, on trio's clock.
        problem: the last error.
    """

    revision: int
    is_busy: bool = False
    alive_since: float | None = None
    failures: int = 0
    retry_at: float = 0.0
    problem: str = ""

    def record(self, observed: Found | None) -> None:
        """Record an observation. A guest whose process exited unexpectedly counts as a failure."""
        now = trio.current_time()
        if observed is not None and observed.phase not in (Phase.DEAD, Phase.SAVED):
            self.alive_since = self.alive_since or now
        elif self.alive_since is not None:
            if now - self.alive_since >= STABLE_S:
                self.failures = 0
            self.alive_since = None
            self.fail(observed.reason if observed and observed.reason else "its process ended")

    def fail(self, reason: str, backoff_s_max: float = BACKOFF_S_MAX) -> None:
        """Schedule a retry: immediately the first time, then with exponential back-off."""
        backoff_s = min(2**self.failures, backoff_s_max) if self.failures else 0
        self.retry_at = trio.current_time() + backoff_s
        self.failures += 1
        self.problem = reason


class Agent:
    """Reconciles the guests of one host."""

    def __init__(
        self,
        cloud: str,
        name: str,
        driver: Driver,
        take_tap: TakeTap,
        desired: DesiredState,
        bus: Bus,
        listener: HostListener | None = None,
        read_traffic: ReadTraffic | None = None,
    ) -> None:
        """Create the agent of the host `name`.

        Without a `listener`, the host offers neither consoles nor live migration. Without
        `read_traffic`, the samples of its guests lack network counters.
        """
        self._cloud = cloud
        self._name = name
        self._driver = driver
        self._listener = listener
        self._read_traffic = read_traffic
        self._nvram = NvramSync(name, driver, desired, bus)
        self._steps = Steps(cloud, driver, take_tap, bus, self._nvram)
        self._loop = SyncLoop(bus, name, group=f"compute.{name}", topic=CHANGED)
        self._migrations = LiveMigrations(driver, self._steps, listener, self._loop.wake)
        self._desired = desired
        self._bus = bus
        self._retries: dict[str, _RetryState] = {}
        self._observed: Mapping[str, Found] = {}
        self._reconciling = trio.Lock()

    async def run(self) -> None:
        """Reconcile until cancelled. On cancel: the guests keep running."""
        async with trio.open_nursery() as nursery:
            if self._listener:
                await nursery.start(self._listener.serve)
            handler = RpcHandler(
                self._driver,
                self._listener,
                lambda id_: id_ in self._observed,
                nursery,
                self._sample,
            )
            await nursery.start(self._bus.serve, f"compute.{self._name}", handler.handle)
            await nursery.start(self._loop.listen)
            nursery.start_soon(self._nvram.run)

            async def sync(_was_woken: bool) -> float:
                async with self._reconciling:
                    return await self._reconcile(nursery)

            await self._loop.run(sync, local_change=self._driver.changed)

    @asynccontextmanager
    async def paused(self) -> AsyncIterator[None]:
        """Start no steps during the block. Reports continue, as a silent host is evacuated."""
        async with self._reconciling, trio.open_nursery() as nursery:
            self._loop.wake()
            nursery.start_soon(self._report_stopping)
            yield
            nursery.cancel_scope.cancel()

    async def _sample(self) -> HostSample:
        return await sample_guests(self._driver, self._observed, self._read_traffic)

    async def _report_stopping(self) -> None:
        """Report until cancelled. Halted guests count as dead, so that control restarts them."""
        while True:
            self._observed = {
                id_: replace(observed, phase=Phase.DEAD)
                if observed.phase is Phase.HALTED
                else observed
                for id_, observed in (await self._observe()).items()
            }
            await self._desired.sync(await self._report(is_stopping=True))
            await trio.sleep(REPEAT_S)

    def status(self) -> Mapping[str, object]:
        """Return guest counts and problems, for `atoll status`."""
        running = sum(observed.phase is Phase.RUNNING for observed in self._observed.values())
        unknown = len(self._observed.keys() - self._desired.guests.keys())
        problems = {id_: retry.problem for id_, retry in self._retries.items() if retry.problem}
        return {
            "guests": len(self._observed),
            "running": running,
            **({"unknown": unknown} if unknown else {}),
            **({"problems": problems} if problems else {}),
        }

    async def _reconcile(self, nursery: trio.Nursery) -> float:
        """Run one reconciliation pass; return the seconds until the next one is due."""
        # The observations of busy guests may be stale by the time control responds.
        busy = self._migrations.busy() | {
            id_ for id_, retry in self._retries.items() if retry.is_busy
        }
        self._observed = await self._observe()
        if not await self._desired.sync(await self._report()):
            return REPEAT_S
        delay_s = liveness.COMPUTE.report_s
        for id_, target in list(self._desired.guests.items()):
            self._migrations.abort_or_force(id_, target.guest, nursery)
            delay_s = min(
                delay_s, REPEAT_S if id_ in busy else self._reconcile_guest(id_, target, nursery)
            )
        return delay_s

    def _reconcile_guest(self, guest_id: str, target: DesiredGuest, nursery: trio.Nursery) -> float:
        """Start the steps that one guest needs; return the seconds until its next check."""
        observed, retry = self._observed.get(guest_id), self._retries.get(guest_id)
        if target.guest is None and observed is None:
            self._desired.guests.pop(guest_id)
            self._retries.pop(guest_id, None)
            return liveness.COMPUTE.report_s
        if retry is None or retry.revision != target.revision:
            retry = self._retries[guest_id] = _RetryState(target.revision)
        if observed is not None and not self._is_ours(observed):
            retry.problem = "a guest with this id exists, but was not started by this cloud"
            return liveness.COMPUTE.report_s
        if target.guest and observed:
            self._steps.sync_grants(target.guest, observed)
        if target.guest and target.guest.migration:
            self._migrations.start(target.guest, target.guest.migration, observed, nursery)
            return REPEAT_S
        retry.record(observed)
        now = trio.current_time()
        if not (steps := plan(target.guest, observed, now - target.since)):
            return liveness.COMPUTE.report_s
        if now < retry.retry_at:
            return retry.retry_at - now
        if observed and observed.phase is Phase.STALLED:
            retry.retry_at = now + REPEAT_S  # it stalls again at once while its disk is offline
        retry.is_busy = True
        nursery.start_soon(self._run_steps, guest_id, retry, steps)
        return REPEAT_S

    async def _observe(self) -> Mapping[str, Found]:
        observed = await self._driver.find()
        await self._nvram.flush(observed)
        return observed

    def _to_report(self, guest_id: str, observed: Found) -> Found:
        """Return a guest's state for a report, without the hardware if control already has it."""
        target = self._desired.guests.get(guest_id)
        if target and target.guest and observed.hardware == target.guest.hardware:
            observed = replace(observed, hardware=None)
        return self._migrations.to_report(guest_id, self._nvram.to_report(guest_id, observed))

    def _is_ours(self, observed: Found) -> bool:
        """Return whether this cloud owns a guest. An interrupted start leaves no cloud id."""
        is_unmarked = observed.phase in (Phase.DEAD, Phase.STARTING) and not observed.cloud
        return is_unmarked or observed.cloud == self._cloud

    async def _report(self, *, is_stopping: bool = False) -> Report:
        host = replace(
            await self._driver.describe(),
            is_stopping=is_stopping,
            can_mirror_disks=isinstance(self._driver, DiskMirrorer),
        )
        return Report(
            cloud=self._cloud,
            name=self._name,
            epoch=self._desired.epoch.number,
            revision=self._desired.revision,
            host=replace(host, address=self._listener.address if self._listener else ""),
            guests={
                id_: self._to_report(id_, observed) for id_, observed in self._observed.items()
            },
            failed_migrations=self._migrations.failures(),
            problems={id_: retry.problem for id_, retry in self._retries.items() if retry.problem},
        )

    async def _run_steps(self, guest_id: str, retry: _RetryState, steps: list[Step]) -> None:
        """Run a guest's steps, record any failure, and wake the loop to check the result."""
        try:
            for step in steps:
                await self._steps.do(guest_id, step)
                if isinstance(step, CutPower | DeleteGuest | Suspend):
                    retry.alive_since = None
            retry.problem = ""
        except (DriverError, Failure) as error:
            retry.fail(str(error), RETRY_S_MAX)
            log.warning(
                "a guest did not reach its desired state", guest=guest_id, reason=str(error)
            )
        finally:
            retry.is_busy = False
        if not all(isinstance(step, PressPower | Unplug) for step in steps):
            self._loop.wake()  # after those two, the driver signals when the guest has reacted
