"""``atoll cluster recover``: rebuilds the store, volumes and services on the surviving nodes.

A file in the data folder records that a recovery is under way, so that a repeated command finishes
it although the store has its quorum again.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

from atoll.commands import confirm, data_option
from atoll.console import progress
from atoll.errors import OperatorError
from storage.fleet.node_cli import cluster_group as cluster_group

if TYPE_CHECKING:  # imported when the command runs, so that `atoll --help` is fast
    from storage.fleet.recovery import Census
    from storage.node.running import Running
    from storage.placement.rings_file import RingsFile
    from storage.volume.model import Finding

UNFINISHED = "recovery-unfinished"
STEP_DEADLINE_S = 3600.0


@cluster_group.command()
@data_option
@click.option("--preview", is_flag=True, help="Show what survives; change nothing.")
@click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
def recover(data: Path, preview: bool, yes: bool) -> None:
    """Rebuild the cluster from the running nodes, after a majority was lost for good.

    All nodes that do not answer are removed, and are refused afterwards. Writes that only they
    had are lost. The services then run on the node in DIR. If interrupted, repeat the command.
    """
    from atoll.control.backups.restore import restore_survivor
    from atoll.control.cli import run_on_site
    from atoll.world import real_world
    from storage.node.running import run_on_cloud

    data = data.absolute()
    lost = run_on_cloud(data, partial(_preview, data), STEP_DEADLINE_S)
    if preview or lost is None:
        return
    if lost and not yes:
        click.echo("The lost nodes will be refused for good.")
        confirm()
    with progress("Recovering the store"):
        run_on_cloud(data, partial(_recover_store, lost), STEP_DEADLINE_S)
        failed = run_on_cloud(data, _recover_volumes, STEP_DEADLINE_S)
    with progress("Recovering the services"):
        run_on_site(data, lambda site: restore_survivor(site, click.echo))
    if failed:
        raise OperatorError(f"{failed} volumes were not recovered; repeat the command")
    real_world().disk.unlink(data / UNFINISHED)
    click.echo("the cluster is recovered; join new nodes to get all replicas back")


async def _preview(data: Path, running: Running) -> set[str] | None:
    """Show what a recovery would do; return the nodes to give up, or None if none is needed."""
    from storage.administration.survivors import describe_volumes, require_newest_tables
    from storage.fleet.recovery import plan_recovery, take_census

    if running.data != data or not running.node.identity.address:
        raise OperatorError(f"{data}: not a node of atoll cluster init or atoll node join")
    with progress("Looking for the other nodes"):
        census = await take_census(running)
    if file := plan_recovery(census, running.node.cluster.cluster_id):
        click.echo("\n".join(_describe(running, census, file)))
        if not census.is_interrupted:  # otherwise the survivors refuse each other
            for line in await describe_volumes(running.node, census):
                click.echo(line)
            await require_newest_tables(running, census)
        return census.silent
    if census.is_interrupted or UNFINISHED in running.world.disk.entries(data):
        click.echo("an earlier recovery is unfinished; no further node is given up")
        return set()
    if census.silent:
        raise OperatorError(
            "every partition still has a majority, so nothing has to be lost; run: "
            f"atoll node remove {min(census.silent)}"
        )
    click.echo("all nodes answer; there is nothing to recover")
    return None


def _describe(running: Running, census: Census, file: RingsFile) -> Iterator[str]:
    from atoll.times import format_time
    from storage.fleet.devices import voting_devices
    from storage.model.timestamp import milliseconds
    from storage.node.report import roster_of
    from storage.node.survivor_rings import assess

    name = roster_of(census.reports).name
    yield f"surviving nodes  {', '.join(map(name, sorted(census.reports)))}"
    yield f"lost nodes       {', '.join(map(name, sorted(census.silent)))}"
    if stamps := [device.highest for device in running.node.devices.values()]:
        yield f"last write here  {format_time(milliseconds(max(stamps)) // 1000)}"
    rows = list(assess(census.rings, file, voting_devices(census.reports.values())))
    for title, *cells in (("partitions of", "complete", "may be stale", "lost"), *rows):
        yield f"{title:<20}" + "".join(f"{cell:>14}" for cell in cells)
    if any(row.stale for row in rows):
        yield "Stale partitions may lack writes and deletions, also those of volumes."
    if any(row.lost for row in rows):
        yield "Buckets, objects, volume data and keys in lost partitions are gone."


async def _recover_store(confirmed: set[str], running: Running) -> None:
    from storage.fleet.recovery import install, plan_recovery, take_census

    census = await take_census(running)  # the operator may have taken long to answer
    file = plan_recovery(census, running.node.cluster.cluster_id)
    if confirmed != (census.silent if file else set()):
        raise OperatorError("a node has come or gone meanwhile, so nothing was changed; try again")
    running.world.disk.replace(running.data / UNFINISHED, b"")
    await install(running, census, file or census.rings.file)
    click.echo("the store has a quorum again")


async def _recover_volumes(running: Running) -> int:
    """Remove the lost nodes from the roster and the volumes; return how many of those failed."""
    from storage.node.roster import change_roster
    from storage.volume.hosting.membership import forget_lost_nodes

    node, failed = running.node, set[str]()

    def report(finding: Finding) -> None:
        click.echo(f"{finding.kind:9}volume {finding.volume}: {finding.message}")
        if finding.kind == "failed":
            failed.add(finding.volume)

    with node.epochs.request():
        await change_roster(node.store, lambda roster: roster.of(node.follower.rings.members))
    await forget_lost_nodes(running.world, node, report)
    return len(failed)
