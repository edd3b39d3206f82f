"""Operators who switch sites, promote one after a disaster, and restore one from an old copy.

The sites share one account, and either may be its primary. Only the second cluster is ever
restored, in whichever role it has, so the main cluster's other clients lose nothing.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial

from atoll.world.interface import T
from storage.node.site_record import Role, Rollback, SiteRecord
from storage.simulation.activity import RunContext
from storage.simulation.cluster import Cluster
from storage.simulation.faults import CLOCK_OFF, CLOCKS_SKEWED
from storage.simulation.inspection import expect
from storage.simulation.procedure import PendingError, Procedure
from storage.simulation.sites.recreating_tenant import RecreatingTenant
from storage.simulation.sites.second import URL, WithSecondCluster
from storage.sites.operations import Operations
from storage.sites.site import Site

ACCOUNT = "AUTH_sites"
WRITES = 4
"""How many writes the tenant makes between two steps."""


async def operate(cluster: Cluster, command: Callable[[Operations], Awaitable[T]]) -> T:
    """Run a command of `atoll site` on any node."""
    return await cluster.any_worker().command(
        lambda running: command(Operations(Site.of(running.node)))
    )


async def pair(primary: Cluster, standby: Cluster, accounts: tuple[str, ...]) -> None:
    """Let a cluster follow another."""
    token = await operate(primary, lambda site: site.invite(accounts))
    offer = await operate(standby, lambda site: site.examine(URL, "", token))
    await operate(standby, lambda site: site.follow(offer))


class Failover(WithSecondCluster, Procedure):
    """One event, after which both sites must have all that the manual promises."""

    seed_classes = (3, 14)

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        self._tenant = RecreatingTenant(self, run.random, ACCOUNT)
        self._primary, self._standby = self._main, self._second
        if run.draws("the main cluster follows", 0.5):
            self._primary, self._standby = self._standby, self._primary

    @staticmethod
    def restores(run: RunContext) -> bool:
        """Return whether the run's event is a restore from an old copy."""
        return run.draws("a restore", 0.5)

    async def set_up(self) -> None:
        """Pair the sites."""
        self._start_second()
        await self._tenant.create_buckets(self._primary)
        await self._tenant.write(self._primary, WRITES, 0)
        await self._follow()

    async def perform(self) -> None:
        """Go through the event, and then give up the second site."""
        if self.restores(self._run):
            is_primary = self._primary is self._second
            event = self._restore_primary if is_primary else self._restore_standby
        else:
            is_planned = self._run.draws("a planned switch", 0.5)
            event = self._switch if is_planned else self._force_promotion
        await event()
        self._run.outcomes[f"sites: {event.__name__[1:]}"] += 1
        self._stop_second()
        await self._operate("leave the pair", self._main, _leave)

    async def finish(self) -> None:
        """Check that the main cluster's clean-up has spared what it copied."""
        await self._in_time(partial(self._tenant.check, self._main, "long after a failover"))

    async def _switch(self) -> None:
        """A planned switch loses nothing, even though the tenant keeps writing."""
        async with self._tenant.busy(self._primary):
            await self._operate("switch", self._standby, _switch)
        await self._tenant.check(self._standby, "after a planned switch")
        await self._fail_back(set())

    async def _force_promotion(self) -> None:
        """The promoted site has what it states; the other one later sets the rest aside."""
        tenant = self._tenant
        await tenant.write(self._primary, WRITES)
        self._set_link(is_cut=self._run.random.random() < 0.7)
        await tenant.write(self._primary, WRITES // 2)
        async with tenant.busy(self._primary):
            record = await self._operate("promote", self._standby, partial(_promote, demotes=True))
        self._set_link(is_cut=False)
        required = tenant.required()
        # An interrupted copy can stay on a minority, and a fast clock dates it after later writes.
        has_wrong_clocks = bool(self._main.faults.kinds & {CLOCKS_SKEWED, CLOCK_OFF})
        may_return = has_wrong_clocks and self._standby.shape.replicas > 1
        tenant.may_lose(record.complete_ms, may_return=may_return)
        contents = await tenant.check(self._standby, "after a forced promotion")
        await self._fail_back(required.difference(contents.values()))

    async def _fail_back(self, uncopied: set[str]) -> None:
        self._primary, self._standby = self._standby, self._primary
        await self._tenant.write(self._primary, WRITES // 2)
        await self._follow()
        await self._check_standby("after failing back", uncopied)

    async def _restore_standby(self) -> None:
        """It must fetch again what the primary's logs no longer name."""
        restore = self._take_snapshot()
        await self._tenant.write(self._primary, WRITES)
        await self._catch_up()
        restore()
        await self._tenant.write(self._primary, self._run.random.randrange(WRITES))
        await self._catch_up(Rollback.STANDBY)
        await self._check_standby("after a restore of the standby", set())

    async def _restore_primary(self) -> None:
        """The standby must set aside what the primary has lost, even if that is overwritten."""
        tenant = self._tenant
        restore, earlier = self._take_snapshot(), list(tenant.writes)
        await tenant.write(self._primary, WRITES)
        await self._catch_up()
        lost = tenant.required() - {write.payload for write in earlier}
        restore()
        tenant.writes = earlier
        await tenant.write(self._primary, self._run.random.randrange(WRITES))
        record = await self._catch_up(Rollback.PRIMARY)
        await self._check_standby("after a restore of the primary", lost)
        expect(record.needs_review or not lost, "nobody is told to review what was set aside")
        await self._operate("acknowledge", self._standby, Operations.acknowledge)

    async def _follow(self) -> None:
        await self.insist("follow", partial(pair, self._primary, self._standby, (ACCOUNT,)))
        await self._catch_up()

    async def _catch_up(self, restored: Rollback = Rollback.NONE) -> SiteRecord:
        """Wait until the standby states that it has every write so far."""
        now_ms = self._main.true_time_ms

        async def status(site: Operations) -> SiteRecord:
            record = await site.record()
            expect(
                record.rollback in (Rollback.NONE, restored),
                f"the {record.rollback} is wrongly said to have gone back in time",
            )
            if record.complete_ms <= now_ms:
                raise PendingError(f"comparing at {record.scan}; {record.problem}")
            return record

        return await self._operate("catch up", self._standby, status)

    async def _check_standby(self, occasion: str, to_keep: set[str]) -> None:
        """Check its contents, and that it has set some payloads aside unless both have them."""
        contents = await self._tenant.check(self._standby, occasion)
        if in_place := to_keep.intersection(contents.values()):
            # The tenant allows a write that may have been lost to show at either site.
            own = in_place.difference((await self._tenant.read(self._primary)).values())
            for payload in sorted(own):
                # A promotion can interrupt a copy between its record and its listing row.
                is_copied = await self._tenant.has_version(self._primary, payload)
                expect(is_copied, f"{occasion}, only the standby shows {payload}")
        if to_keep:
            for bucket in await self._operate("list recovered", self._standby, _recovered_buckets):
                contents |= await self._tenant.read_versions(self._standby, bucket)
            self._run.outcomes["sites: set aside"] += len(to_keep)
        missing = sorted(to_keep.difference(contents.values()))
        expect(not missing, f"{occasion}, {missing} are gone instead of set aside")

    async def _operate(
        self, name: str, cluster: Cluster, command: Callable[[Operations], Awaitable[T]]
    ) -> T:
        return await self.insist(name, partial(operate, cluster, command))


async def _switch(site: Operations) -> None:
    if (await site.record()).role is Role.STANDBY:
        await site.switch()
    else:
        await _promote(site, demotes=False)


async def _promote(site: Operations, *, demotes: bool) -> SiteRecord:
    record = await site.record()
    return record if record.is_writable else await site.promote(demotes=demotes)


async def _leave(site: Operations) -> None:
    if (await _promote(site, demotes=False)).role is Role.PRIMARY:
        await site.detach()


async def _recovered_buckets(site: Operations) -> list[str]:
    """Return those with objects; the others describe settings."""
    names = {bucket.name async for bucket, _ in site.recovered()}
    return sorted(name for name in names if name.count("-") > 1)
