"""What a stack would have, and what a change would do to it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from orchestration.engine.blueprint import Expected
from orchestration.engine.planning import Board, Do, Present, Row, treatment
from orchestration.resources.kinds import kind_of
from orchestration.resources.properties import read_properties
from orchestration.service.work import Ref
from orchestration.template.design import Design
from orchestration.template.secrecy import masked
from orchestration.template.values import as_json


def planned(design: Design) -> list[Ref]:
    """Return the resources that a new stack would have."""
    expected = Expected(design)
    return [
        {
            "resource_name": name,
            "resource_type": design.resources[name].type,
            "resource_status": "INIT_COMPLETE",
            "physical_resource_id": "",
            "properties": _shown(design.properties(name, expected)),
            "metadata": _shown(design.metadata(name, expected)),
            "required_by": [one for one, before in design.before.items() if name in before],
        }
        for name in design.order()
    ]


def _shown(values: Ref) -> Any:
    return as_json(masked(values))


_LISTS = {Do.CREATE: "added", Do.UPDATE: "updated", Do.KEEP: "unchanged", Do.RETIRE: "replaced"}


def changes(stack: Ref, design: Design, rows: Sequence[Row]) -> dict[str, list[Ref]]:
    """Return what a change would do to each resource.

    What depends on a resource that is replaced may change too, and is shown as it looks now.
    """
    board = Board(
        design=design,
        revision=stack["revision"] + 1,
        rows=rows,
        kind_of=lambda type_: kind_of(type_, design.given),
    )
    there = {row.name: row for row in rows if not row.is_former}
    found: dict[str, list[Ref]] = {name: [] for name in (*_LISTS.values(), "deleted")}
    present = Present(board)
    for name in design.order():
        kind = board.kind_of(design.resources[name].type)
        written = design.properties(name, present)
        properties = read_properties(kind.schema(design.given), written)
        do = treatment(board, kind, name, there.get(name), properties)
        found[_LISTS[do]].append(_told(stack, name, design.resources[name].type, there.get(name)))
    for name, row in there.items():
        if name not in design.resources:
            found["deleted"].append(_told(stack, name, row.type, row))
    return found


def _told(stack: Ref, name: str, type_: str, row: Row | None) -> dict[str, Any]:
    return {
        "resource_name": name,
        "resource_type": type_,
        "physical_resource_id": row.thing_id if row else "",
        "stack_identity": {"stack_name": stack["name"], "stack_id": stack["id"]},
        "stack_name": stack["name"],
    }
