"""A type of resources: what somebody implements who adds one.

    class Bell(Kind):
        type = "Example::Bell"
        properties = {"tone": Property(default="a", is_updatable=True)}
        attributes = {"volume": "How loud it is."}

        async def create(self, job: Job) -> str:
            asked = {"tone": job["tone"], "mark": job.mark}
            return (await job.ask("bells", "POST", "/v1/bells", asked))["id"]

A package names its types as entry points of the group `atoll.resources`:

    [project.entry-points."atoll.resources"]
    "Example::Bell" = "example.bells:Bell"

The process may die at any moment, so every method may be called again. Whatever `create` makes
carries `job.mark`, by which `find` finds it when nobody remembers its id.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Protocol, TypeVar

from atoll.failures import Failure, InvalidError
from atoll.world import Random
from orchestration.errors import StackValidationFailed
from orchestration.resources.properties import Properties, Property
from orchestration.template.design import Given
from orchestration.template.evaluator import pick

T = TypeVar("T")


class RefusedError(Failure):
    """A service refused a request, or failed.

    Attributes:
        status: of HTTP.
    """

    wire_name = "RefusedError"

    def __init__(self, status: int, message: str) -> None:
        self.status = status
        super().__init__(message)


@dataclass(frozen=True, slots=True, kw_only=True)
class Child:
    """A stack within a stack, as its parent sees it.

    Attributes:
        action: the last one.
        status: of that.
        reason: of that.
        outputs: name → value.
        resources: name → (what stands for it, its attributes).
    """

    id: str
    action: str
    status: str
    reason: str
    outputs: Mapping[str, Any] = field(default_factory=dict)
    resources: Mapping[str, tuple[Any, Mapping[str, Any]]] = field(default_factory=dict)


class Children(Protocol):
    """The stacks within a stack."""

    async def create(self, name: str, given: Given) -> str:
        """Begin the stack of a resource, unless it has one already; return its id."""

    async def find(self) -> str:
        """Return the id of the resource's stack; empty if it has none."""

    async def update(self, stack_id: str, given: Given) -> None:
        """Begin to change a stack, unless it is to be so already."""

    async def delete(self, stack_id: str) -> None:
        """Begin to delete a stack."""

    async def look(self, stack_id: str) -> Child | None:
        """Return a stack; None if there is none any more."""

    async def given(self, stack_id: str) -> Given | None:
        """Return a stack's desired state; None if there is no such stack."""


@dataclass(frozen=True, slots=True)
class StoreAnswer:
    """An answer of the object store.

    Attributes:
        status: of HTTP, below 400 or 404.
        headers: lower-case name → value.
        body: the whole body.
    """

    status: int
    headers: Mapping[str, str]
    body: bytes


class Store(Protocol):
    """The object store, as the user has it. Its methods raise RefusedError, but not for 404."""

    url: str

    async def swift(
        self, method: str, path: str, headers: Mapping[str, str] | None = None
    ) -> StoreAnswer:
        """Ask by Swift's API; the path is encoded and begins with a container."""

    async def s3(
        self,
        method: str,
        path: str,
        query: Mapping[str, str] | None = None,
        body: bytes = b"",
        headers: Mapping[str, str] | None = None,
    ) -> StoreAnswer:
        """Ask by S3's API; the path is not encoded and begins with a bucket, without a slash."""

    async def iam(self, action: str, **parameters: str) -> Mapping[str, Any]:
        """Ask IAM, and return the members of its result: texts, mappings, and lists of these."""


class Job(Protocol):
    """What is to be done to one resource, and the means.

    Attributes:
        name: the resource's name in its stack.
        full_name: a name for the thing that no other stack gives.
        mark: identifies the thing for good.
        project_id: whose stack it is.
        user_id: with whose rights it is done.
        id: of the thing; empty before it is made.
        properties: as they are to be.
        former: as they were before an update; empty otherwise.
        update_policy: the resource's `update_policy` in the template.
        given: what the user gave for the stack: files and other types for nested stacks.
        children: the stacks within this one.
        store: the object store.
        random: random numbers, good enough for secrets.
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
    given: Given
    children: Children
    store: Store
    random: Random

    @property
    def memory(self) -> Mapping[str, Any]:
        """What the type has noted about this resource."""

    def __getitem__(self, name: str) -> Any:
        """Return a property; None if it is not set."""

    def saying(self, properties: Mapping[str, Any], former: Mapping[str, Any]) -> Job:
        """Return the same job with other properties."""

    async def ask(
        self,
        service: str,
        method: str,
        path: str,
        body: object = None,
        headers: Mapping[str, str] | None = None,
    ) -> Any:
        """Return the JSON that a service answers, asked with the user's rights.

        Raises:
            RefusedError: it refuses or fails.
        """

    async def compute(self, function: Callable[..., T], *arguments: object) -> T:
        """Return a function's result, computed off the event loop; for work that input can grow."""

    async def note(self, **facts: Any) -> None:
        """Remember facts about the resource, before this returns."""

    async def recall(self, thing_id: str) -> Mapping[str, Any]:
        """Return what was noted about the stack's resource whose thing has an id."""

    async def pass_on(self, thing_id: str, told: Mapping[str, Any]) -> None:
        """Signal the stack's resource whose thing has an id."""

    def now_s(self) -> float:
        """Return the time, in seconds since 1970."""

    def age_s(self) -> float:
        """Return for how long the thing has been made or changed."""

    def signal_url(self) -> str:
        """Return the URL at which anybody who has it can signal the resource."""


