"""Forecasts an action on a stack and its nested stacks, to reject it before anything changes.

The forecast uses the engine's own `planner.assess`. It assumes that attributes which come from a
service stay the same; the engine assesses each resource again when it reaches it.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from orchestration.engine.blueprint import build
from orchestration.engine.client import ServiceClient
from orchestration.engine.health import survivors
from orchestration.engine.job import ResourceJob, job_for
from orchestration.engine.planner import (
    Action,
    CurrentResources,
    StackResource,
    StackSnapshot,
    Step,
    StepType,
    assess,
)
from orchestration.engine.store import StoreClient
from orchestration.errors import StackValidationFailed, at
from orchestration.facade import Orchestration
from orchestration.model import StackRow
from orchestration.resources.nested import NestedStack
from orchestration.resources.properties import read_properties, with_ids
from orchestration.resources.registry import type_of
from orchestration.service import exports, resources, stacks
from orchestration.template.design import StackDefinition, StackIdentity
from orchestration.template.values import UNKNOWN, as_json, has_unknown


@dataclass(frozen=True, kw_only=True)
class Forecast:
    """What an action would do.

    Attributes:
        steps: resource → its step: CREATE, UPDATE, RETIRE (it is replaced) or KEEP.
        removed: the resources that the template no longer has.
        conditional: resources that are replaced if an attribute of an updated one changes.
    """

    steps: Mapping[str, Step]
    removed: Sequence[StackResource]
    conditional: Collection[str] = ()

    @property
    def changes_nothing(self) -> bool:
        """Whether all resources stay as they are."""
        return not self.removed and all(step.type is StepType.KEEP for step in self.steps.values())


class _ForecastResources(CurrentResources):
    """The resources as they will be after the steps that were assessed so far."""

    def __init__(self, snapshot: StackSnapshot, volatile: Collection[str]) -> None:
        """Start from the stored resources; `volatile` names those whose attributes may change."""
        super().__init__(snapshot)
        self._volatile = set(volatile)

    def advance(self, step: Step) -> None:
        """Assume that a step was taken."""
        if step.type is StepType.RETIRE:
            del self._rows[step.name]
        elif (
            step.row and (attributes := step.row.resource_type.predict(step.properties)) is not None
        ):
            state = replace(step.row.state, attributes=attributes)
            self._rows[step.name] = replace(step.row, state=state)
            self._volatile.discard(step.name)

    def attribute(self, name: str, attribute: str) -> Any:
        """Return a resource's attribute; UNKNOWN if the update may change it."""
        return UNKNOWN if name in self._volatile else super().attribute(name, attribute)


def _walk(
    snapshot: StackSnapshot, volatile: Collection[str] = ()
) -> tuple[dict[str, Step], _ForecastResources]:
    current = {row.name: row for row in snapshot.rows if not row.is_former}
    steps, foreseen = {}, _ForecastResources(snapshot, volatile)
    for name in snapshot.definition.order():
        steps[name] = assess(snapshot, name, current.get(name), foreseen)
        foreseen.advance(steps[name])
    return steps, foreseen


def _exports(definition: StackDefinition, foreseen: _ForecastResources) -> dict[str, Any]:
    names = {output: definition.export(output) for output in definition.outputs()}
    return {name: definition.output(output, foreseen) for output, name in names.items() if name}


