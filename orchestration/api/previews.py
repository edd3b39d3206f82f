"""Views for the previews of a stack's creation and update."""

from __future__ import annotations

from typing import Any

from atoll.json_types import Json
from orchestration.engine.blueprint import ExpectedResources
from orchestration.engine.planner import StackResource, StepType
from orchestration.engine.preflight import Forecast
from orchestration.model import StackRow
from orchestration.template.design import StackDefinition
from orchestration.template.secrecy import masked
from orchestration.template.values import as_json


def planned(definition: StackDefinition) -> list[Json]:
    """Return the resources that creating the stack would produce."""
    expected = ExpectedResources(definition)
    return [
        {
            "resource_name": name,
            "resource_type": definition.resources[name].type,
            "resource_status": "INIT_COMPLETE",
            "physical_resource_id": "",
            "properties": _masked(definition.properties(name, expected)),
            "metadata": _masked(definition.metadata(name, expected)),
            "required_by": [
                one for one, before in definition.dependencies.items() if name in before
            ],
        }
        for name in definition.order()
    ]


def _masked(values: Json) -> Any:
    return as_json(masked(values))


_LISTS = {
    StepType.CREATE: "added",
    StepType.UPDATE: "updated",
    StepType.KEEP: "unchanged",
    StepType.RETIRE: "replaced",
}


def changes(
    stack: StackRow, definition: StackDefinition, forecast: Forecast
) -> dict[str, list[Json]]:
    """Return the resources grouped by what the update would do to them."""
    groups: dict[str, list[Json]] = {name: [] for name in _LISTS.values()}
    for name, step in forecast.steps.items():
        view = _resource_view(stack, name, definition.resources[name].type, step.row)
        if name in forecast.conditional:
            groups["updated"].append({**view, "may_be_replaced": True})
        else:
            groups[_LISTS[step.type]].append(view)
    groups["deleted"] = [_resource_view(stack, row.name, row.type, row) for row in forecast.removed]
    return groups


def _resource_view(
    stack: StackRow, name: str, type_: str, row: StackResource | None
) -> dict[str, Any]:
    return {
        "resource_name": name,
        "resource_type": type_,
        "physical_resource_id": row.thing_id if row else "",
        "stack_identity": {"stack_name": stack["name"], "stack_id": stack["id"]},
        "stack_name": stack["name"],
    }
