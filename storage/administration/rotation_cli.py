"""``atoll cluster rotate-keys``."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

from atoll.commands import confirm, data_option
from atoll.console import printable

if TYPE_CHECKING:  # imported when a command runs, so that `atoll --help` is fast
    from storage.fleet.key_rotation import RotationPlan
    from storage.node.running import Running

_EFFECTS = """\
replaces   the cluster's key, its authorities, the agents' keys and the token keys
           the default SSH key, and the passwords of admin and demo unless you have changed them
ends       join tokens, login tokens, dashboard and STS sessions, and console URLs
           the access of a standby site, until it follows again"""
_UNLISTED = """\
           also: guests' sessions for up to 2 hours, password hashes, HTTPS keys,
           and secrets in settings and in tenants' data"""
_NEXT = """\
the keys are replaced; credentials.env and clouds.yaml are up to date
next       after a theft: replace what was kept; see "Replace stolen credentials" in the manual
           with two sites: atoll site token at the primary, atoll site follow at the standby
           in any case: atoll cluster backup-keys FILE"""


@click.command("rotate-keys")
@data_option
@click.option(
    "--without",
    multiple=True,
    metavar="NAME",
    help="Lock out this node, because it is stolen or down; may be repeated.",
)
@click.option(
    "--grace",
    type=click.IntRange(0, 7 * 86_400),
    default=0,
    metavar="SECONDS",
    help="Accept the old keys for this long, so that STS sessions can be renewed first.",
)
@click.option("--preview", is_flag=True, help="Only show what would happen.")
@click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation.")
def rotate_keys(data: Path, without: tuple[str, ...], grace: int, preview: bool, yes: bool) -> None:
    """Replace the cluster's key, authority and token keys, while clients and guests run.

    Removed nodes and earlier tokens are refused afterwards. If it is interrupted, repeat it.
    """
    from storage.fleet.key_rotation import plan_rotation, rotate
    from storage.node.key_delivery import other_members
    from storage.node.running import run_on_cloud

    plan = run_on_cloud(data, partial(plan_rotation, without=without))
    _show(plan)
    if preview:
        _show_kept(data)
        return
    if not yes:
        confirm()

    async def run(running: Running) -> set[str]:
        await rotate(running, plan, click.echo, grace)
        return other_members(running) - plan.others

    locked_out = run_on_cloud(data, run)
    _show_kept(data)
    click.echo(_NEXT)
    for name in sorted(map(plan.roster.name, locked_out)):
        click.echo(f"           atoll node remove {name}, or there: atoll node fetch-keys TOKEN")


def _show(plan: RotationPlan) -> None:
    for address, fingerprint in sorted(plan.fingerprints.items()):
        click.echo(f"node       {plan.names([address])}, fingerprint {fingerprint}")
    if plan.excluded:
        click.echo(f"locks out  {plan.names(plan.excluded)}")
    click.echo(_EFFECTS)
    if not plan.keeps_majorities:
        click.echo("warning    some data is unavailable without the nodes that are locked out")


def _show_kept(data: Path) -> None:
    from storage.administration.exposures import find_exposures
    from storage.node.running import run_on_cloud

    exposures, gaps = run_on_cloud(data, find_exposures)
    click.echo("keeps      these credentials, which work for a thief until you replace them")
    for kind, name in exposures:
        click.echo(printable(f"           {kind}: {name}"))
    click.echo(_UNLISTED)
    for gap in gaps:
        click.echo(printable(f"warning    the list is incomplete; try --preview later ({gap})"))
