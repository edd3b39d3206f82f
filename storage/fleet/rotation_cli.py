"""``atoll cluster rotate-keys`` and ``atoll node fetch-keys``."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

from atoll.commands import confirm, data_option
from atoll.errors import OperatorError

if TYPE_CHECKING:  # imported when a command runs, so that `atoll --help` is fast
    from storage.fleet.key_rotation import RotationPlan
    from storage.node.running import Running

_EFFECTS = """\
replaces   the cluster's key, its authorities, the agents' keys and the token keys
           the passwords of admin and demo, unless you have changed them
ends       join tokens, login tokens, dashboard and STS sessions, and console URLs
           guests' instance profile sessions, which a program may cache for 2 hours; see --grace
           the access of a standby site, until it follows again
keeps      access keys, other passwords, master keys, the default SSH key, stacks' signal URLs,
           and the URIs of attached volumes"""
_NEXT = """\
the keys are replaced; credentials.env and clouds.yaml are up to date
next       after a theft: atoll encryption rotate, and replace all else that was kept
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
        return
    if not yes:
        confirm()

    async def run(running: Running) -> set[str]:
        await rotate(running, plan, click.echo, grace)
        return other_members(running) - plan.others

    locked_out = run_on_cloud(data, run)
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


@click.command("fetch-keys")
@click.argument("token", envvar="ATOLL_TOKEN")
@data_option
def fetch_keys(token: str, data: Path) -> None:
    """Get the current keys for a node that has missed a rotation. It may be running.

    TOKEN, or else $ATOLL_TOKEN, is the output of `atoll cluster token` on another node.
    """
    import trio

    from atoll.cluster import require_cluster
    from atoll.world import real_world
    from storage.node.enrollment import fetch_secrets
    from storage.node.join_token import Ticket, read_token, seed_of
    from storage.node.key_delivery import install
    from storage.node.rotation_steps import adopt
    from storage.node.running import keep_quiet
    from storage.placement.node_file import read_node

    world, root, ticket = real_world(), data.absolute(), read_token(token)
    keep_quiet(world)
    cluster = require_cluster(world.disk, root)
    if not isinstance(ticket, Ticket) or ticket.seed == read_node(world.disk, root).address:
        raise OperatorError("get a new token from a node that has the current keys")
    if ticket.cluster_id.hex() != cluster.cluster_id:
        raise OperatorError("the token is another cluster's")
    fetched = trio.run(fetch_secrets, world, ticket, seed_of(ticket))
    trio.run(install, world, root, partial(adopt, fetched=fetched))
    click.echo(f"this node has the keys of {ticket.seed}")
