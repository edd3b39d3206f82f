"""Keeps a restore of older tables from resuming stack actions, which could delete resources."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from sqlalchemy import update

from atoll.json_types import Json
from atoll.restoration import Difference, Fate, Merge, Restoration, differences
from orchestration import model
from orchestration.engine.planner import Status

_REASON = "The cloud's database was restored to a time when this action was in progress."
_DELETED = "It was deleted since. Delete it again: openstack stack delete {id}"
_CREATED = "It was created since. Its resources are reported separately."
_CHANGED = "Its resources may differ from its template. Check them: openstack stack check {id}"


async def after_restore(restoration: Restoration) -> Sequence[Difference]:
    """Fail the actions that were in progress, and report the stacks that changed since."""
    return await restoration.merge(_merge)


def _merge(merge: Merge) -> list[Difference]:
    restored = _top_level(merge.restored_rows(model.stacks).values())
    newest = _top_level(merge.newest_rows(model.stacks).values())
    for table in (model.stacks, model.resources, model.snapshots):
        running = update(table).filter_by(status=Status.IN_PROGRESS)
        merge.restored.execute(running.values(status=Status.FAILED, reason=_REASON))
    deleted = [row for id_, row in restored.items() if id_ not in newest]
    created = [row for id_, row in newest.items() if id_ not in restored]
    changed = [
        row
        for id_, row in restored.items()
        if id_ in newest
        and (row["status"] == Status.IN_PROGRESS or row["revision"] != newest[id_]["revision"])
    ]
    return [
        *differences("stack", deleted, Fate.TABLES, _DELETED),
        *differences("stack", created, Fate.LOST, _CREATED),
        *differences("stack", changed, Fate.CHANGED, _CHANGED),
    ]


def _top_level(stacks: Iterable[Json]) -> dict[str, Json]:
    return {row["id"]: row for row in stacks if not row["deleted_at"] and not row["parent_id"]}
