"""Rotates master keys while clients run; `atoll.crypto.master_secrets` has the states of a version.

A count of zero can be trusted for three reasons. Devices refuse new writes under the old versions,
however long a writer has stalled. Every device was read. And the rings stayed the same meanwhile,
so no record moved from an unread device to one that was already read.

A fence first lets clients' requests end, so that none of them is refused. A volume's key is not
visible to devices; its creator checks the version after storing it, before the volume is ready.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final, NamedTuple

import trio

from atoll.cluster import WRAPPED, read_cluster, require_cluster
from atoll.config import Config
from atoll.crypto.master_secrets import REREAD_S, current_version
from atoll.data_folder import DataFolder
from atoll.errors import OperatorError
from atoll.together import together
from storage.administration.calls import ask_own, call, call_each, node_names
from storage.administration.key_scan import KINDS, UNENCRYPTED, Action
from storage.auditor.trash_review import review_cluster
from storage.fleet.agreement import fingerprint
from storage.fleet.fence import Fence
from storage.model.errors import StoreError
from storage.model.features import ADMINISTRATION
from storage.node.decisions import Decisions
from storage.node.key_delivery import deliver
from storage.node.running import Running
from storage.placement.node_file import rpc_address
from storage.placement.rings import Rings
from storage.placement.rings_file import Stage
from storage.s3.encryption.keyring import CLUSTER_KEY, read_key_file
from storage.s3.encryption.node_keys import node_keyring
from storage.s3.settings import S3Settings

CURRENT, OLD, PENDING, MISSING = "current", "old", "pending", "missing"
PASSES_MAX: Final = 6
PAUSE_S: Final = 2.0
FENCE_S: Final = 900.0


class Usage(NamedTuple):
    """What one version of a master key wraps. Each version and each part is an object."""

    key: str
    version: int | None
    state: str
    objects: int
    volumes: int
    backups: int

    @property
    def total(self) -> int:
        """The number of data keys."""
        return self.objects + self.volumes + self.backups


class Census(NamedTuple):
    """The result of a scan.

    Attributes:
        gaps: why the counts may be too low.
        error: why a data key could not be rewrapped.
    """

    usages: list[Usage]
    gaps: list[str]
    error: str

    def outdated(self, key: str | None = None) -> int:
        """Return how many data keys need an older version of a key, or of any."""
        return sum(one.total for one in self.usages if one.state == OLD and key in (None, one.key))


async def report_keys(running: Running, reloads: bool) -> dict[str, Any]:
    """Return each key's current version and its versions' fingerprints, as this node has them."""
    cluster = read_cluster(running.world.disk, running.data) or running.node.cluster
    path = running.config[S3Settings].kms_key_file
    if path and reloads and (failures := (await ask_own(running, "reload"))["failures"]):
        raise OperatorError("; ".join(failures))
    keys: dict[str, tuple[int, Mapping[int, object]]] = {
        CLUSTER_KEY: (current_version(cluster), dict(enumerate(cluster.encryption_secrets, 1)))
    }
    for name, key in read_key_file(path, running.world).items() if path else ():
        keys[name] = max(key.versions), key.versions
    return {
        name: (current, [(at, one and fingerprint(cluster, one)) for at, one in versions.items()])
        for name, (current, versions) in keys.items()
    }


async def unwrap_secret(running: Running, wrapped: str) -> None:
    """Prove that this node can use a wrapped secret, and have it ready."""
    await ask_own(running, f"unwrap {wrapped}")
    with suppress(OperatorError):  # with `--nodes`, the services have a supervisor of their own
        await ask_own(running, f"unwrap {wrapped}", DataFolder(running.data).top)


class _Keys(NamedTuple):
    """The state of each version by key and number, and the reasons not to rely on that."""

    states: dict[tuple[str, int], str]
    last_version: int
    problems: list[str]
    lagging: list[str]


def _compare(reports: Mapping[str, Any], failures: list[str]) -> _Keys:
    """Merge the results of `report_keys`, by node."""
    states, problems, lagging, last = {}, [*failures], [], 0
    for key in sorted({key for report in reports.values() for key in report}):
        held = {node: report.get(key, (0, ())) for node, report in reports.items()}
        prints = {node: dict(versions) for node, (_, versions) in held.items()}
        current = max(version for version, _ in held.values())
        for version in {at for own in prints.values() for at in own if own[at]}:
            states[key, version] = OLD if version < current else PENDING
        states[key, current] = CURRENT
        owner = next(node for node in held if held[node][0] == current)
        remedy = "run atoll node fetch-keys there" if key == CLUSTER_KEY else "copy the key file"
        for node, own in prints.items():
            if own.get(current) != prints[owner][current]:
                problems.append(f"node {node} lacks {owner}'s version {current} of {key}: {remedy}")
            elif held[node][0] != current:
                lagging.append(f"a rotation was interrupted on node {node}: rotate again")
            last = max(last, *own) if key == CLUSTER_KEY else last
    return _Keys(states, last, problems, lagging)


class Rotation:
    """The steps of a rotation. They raise OperatorError, and may be interrupted and repeated."""

    def __init__(self, running: Running, progress: Callable[[str], None]) -> None:
        self.running = running
        self._progress = progress

    @classmethod
    async def open(cls, running: Running, progress: Callable[[str], None]) -> Rotation:
        """Use the running node's settings, because a flag may name the key file."""
        await running.node.features.activate(ADMINISTRATION)
        config = Config((await ask_own(running, "config"))["settings"])
        running.node.store.keys = node_keyring(running.world, running.data, config)
        return cls(replace(running, config=config), progress)

    async def next_version(self) -> int:
        """Return the version that a rotation would add, if all nodes are ready for one."""
        keys = await self._keys()
        _refuse(keys.problems)
        return keys.last_version + 1

    async def add_version(self, version: int) -> None:
        """Give all nodes a new version, and only then let them encrypt with it."""
        running = self.running
        secret = (await ask_own(running, "new-secret"))["secret"]
        if secret.startswith(WRAPPED):
            _refuse((await call_each(running, await node_names(running), "unwrap", secret))[1])
        await self._deliver("add-master-secret", (version, secret))
        await self._deliver("activate-master-secret", (version, secret))

    async def count(self, *, is_exact: bool = True) -> Census:
        """Count the data keys; an exact count first waits for older requests."""
        keys = await self._keys()
        if is_exact and OLD in keys.states.values() and not keys.problems and not self._moving():
            await self._fence()
        return await self._scan(keys, Action.COUNT)

    async def rewrap(self) -> Census:
        """Move data keys to the current versions, and count what is left."""
        keys = await self._keys(reloads=True)
        _refuse([*keys.problems, *keys.lagging])
        if not (was_moving := self._moving()):
            await self._revoke(keys.states)
        unchecked = await self._review_trash()
        census = await self._scan(keys, Action.REWRAP_OWN)
        for attempt in range(PASSES_MAX):
            if not census.outdated():
                break
            await trio.sleep(attempt * PAUSE_S)  # stale copies wait for repair
            census = await self._scan(keys, Action.REWRAP_ALL)
        return census._replace(gaps=census.gaps or was_moving or unchecked)

    async def retire(self, *, preview: bool) -> list[int]:
        """Erase the older versions of the cluster's key if nothing needs them; return them."""
        keys = await self._keys()
        _refuse([*keys.problems, *keys.lagging, *self._moving()])
        own = {key: state for key, state in keys.states.items() if key[0] == CLUSTER_KEY}
        old = sorted(version for (_, version), state in own.items() if state == OLD)
        unchecked: list[str] = []
        if old and not preview:
            await self._revoke(own)
            unchecked = await self._review_trash()
        census = await self._scan(keys, Action.COUNT)
        _refuse(census.gaps or unchecked)
        if count := census.outdated(CLUSTER_KEY):
            raise OperatorError(
                f"{count} data keys still need an old version; run: atoll encryption rewrap"
            )
        if old and not preview:
            await self._deliver("retire-master-secrets", max(old) + 1)
        return old

    async def _review_trash(self) -> list[str]:
        """Restore wrongly deleted records, which a scan would miss; return what was not checked."""
        self._progress("Checking the trash")
        return (await review_cluster(self.running.node))[1]

    async def _revoke(self, states: Mapping[tuple[str, int], str]) -> None:
        """Have all devices refuse new writes under the old versions, once older requests end."""
        await self._fence()
        running = self.running
        keyring = node_keyring(running.world, running.data, running.config)
        revoked = set(require_cluster(running.world.disk, running.data).revoked_keys)
        for (key, version), state in states.items():
            # Vault need not unwrap a version again whose number is listed.
            if state == OLD and not (key == CLUSTER_KEY and str(version) in revoked):
                revoked |= keyring.fingerprints(key, version)
                revoked |= {str(version)} if key == CLUSTER_KEY else set()
        await self._deliver("revoke-master-keys", sorted(revoked))
        await trio.sleep(REREAD_S)

    async def _keys(self, *, reloads: bool = False) -> _Keys:
        names = await node_names(self.running)
        reports, failures = await call_each(self.running, names, "keys", reloads)
        return _compare({names[at]: report for at, report in reports.items()}, failures)

    async def _deliver(self, kind: str, value: object) -> None:
        rings = self.running.node.follower.rings
        failures = await deliver(self.running, kind, value)
        reasons = "; ".join(f"node {address}: {why}" for address, why in failures.items())
        if reasons := reasons or await self._find_missed_members(rings):
            raise OperatorError(f"{reasons}; all data stays readable; repeat this command")

    async def _find_missed_members(self, rings: Rings) -> str:
        """Describe the nodes that have joined since these rings. Later ones fetch the keys."""
        decisions = Decisions(self.running.node.store)
        try:
            if await decisions.is_current(rings.file.epoch):
                return ""
            newest = await decisions.newest(rings.file.epoch)
        except StoreError as error:
            return f"cannot check whether a node has joined: {error}"
        if newest is None:
            return "cannot check whether a node has joined: the rings have just changed"
        missed = sorted(newest.nodes.keys() - rings.members)
        return "; ".join(f"node {node} has just joined and may lack the key" for node in missed)

    def _moving(self) -> list[str]:
        is_at_rest = self.running.node.follower.rings.file.stage is Stage.REST
        return [] if is_at_rest else ["data is moving between devices"]

    async def _fence(self) -> None:
        node = self.running.node
        await trio.sleep(REREAD_S)  # until every process has seen the current version
        with trio.move_on_after(FENCE_S):
            fence = Fence(self.running.world, node, node.folder.rings, node.features.ask)
            return await fence.wait(self._progress)
        raise OperatorError(f"older requests did not end within {FENCE_S:g} s; try again later")

    async def _scan(self, keys: _Keys, action: Action) -> Census:
        node, rings = self.running.node, self.running.node.follower.rings
        counts: defaultdict[tuple[str, int, str], float] = defaultdict(float)
        gaps, last_error = [*keys.problems, *keys.lagging, *self._moving()], ""

        async def scan(address: str, device: int | None) -> None:
            nonlocal last_error
            start = ""
            try:
                while start is not None:
                    page = await call(self.running, address, "scan", device, start, action)
                    rows, last_error, start = page[0], page[1] or last_error, page[2]
                    for key, version, kind, count in rows:
                        counts[key, version, kind] += count
                    self._progress(f"Checked {sum(counts.values()):,.0f} objects")
            except OperatorError as error:
                gaps.append(f"{'volumes' if device is None else f'device {device}'}: {error}")

        async with together() as nursery:
            for number, device in rings.devices.items():
                nursery.start_soon(scan, node.identity.address and rpc_address(device), number)
        await scan(node.identity.address, None)
        if await Decisions(node.store).newest(rings.file.epoch):
            gaps.append("the rings changed during the count")
        states = {(key, at): MISSING * (key != UNENCRYPTED) for key, at, _ in counts} | keys.states
        usages = [
            Usage(key, at or None, state, *(_whole(counts[key, at, kind]) for kind in KINDS))
            for (key, at), state in sorted(states.items())
        ]
        return Census(usages, gaps, last_error)


def _whole(count: float) -> int:
    """Round up, so that a single stale copy counts."""
    return math.ceil(round(count, 3))


def _refuse(problems: list[str]) -> None:
    if problems:
        raise OperatorError("; ".join(problems))
