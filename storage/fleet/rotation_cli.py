"""``atoll node fetch-keys``."""

from __future__ import annotations

from functools import partial
from pathlib import Path

import click

from atoll.commands import data_option
from atoll.errors import OperatorError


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
