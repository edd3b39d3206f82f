"""What a running member answers to the nodes that look for their cluster."""

from __future__ import annotations

from functools import partial

from atoll.cluster import require_cluster
from atoll.config import Config
from atoll.errors import OperatorError
from atoll.log import get_logger
from atoll.world import DiskError, Stream, World
from storage.formation.decision import State, Status
from storage.formation.inquiry import answer
from storage.formation.record import read_formation
from storage.formation.settings import FormationSettings, parse_nodes
from storage.node.join_token import create_token
from storage.node.node import Node
from storage.placement.node_file import rpc_address
from storage.s3.provision_settings import ProvisionSettings

log = get_logger()


def secret_in(config: Config) -> str:
    """Return the secret that the listed nodes share; empty without a list."""
    settings = config[FormationSettings]
    return (settings.secret or config[ProvisionSettings].secret_key) if settings.nodes else ""


async def serve_inquiry(world: World, config: Config, node: Node, stream: Stream) -> bool:
    """Answer a new connection if it is an inquiry; see `answer`."""
    try:
        return await answer(world, secret_in(config), partial(_status, world, config, node), stream)
    except (OperatorError, DiskError) as error:
        log.warning("cannot answer a node that looks for its cluster", reason=str(error))
        return True


def _status(world: World, config: Config, node: Node) -> Status:
    data, devices = node.folder.root, node.follower.rings.devices
    is_rotating = require_cluster(world.disk, data).is_rotating
    # A folder with the nonce of a node that has run since is an old copy.
    has_run = {rpc_address(devices[number]) for number in node.past.of(devices)}
    founders = read_formation(world.disk, data).founders
    return Status(
        address=node.identity.address,
        nodes=parse_nodes(config[FormationSettings].nodes),
        state=State.MEMBER,
        cluster_id=node.cluster.cluster_id,
        token="" if is_rotating else create_token(world, data),
        founders={at: nonce for at, nonce in founders.items() if at not in has_run},
        members=tuple(sorted(node.follower.rings.members)),
        epoch=node.follower.rings.file.epoch,
    )