class Kind:
    """A type of resources.

    Attributes:
        type: its name in templates.
        about: what its things are.
        properties: what templates may say.
        attributes: what they may ask → what that is.
        follows: types of resources that must be there before, where a template has them.
        replaces_first: whether the old thing must be gone before a new one can be made.
        update_policy: what templates may say under `update_policy`.
        aliases: property → the property of which it is another spelling.
    """

    type: str = ""
    about: str = ""
    properties: Mapping[str, Property] = {}
    attributes: Mapping[str, str] = {}
    follows: tuple[str, ...] = ()
    replaces_first: bool = False
    survives_failed_creation: bool = False
    update_policy: Mapping[str, Property] = {}
    aliases: Mapping[str, str] = {}

    async def create(self, job: Job) -> str:
        """Begin to make the thing, and return its id.

        Raises:
            Failure: there is none.
        """
        raise NotImplementedError

    async def find(self, job: Job) -> str:
        """Return the id of what an interrupted `create` made; empty if it made nothing."""
        return ""

    async def settle(self, job: Job) -> bool:
        """Make further what `create` or `update` began; return whether all is as it is to be.

        It is called until it is.
        """
        return True

    async def update(self, job: Job) -> None:
        """Begin to change the thing; only properties differ that can change in place."""

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return the thing's attributes.

        Raises:
            Failure: it is not there, or cannot be looked at.
        """
        return {}

    async def check_health(self, job: Job) -> None:
        """Check that the physical resource is usable, for a stack check or after a failed creation.

        Raises:
            ConflictError: it is in an error state.
            RefusedError: with status 404, it does not exist.
        """

    async def delete(self, job: Job) -> bool:
        """Delete the thing; return whether it is gone. It is called until it is.

        Raises:
            RefusedError: with 404, it is gone.
        """
        return True

    async def signal(self, job: Job, told: Mapping[str, Any]) -> None:
        """Take a signal that somebody sent to the resource.

        Raises:
            Failure: it makes no sense.
        """
        raise InvalidError(f"Resources of the type {self.type} take no signals.")

    def reference(self, thing_id: str, attributes: Mapping[str, Any]) -> Any:
        """Return what `get_resource` gives."""
        return thing_id

    def attribute(self, attributes: Mapping[str, Any], name: str) -> Any:
        """Return what `get_attr` gives."""
        return pick(attributes, [name])

    def schema(self, given: Given) -> Properties:
        """Return the properties, which may depend on what was given with the template."""
        return self.properties

    def has_attribute(self, name: str) -> bool:
        """Return whether templates may ask for an attribute."""
        return name in self.attributes or name == "show"

    def changes(self, former: Mapping[str, Any], properties: Mapping[str, Any]) -> Sequence[str]:
        """Return the properties that differ."""
        old, new = (
            {self.aliases.get(name, name): value for name, value in one.items()}
            for one in (former, properties)
        )
        return [name for name in {**old, **new} if old.get(name) != new.get(name)]

    def can_change(self, names: Sequence[str]) -> bool:
        """Return whether the thing stays when these properties change."""
        marks = [self.properties.get(name) for name in names]
        return all(one and (one.is_updatable or one.is_immutable) for one in marks)

    def needs_replacement(self, names: Sequence[str], properties: Mapping[str, Any]) -> bool:
        """Return whether a change of these properties to these values replaces the thing."""
        return not self.can_change(names)

    def check_update(
        self, names: Sequence[str], former: Mapping[str, Any], properties: Mapping[str, Any]
    ) -> None:
        """Check, before anything changes, that `update` can change these properties.

        A former value may be UNCERTAIN, and a new one UNKNOWN.

        Raises:
            StackValidationFailed: it cannot.
        """
        for name in names:
            if name in self.properties and self.properties[name].is_immutable:
                raise StackValidationFailed(
                    f"Changing this property of an existing {self.type} is not supported. "
                    "To replace the resource, give it another name in the template.",
                    name,
                )

    def collides(self, former: Mapping[str, Any], properties: Mapping[str, Any]) -> bool:
        """Return whether a replaced thing must be deleted before its replacement is created."""
        return self.replaces_first

    def predict(self, properties: Mapping[str, Any]) -> Mapping[str, Any] | None:
        """Return the attributes if the properties alone determine them, for previews."""
        return None
