"""Leads all nodes through the steps of `storage.node.rotation_steps`, while they serve."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass

import trio

from atoll.cluster import SECRET_SIZE_BYTES, Cluster, require_cluster
from atoll.data_folder import DataFolder
from atoll.errors import OperatorError
from atoll.registry import USERS, load
from atoll.supervisor.answer import wake_roles
from storage.fleet.registrar import own_address
from storage.model.features import KEY_ROTATION
from storage.node.change import owners_of
from storage.node.key_delivery import (
    ROTATION,
    identify,
    install_here,
    other_members,
    primary_folder,
    send_edit,
)
from storage.node.report import ask_nodes, ask_supervisor, roster_of
from storage.node.roster import Roster
from storage.node.rotation_steps import describe_step, next_step, take_step
from storage.node.running import Running
from storage.node.signing_key import SigningKey
from storage.proxy.agreement.quorum import majority

SETTLE_S = 4.0
"""Processes reread secret and certificate within a second, and then repeat their proofs."""
IDENTITY_DEADLINE_S = 120.0
POLL_S = 0.5
Tell = Callable[[str], None]


@dataclass(frozen=True, slots=True)
class RotationPlan:
    """Which nodes get the new keys, by address.

    Attributes:
        others: those that do, besides this node.
        excluded: the members that do not.
        keeps_majorities: whether all data is available without these.
        fingerprints: of the signing keys of this node and the others. No other key gets a secret.
    """

    roster: Roster
    own: str
    others: frozenset[str]
    excluded: frozenset[str]
    keeps_majorities: bool
    fingerprints: Mapping[str, str]

    def names(self, addresses: Collection[str]) -> str:
        """Return some nodes in words."""
        names = self.roster.names
        return ", ".join(f"{names[at]} ({at})" if at in names else at for at in sorted(addresses))


async def plan_rotation(running: Running, without: Collection[str]) -> RotationPlan:
    """Return the plan that excludes the nodes with these names or addresses.

    Raises:
        OperatorError: any other node is silent, or the upgrade is not finished.
    """
    node, own = running.node, own_address(running.node)
    await node.features.activate(KEY_ROTATION)
    rings, ask = node.follower.rings, ask_supervisor(running.world, DataFolder(running.data))
    reports = await ask_nodes(node.identity, rings, node.peers, ask)
    roster = roster_of({own: reports[own]})  # a stolen node must not choose the names
    excluded = frozenset(roster.find(name, rings.members) for name in without)
    if own in excluded or own not in rings.members:
        raise OperatorError("run the command on a member that gets the new keys")
    others = frozenset(other_members(running) - excluded)
    if silent := sorted(roster.name(address) for address in others if not reports.get(address)):
        flags = " ".join(f"--without {name}" for name in silent)
        raise OperatorError(f"no answer from {', '.join(silent)}; start it, or add: {flags}")
    kept = {number for number, address in owners_of(rings).items() if address not in excluded}
    groups = {numbers for voters in node.placement.voters_of_all() for numbers in voters}
    is_whole = all(len(kept.intersection(group)) >= majority(len(group)) for group in groups)
    key = await running.world.threads.run(SigningKey, running.world, running.data)
    fingerprints = {own: key.fingerprint}
    for address in others:
        try:
            _, fingerprints[address] = await identify(running, address)
        except OperatorError as error:
            raise OperatorError(f"{roster.name(address)}: {error}") from error
    return RotationPlan(roster, own, others, excluded, is_whole, fingerprints)


async def rotate(running: Running, plan: RotationPlan, tell: Tell, grace_s: float = 0) -> None:
    """Replace the cluster's secret. On cancel: all nodes work, and may accept two secrets.

    An interrupted rotation is finished first. It does not count, because its secret may have
    reached a node that is excluded now.

    Args:
        grace_s: how long the old secret stays valid after the new one is in use.

    Raises:
        OperatorError: a node did not confirm a step.
    """
    world, folder = running.world, primary_folder(running.data)
    cluster, secret = require_cluster(world.disk, folder), world.random.randbytes(SECRET_SIZE_BYTES)
    if cluster.is_rotating:
        tell("finishing an interrupted rotation first")
        await _step(running, plan, cluster, cluster)
    while cluster.is_rotating or cluster.token_secret != secret.hex():
        if cluster.accepts_former and grace_s:
            tell(f"waiting {grace_s:g} s, while the old keys are still valid")
            await trio.sleep(grace_s)
        before, cluster = cluster, next_step(cluster, secret.hex())
        await _step(running, plan, before, cluster)
        tell(_progress(cluster))
    await _wait_for_identity(running)


async def _step(running: Running, plan: RotationPlan, before: Cluster, after: Cluster) -> None:
    def advance(stored: Cluster) -> Cluster:
        if describe_step(stored) != describe_step(before):
            raise OperatorError("another command is replacing the keys; repeat this one later")
        return take_step(stored, describe_step(after))

    await install_here(running, advance)
    step = describe_step(after)
    if failures := await send_edit(running, ROTATION, step, plan.others, plan.fingerprints):
        raise OperatorError(_explain(plan.roster, failures))
    await trio.sleep(SETTLE_S)


def _explain(roster: Roster, failures: Mapping[str, str]) -> str:
    reasons = "; ".join(f"{roster.name(at)}: {reason}" for at, reason in sorted(failures.items()))
    return f"the rotation is incomplete, and the old keys may still work ({reasons}); repeat it"


def _progress(cluster: Cluster) -> str:
    if cluster.staged_secret:
        return "1/3 the nodes accept the new keys"
    if cluster.accepts_former:
        return "2/3 the nodes use the new keys"
    return "3/3 the nodes refuse the old keys"


async def _wait_for_identity(running: Running) -> None:
    arguments = running.data, running.node.secret, running.config, running.world
    sources = [load(path)(*arguments) for path in USERS]
    await wake_roles(running.world.network, DataFolder(running.data))
    deadline = trio.current_time() + IDENTITY_DEADLINE_S
    while any(source.has_retired_keys() for source in sources):
        if trio.current_time() > deadline:
            raise OperatorError(
                "the nodes have new keys, but OpenStack's old tokens work until the identity "
                "service runs and replaces its keys; see atoll status"
            )
        await trio.sleep(POLL_S)
