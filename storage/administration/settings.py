"""The cluster's settings and their history: one document, of which each node keeps a copy.

The document is always encrypted, because settings may hold the credentials of other systems.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping
from functools import partial
from typing import Any, Final, NamedTuple

from atoll.cluster import read_cluster, update_cluster
from atoll.config import Config
from atoll.config.cluster_settings import (
    ClusterSettings,
    adopt_settings,
    apply_shared,
    apply_usable,
)
from atoll.data_folder import DataFolder
from atoll.errors import OperatorError
from atoll.log import timestamp
from atoll.supervisor.answer import Answer
from atoll.ticking import rest
from atoll.up.flags import display_value
from storage.administration.calls import ask_own
from storage.duties.failures import WHOLE_DUTY, isolate
from storage.model.errors import StoreError
from storage.model.features import ADMINISTRATION
from storage.node.documents import ATTEMPTS_MAX, ClusterDocument
from storage.node.node import Node
from storage.node.running import Running

DOCUMENT: Final = ClusterDocument(
    "settings", "application/x-atoll-settings; version=1", is_encrypted=True
)
SIZE_BYTES_MAX: Final = 16 * 1024
HISTORY_MAX: Final = 200
FOLLOW_INTERVAL_S: Final = 10.0


class Change(NamedTuple):
    """A change of one setting. The values are for display, with their secrets hidden."""

    revision: int
    time: str
    author: str
    setting: str
    old: str
    new: str


class Stored(NamedTuple):
    """The content of the document."""

    settings: ClusterSettings
    history: list[Change]
    write_id: bytes


async def read_settings(node: Node) -> Stored:
    """Return the settings. After the loss of a majority, the node's copy may be the newest."""
    content, write_id = await DOCUMENT.read(node.store)
    settings = _copy_of(node)
    if content and content["revision"] >= settings.revision:
        settings = ClusterSettings(content["revision"], content["values"])
    return Stored(
        settings, [Change(*one) for one in content["history"]] if content else [], write_id
    )


async def change_settings(
    node: Node, assigned: Mapping[str, Any], unset: Collection[str], author: str, *, preview: bool
) -> tuple[ClusterSettings, list[Change]]:
    """Validate and store changes, all or none; return the new settings, and what has changed.

    Raises:
        OperatorError: the result would be invalid, or the upgrade is not finished.
    """
    await node.store.features.activate(ADMINISTRATION)
    for _ in range(ATTEMPTS_MAX):
        old, history, write_id = await read_settings(node)
        new, differences = edit_settings(old, assigned, unset)
        stamp = new.revision, timestamp(node.store.world.clock.wall_ns()), author
        changes = [Change(*stamp, *difference) for difference in differences]
        if preview or not changes:
            return old, changes
        content = {**new._asdict(), "history": [*history, *changes][-HISTORY_MAX:]}
        if await DOCUMENT.replace(node.store, content, write_id):
            return new, changes
    raise DOCUMENT.contended()


def edit_settings(
    old: ClusterSettings, assigned: Mapping[str, Any], unset: Collection[str]
) -> tuple[ClusterSettings, list[tuple[str, str, str]]]:
    """Return the next revision, and the name, old and new value of each changed setting.

    A stored setting that this release cannot use stays, because other nodes may, until it is unset.

    Raises:
        OperatorError: the result would be invalid.
    """
    before = apply_usable(Config(), old.values)
    ignored = old.values.keys() - before.names
    removed = ignored.intersection(unset)
    removed.update(name for word in unset if word not in ignored for name in Config().expand(word))
    if removed & assigned.keys():
        raise OperatorError("a setting is given twice")
    kept = {name: value for name, value in old.values.items() if name not in removed}
    usable = {name: value for name, value in kept.items() if name not in ignored}
    after = apply_shared(Config(), {**usable, **assigned})
    new = ClusterSettings(old.revision + 1, {**kept, **assigned})
    if len(json.dumps(new)) > SIZE_BYTES_MAX:
        raise OperatorError(f"the cluster's settings may have at most {SIZE_BYTES_MAX} bytes")
    return new, [
        (
            name,
            "ignored" if name in ignored else display_value(before.config, name),
            "unset" if name in ignored & removed else display_value(after, name),
        )
        for name in sorted({*assigned, *removed})
        if old.values.get(name) != new.values.get(name)
    ]


async def update_copy(node: Node) -> None:
    """Bring this node's copy up to date."""
    with node.epochs.request():
        settings = (await read_settings(node)).settings
    if settings.revision > _copy_of(node).revision:
        world, folder = node.store.world, DataFolder(node.folder.root)
        edit = partial(adopt_settings, settings=settings)
        for root in dict.fromkeys((folder.top.root, folder.root)):
            await world.threads.run(update_cluster, world.disk, root, edit)


async def follow_settings(node: Node) -> None:
    """Fetch the changes that this node has missed, until cancelled."""
    while True:
        await rest(FOLLOW_INTERVAL_S)
        with isolate(WHOLE_DUTY):
            await update_copy(node)


async def report_settings(running: Running) -> Answer:
    """Return this node's own settings, and what a restart would change; see `atoll.up.restart`."""
    problems = []
    try:
        await update_copy(running.node)
    except StoreError as error:  # a restart may be what repairs this
        problems.append(f"its copy of the settings may be outdated: {error}")
    report = await _ask_launcher(running, "settings")
    return report | {"problems": [*problems, *report["problems"]]}


async def restart_node(running: Running) -> None:
    """Begin a restart of this node."""
    await _ask_launcher(running, "restart")


async def _ask_launcher(running: Running, question: str) -> Answer:
    """Ask the supervisor that `atoll up` has started; with `--nodes`, it is not the node's."""
    answer = await ask_own(running, question)
    if "is_nested" not in answer:
        return answer
    return await ask_own(running, f"{question} {running.data.name}", DataFolder(running.data).top)


def _copy_of(node: Node) -> ClusterSettings:
    return ClusterSettings.of(read_cluster(node.store.world.disk, node.folder.root))