class Preflight:
    """Makes forecasts with one user's rights."""

    def __init__(self, orchestration: Orchestration, client: ServiceClient) -> None:
        """Use `client` for lookups in other services."""
        self._state = orchestration
        self._client = client
        self._run = partial(orchestration.compute, client.rights.project_id)
        self._region = orchestration.clients.region

    async def forecast(self, definition: StackDefinition, stack: StackRow | None) -> Forecast:
        """Return the steps from a stack's current state, or from no stack, to a definition.

        Raises:
            StackValidationFailed: a step is not supported; the error has the path.
            ExportInUse: it would change or remove an export that another stack imports.
        """
        rows = await self._rows(definition, stack) if stack else []
        snapshot = StackSnapshot(
            definition=definition,
            revision=-1,
            rows=rows,
            type_of=lambda one: type_of(one, definition.inputs),
        )
        steps, foreseen = await self._run(_walk, snapshot)
        if refused := [name for name, step in steps.items() if step.type is StepType.REFUSE]:
            # The cause may be an attribute that the update provides, such as a new nested output.
            worst = await self._worst_case(snapshot, steps)
            for name in refused:
                if worst[name].type is StepType.REFUSE:
                    raise StackValidationFailed(steps[name].reason)
                steps[name] = worst[name]
        exported = await self._run(_exports, definition, foreseen)
        project_id = self._client.rights.project_id
        await self._state.read(exports.check_update, self._region, project_id, stack, exported)
        removed = [row for row in rows if not row.is_former and row.name not in steps]
        if stack is None:
            return Forecast(steps=steps, removed=removed)
        for name, step in steps.items():
            with at("resources", name):
                steps[name] = await self._examine(snapshot, stack, step)
        for row in (
            *removed,
            *(step.row for step in steps.values() if step.type is StepType.RETIRE),
        ):
            if row and isinstance(row.resource_type, NestedStack) and not row.is_kept:
                await self._state.read(exports.check_delete, self._region, project_id, row.thing_id)
        worst = await self._worst_case(snapshot, steps)
        conditional = [
            name
            for name in steps
            if worst[name].type is StepType.RETIRE and steps[name].type is not StepType.RETIRE
        ]
        return Forecast(steps=steps, removed=removed, conditional=conditional)

    async def _worst_case(self, snapshot: StackSnapshot, steps: dict[str, Step]) -> dict[str, Step]:
        """Return the planned steps, assuming that all attributes of updated resources change."""
        updated = [name for name, step in steps.items() if step.type is StepType.UPDATE]
        return (await self._run(_walk, snapshot, updated))[0] if updated else steps

    async def _rows(self, definition: StackDefinition, stack: StackRow) -> list[StackResource]:
        """Return a stack's resources as the engine will see them when the update starts."""
        rows = await self._state.read(resources.of_stack, stack["id"])
        kept = await survivors(rows, partial(self._job, definition, stack))
        return [replace(row, action=Action.UPDATE) if row.id in kept else row for row in rows]

    def _job(self, definition: StackDefinition, stack: StackRow, row: StackResource) -> ResourceJob:
        state, store_url = self._state, self._state.clients.store_url
        store = StoreClient(state.world, state.config, store_url, self._region, self._client)
        return job_for(state, stack, definition.inputs, row, self._client, store)

    async def _examine(self, snapshot: StackSnapshot, stack: StackRow, step: Step) -> Step:
        """Return a step, after the checks that need the services or a nested stack."""
        row, definition = step.row, snapshot.definition
        if row is not None and step.type is StepType.RETIRE and step.changed:
            await self._check_spelling(definition, row, step)
        if (
            row is not None
            and step.type is StepType.UPDATE
            and isinstance(row.resource_type, NestedStack)
        ):
            try:
                is_same = await self._examine_nested(definition, stack, row, step)
            except _Unreadable:
                return step
            if is_same and not step.changed:
                return replace(step, type=StepType.KEEP)
        return step

    async def _check_spelling(
        self, definition: StackDefinition, row: StackResource, step: Step
    ) -> None:
        """Reject a replacement caused only by switching between a resource's name and its id."""
        resource_type = row.resource_type
        try:
            ids = await with_ids(
                resource_type.schema(definition.inputs), step.properties, self._client.find_id
            )
        except StackValidationFailed:  # it names something that this update creates
            return
        if not resource_type.needs_replacement(
            resource_type.changes(row.state.resolved or {}, ids), ids
        ):
            raise StackValidationFailed(
                f"A property ({', '.join(step.changed)}) names the same resource in another way, "
                "which would replace this one. Write it as before, or give the id."
            )

    async def _examine_nested(
        self, definition: StackDefinition, stack: StackRow, row: StackResource, step: Step
    ) -> bool:
        """Forecast the update of a nested stack; return whether it would change nothing.

        Raises:
            _Unreadable: its template or parameters depend on values that are not known yet.
        """
        resource_type = type_of(definition.resources[step.name].type, definition.inputs)
        child = await self._state.read(stacks.get, row.thing_id)
        if (
            not isinstance(resource_type, NestedStack)
            or not child
            or child["parent_id"] != stack["id"]
        ):
            raise _Unreadable
        state, job = self._state, self._job(definition, stack, row)
        identity = StackIdentity(
            name=child["name"], id=child["id"], project_id=child["project_id"], region=self._region
        )
        try:
            # An unknown value becomes a placeholder, which differs from the present value.
            properties = read_properties(
                resource_type.schema(definition.inputs), as_json(dict(step.properties))
            )
            inputs = await resource_type.inputs_for(job.saying(properties, job.properties))
            imports = await state.read(stacks.exports, child["project_id"])
            inner = await self._run(build, inputs, identity, imports)
        except StackValidationFailed as failure:
            if has_unknown(dict(step.properties)):
                raise _Unreadable from failure
            raise
        former = await state.read(stacks.inputs_of, child)
        is_same = former is not None and former.template == inputs.template
        return (await self.forecast(inner, child)).changes_nothing and is_same


class _Unreadable(Exception):
    """A nested stack cannot be forecast."""
