"""Views for the previews of a stack's creation and update."""

from __future__ import annotations

from typing import Any

from atoll.json_types import Json
from orchestration.engine.blueprint import Expected
from orchestration.engine.planner import Do, Row
from orchestration.engine.preflight import Forecast
from orchestration.model import StackRow
from orchestration.template.design import Design
from orchestration.template.secrecy import masked
from orchestration.template.values import as_json


def planned(design: Design) -> list[Json]:
    """Return the resources that creating the stack would produce."""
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


def _shown(values: Json) -> Any:
    return as_json(masked(values))


_LISTS = {Do.CREATE: "added", Do.UPDATE: "updated", Do.KEEP: "unchanged", Do.RETIRE: "replaced"}


def changes(stack: StackRow, design: Design, forecast: Forecast) -> dict[str, list[Json]]:
    """Return the resources grouped by what the update would do to them."""
    found: dict[str, list[Json]] = {name: [] for name in _LISTS.values()}
    for name, step in forecast.steps.items():
        told = _told(stack, name, design.resources[name].type, step.row)
        if name in forecast.conditional:
            found["updated"].append({**told, "may_be_replaced": True})
        else:
            found[_LISTS[step.do]].append(told)
    found["deleted"] = [_told(stack, row.name, row.type, row) for row in forecast.removed]
    return found


def _told(stack: StackRow, name: str, type_: str, row: Row | None) -> dict[str, Any]:
    return {
        "resource_name": name,
        "resource_type": type_,
        "physical_resource_id": row.thing_id if row else "",
        "stack_identity": {"stack_name": stack["name"], "stack_id": stack["id"]},
        "stack_name": stack["name"],
    }
