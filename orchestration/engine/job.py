"""The engine's implementation of `orchestration.resources.resource_type.Job`."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final, TypeVar

from atoll.failures import ConflictError
from atoll.world import Random, wall_s
from orchestration.engine.client import ServiceClient
from orchestration.engine.nested import NestedStacks
from orchestration.engine.planner import StackResource
from orchestration.facade import Orchestration
from orchestration.model import StackRow
from orchestration.resources.resource_type import Children, Job, Store
from orchestration.service import resources, stacks, trusts
from orchestration.template.design import StackInputs

NAME_LENGTH_MAX: Final = 200
MARK_LENGTH: Final = 12

T = TypeVar("T")


@dataclass(kw_only=True)
class ResourceJob:
    """The context of one operation on a resource; see `Job` for the public attributes.

    Attributes:
        client: calls services with the rights of the stack's user.
        attributes: as they were last stored.
        begun_ms: when the current operation on the resource started.
    """

    name: str
    full_name: str
    mark: str
    project_id: str
    user_id: str
    id: str
    properties: Mapping[str, Any]
    former: Mapping[str, Any]
    update_policy: Mapping[str, Any]
    memory: dict[str, Any]
    given: StackInputs
    children: Children
    store: Store
    random: Random
    orchestration: Orchestration
    client: ServiceClient
    row_id: str
    stack: StackRow
    stack_inputs: StackInputs
    attributes: Mapping[str, Any]
    begun_ms: int

    def __getitem__(self, name: str) -> Any:
        """Return a property; None if it is not set."""
        return self.properties.get(name)

    @property
    def stack_path(self) -> str:
        """The stack's name and id, as `NAME/ID`."""
        return f"{self.stack['name']}/{self.stack['id']}"

    @property
    def stack_arn(self) -> str:
        """The stack's id in CloudFormation's API."""
        return stacks.arn_of(self.stack, self.region)

    @property
    def region(self) -> str:
        """The cloud's region."""
        return self.orchestration.clients.region

    async def siblings(self) -> Sequence[Job]:
        """Return jobs for the resources that this one replaces, or that replaced it."""
        rows = await self.orchestration.read(resources.siblings_of, self.row_id)
        return [self._for(row) for row in rows]

    async def will_delete(self, type_: str, physical_id: str) -> bool:
        """During a deletion, return whether this stack is about to delete a dependency too."""
        rows = await self.orchestration.read(resources.of_stack, self.stack["id"])
        # By the time of the cleanup, every resource that stays has the action's revision.
        leaving = (row for row in rows if row.revision != self.stack["revision"])
        return any(
            (row.type, row.thing_id) == (type_, physical_id) and not row.is_kept for row in leaving
        )

    def saying(self, properties: Mapping[str, Any], former: Mapping[str, Any]) -> Job:
        """Return a copy of the job with other properties."""
        return replace(self, properties=properties, former=former)

    async def ask(
        self,
        service: str,
        method: str,
        path: str,
        body: object = None,
        headers: Mapping[str, str] | None = None,
    ) -> Any:
        """Send a request to a service, and return the JSON body of its response."""
        # The client would reach Heat's own API, whose deployments run scripts on any server.
        trusts.check_not_iam(self.client.rights)
        return await self.client.request(service, method, path, body, headers)

    async def aws(self, service: str, action: str, /, **params: Any) -> dict[str, Any]:
        """Call an action of EC2 or SSM with the stack's rights."""
        return await self.client.aws(service, action, **params)

    async def compute(self, function: Callable[..., T], *arguments: object) -> T:
        """Return a function's result, computed off the event loop."""
        return await self.orchestration.compute(self.project_id, function, *arguments)

    async def note(self, **values: Any) -> None:
        """Store values in the resource's `memory`."""
        memory = await self.orchestration.write(resources.update_memory, self.row_id, values)
        self.memory.update(memory)  # in place, because the copies made by `saying` share it

    async def recall(self, thing_id: str) -> Mapping[str, Any]:
        """Return the `memory` of the resource in this stack that has the reference `thing_id`.

        Raises:
            ConflictError: the stack has no such resource.
        """
        return (await self._find(thing_id)).state.memory

    async def pass_on(self, thing_id: str, told: Mapping[str, Any]) -> None:
        """Forward a signal to the resource in this stack that has the reference `thing_id`."""
        row = await self._find(thing_id)
        await row.resource_type.signal(self._for(row), told)

    async def _find(self, thing_id: str) -> StackResource:
        rows = await self.orchestration.read(resources.of_stack, self.stack["id"])
        for row in rows:
            attributes = row.state.attributes
            if row.thing_id and row.resource_type.reference(row.thing_id, attributes) == thing_id:
                return row
        raise ConflictError(f"The stack has no resource {thing_id[:100]}.")

    def _for(self, row: StackResource) -> ResourceJob:
        inputs = self.stack_inputs
        return job_for(self.orchestration, self.stack, inputs, row, self.client, self.store)

    def now_s(self) -> float:
        """Return the time, in seconds since 1970."""
        return wall_s(self.orchestration.world.clock)

    def age_s(self) -> float:
        """Return the seconds since the current operation on the resource started."""
        return self.now_s() - self.begun_ms / 1e3

    def signal_url(self) -> str:
        """Return the signed URL that signals the resource without a token."""
        return self.orchestration.signal_url(self.row_id, self.attributes.values())

    def for_guests(self, text: str) -> str:
        """Return a text whose signal URLs lead to the address that guests can reach."""
        return self.orchestration.for_guests(text)


def job_for(
    orchestration: Orchestration,
    stack: StackRow,
    inputs: StackInputs,
    row: StackResource,
    client: ServiceClient,
    store: Store,
) -> ResourceJob:
    """Return a job with the resource's stored properties and memory."""
    start = f"{stack['name']}-{row.name}"[:NAME_LENGTH_MAX]
    return ResourceJob(
        name=row.name,
        full_name=f"{start}-{row.id.replace('-', '')[:MARK_LENGTH]}",
        mark=f"stack-{row.id}",
        project_id=client.rights.project_id,
        user_id=client.rights.user_id,
        id=row.thing_id,
        properties=row.state.resolved or row.state.properties,
        former={},
        update_policy=row.state.update_policy,
        memory=dict(row.state.memory),
        given=inputs.below(row.name),
        children=NestedStacks(orchestration, stack, row.id, client.rights),
        store=store,
        random=orchestration.world.random,
        orchestration=orchestration,
        client=client,
        row_id=row.id,
        stack=stack,
        stack_inputs=inputs,
        attributes=row.state.attributes,
        begun_ms=row.begun_ms,
    )
