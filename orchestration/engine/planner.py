"""Plans the next steps for a stack by comparing its definition with its resources. No I/O.

Create, update, delete and rollback use the same logic and differ only in the desired definition.
Planning again after a crash yields the remaining steps.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum, StrEnum
from typing import Any, Final

from orchestration.engine.policies import RETAIN_EXCEPT_ON_CREATE, Policies, policies_of
from orchestration.errors import StackValidationFailed, at
from orchestration.resources.nested import StackWithin, TemplateKind
from orchestration.resources.properties import UNCERTAIN, read_properties
from orchestration.resources.registry import kind_named
from orchestration.resources.resource_type import Kind
from orchestration.template.design import Design, Things
from orchestration.template.secrecy import redacting
from orchestration.template.values import UNKNOWN


class Action(StrEnum):
    """The action on a stack or resource, as in the first half of Heat's `CREATE_COMPLETE`."""

    CREATE = "CREATE"
    UPDATE = "UPDATE"
    DELETE = "DELETE"
    ROLLBACK = "ROLLBACK"
    CHECK = "CHECK"
    ADOPT = "ADOPT"


class Status(StrEnum):
    """The progress of an action, as in the second half of Heat's `CREATE_COMPLETE`."""

    IN_PROGRESS = "IN_PROGRESS"
    COMPLETE = "COMPLETE"
    FAILED = "FAILED"


@dataclass(frozen=True, kw_only=True)
class Row:
    """A stored resource of a stack, with its state decrypted.

    Attributes:
        id: the row's id, which never changes.
        name: the logical name in the template.
        type: the type as the template spells it.
        thing_id: the physical resource's id; empty until it is created.
        revision: the stack's revision when the last action on the resource started.
        begun_ms: when that action started.
        is_former: whether the resource has been replaced and awaits deletion.
        is_kept: whether its deletion policy retains the physical resource.
        needs: the row ids of its dependencies.
    """

    id: str
    name: str
    type: str
    thing_id: str = ""
    action: str = Action.CREATE
    status: str = Status.IN_PROGRESS
    reason: str = ""
    revision: int = 0
    begun_ms: int = 0
    is_former: bool = False
    is_kept: bool = False
    needs: frozenset[str] = frozenset()
    state: State = field(default_factory=lambda: State())

    @property
    def kind(self) -> Kind:
        """The implementation of the resource's type."""
        return kind_named(self.state.kind or self.type)


@dataclass(frozen=True, kw_only=True)
class State:
    """The encrypted part of a stored resource. The field names are the stored format.

    Attributes:
        kind: the type's name after applying the resource registry.
        properties: the evaluated properties.
        resolved: the properties with names resolved to ids; None until creation starts.
        former: the resolved properties before an update that has not completed.
        attributes: the physical resource's attributes when they were last read.
        memory: values that the resource type stored with `Job.note`.
        deletion_policy: the policy with which the resource was created.
    """

    kind: str = ""
    properties: Mapping[str, Any] = field(default_factory=dict)
    resolved: Mapping[str, Any] | None = None
    former: Mapping[str, Any] = field(default_factory=dict)
    attributes: Mapping[str, Any] = field(default_factory=dict)
    memory: Mapping[str, Any] = field(default_factory=dict)
    update_policy: Mapping[str, Any] = field(default_factory=dict)
    deletion_policy: str = ""


class Do(Enum):
    """The operation of a step. RETIRE marks a resource as replaced, and RESTORE reverts that."""

    CREATE = "create"
    UPDATE = "update"
    KEEP = "keep"
    RETIRE = "retire"
    RESTORE = "restore"
    DELETE = "delete"
    FORGET = "forget"
    CHECK = "check"
    REFUSE = "refuse"


@dataclass(frozen=True, kw_only=True)
class Step:
    """An operation on one resource whose dependencies are complete.

    Attributes:
        row: the stored resource; None if it does not exist yet.
        properties: the desired properties.
        needs: the row ids of its dependencies.
        changed: the properties that cause an update or a replacement.
        reason: the error message of a REFUSE step.
    """

    do: Do
    name: str
    row: Row | None = None
    properties: Mapping[str, Any] = field(default_factory=dict)
    metadata: Mapping[str, Any] = field(default_factory=dict)
    needs: frozenset[str] = frozenset()
    policies: Policies = field(default_factory=Policies)
    changed: Sequence[str] = ()
    reason: str = ""


@dataclass(frozen=True, kw_only=True)
class Board:
    """The planner's input: a stack's definition and its stored resources.

    Attributes:
        revision: the revision of the current action.
        is_check: whether the action is a stack check, which changes nothing.
        type_of: looks up a resource type by its name in the template.
    """

    design: Design
    revision: int
    rows: Sequence[Row]
    kind_of: Callable[[str], Kind]
    is_check: bool = False
    is_rollback: bool = False

    @property
    def failures(self) -> list[Row]:
        """The resources that failed in this action."""
        return [row for row in self.rows if row.status == Status.FAILED and self.is_now(row)]

    @property
    def is_working(self) -> bool:
        """Whether a resource is in progress in this action."""
        return any(row.status == Status.IN_PROGRESS and self.is_now(row) for row in self.rows)

    def is_now(self, row: Row) -> bool:
        """Return whether the resource's last operation belongs to the current action."""
        return row.revision == self.revision


class Present:
    """Resolves `get_resource` and `get_attr` from a stack's stored resources."""

    def __init__(self, board: Board) -> None:
        """Use the resources that have not been replaced."""
        self._rows = {row.name: row for row in board.rows if not row.is_former}

    def reference(self, name: str) -> Any:
        """Return the value of `get_resource`; UNKNOWN if the resource does not exist yet."""
        row = self._rows.get(name)
        if row is None or not row.thing_id:
            return UNKNOWN
        return row.kind.reference(row.thing_id, row.state.attributes)

    def attribute(self, name: str, attribute: str) -> Any:
        """Return one attribute of a resource, or all of them if `attribute` is empty or `show`."""
        row = self._rows.get(name)
        if row is None or not row.thing_id:
            return UNKNOWN
        if attribute in ("", "show"):
            return dict(row.state.attributes)
        return row.kind.attribute(row.state.attributes, attribute)


def decide(board: Board) -> list[Step]:
    """Return the steps that can start now; none if all are done or wait for others."""
    if board.is_check:
        return [
            Step(do=Do.CHECK, name=row.name, row=row)
            for row in board.rows
            if not board.is_now(row) and row.thing_id and not row.is_former
        ]
    there = {row.name: row for row in board.rows if not row.is_former}
    done = {
        name for name, row in there.items() if board.is_now(row) and row.status == Status.COMPLETE
    }
    steps: list[Step] = []
    if board.design.resources.keys() - done:
        if not board.failures:
            steps = list(_advance(board, there, done))
        return steps
    return list(_clear(board, there))


def _advance(board: Board, there: Mapping[str, Row], done: set[str]) -> Iterable[Step]:
    """Yield the steps that create or update resources whose dependencies are complete."""
    present = Present(board)
    for name in board.design.order():
        row, before = there.get(name), board.design.before[name]
        if (row is not None and board.is_now(row)) or not before <= done:
            continue
        step = assess(board, name, row, present)
        step = replace(step, needs=frozenset(there[one].id for one in before))
        kind = board.kind_of(board.design.resources[name].type)
        restoring = (Do.CREATE, Do.RETIRE, *((Do.UPDATE,) if board.is_rollback else ()))
        if step.do in restoring and (old := _same(board, kind, name, step.properties)):
            yield replace(step, do=Do.RESTORE, row=old)
            continue
        obstacles = [
            one
            for one in board.rows
            if step.do is Do.CREATE and one.is_former and one.name == name
            if kind.collides(one.state.properties, step.properties)
        ]
        if obstacles:
            yield from (_removal(board, one) for one in obstacles if not board.is_now(one))
        else:
            yield step


def assess(board: Board, name: str, row: Row | None, things: Things) -> Step:
    """Return the step for a resource of the template: CREATE, KEEP, UPDATE, RETIRE or REFUSE."""
    design = board.design
    kind = board.kind_of(design.resources[name].type)
    try:
        written = design.properties(name, things)
        metadata = design.metadata(name, things)
        policies = policies_of(design, name, kind)
        word = "properties" if design.template.is_hot else "Properties"
        with at("resources", name, word), redacting(written, row and row.state.properties):
            properties = read_properties(kind.schema(design.given), written)
            do, changed = _treatment(board, kind, row, properties)
            if not design.given.is_lenient:
                is_new = do in (Do.CREATE, Do.RETIRE)
                _check_supported(kind, properties if is_new else changed, properties)
    except StackValidationFailed as failure:
        return Step(do=Do.REFUSE, name=name, row=row, reason=str(failure))
    return Step(
        do=do,
        name=name,
        row=row,
        properties=properties,
        metadata=metadata,
        policies=policies,
        changed=changed,
    )


def _check_supported(kind: Kind, names: Iterable[str], properties: Mapping[str, Any]) -> None:
    for name in names:
        if name in kind.properties and properties.get(name) in kind.properties[name].unsupported:
            raise StackValidationFailed(f"The value is not supported by {kind.type} here.", name)


def _same(board: Board, kind: Kind, name: str, properties: Mapping[str, Any]) -> Row | None:
    """Return a replaced resource that still exists and has the desired properties.

    A rollback thereby restores the original resource with its data, instead of creating a new one.
    """
    for row in board.rows:
        is_whole = row.status == Status.COMPLETE or (row.action, row.status) == _UNDELETED
        is_free = row.is_former and row.name == name and not board.is_now(row)
        if is_free and is_whole and row.thing_id and not row.state.former:
            is_same = row.kind.type == kind.type
            if is_same and not kind.changes(row.state.properties, properties):
                return row
    return None


_UNDELETED: Final = (Action.DELETE, Status.FAILED)


def _treatment(
    board: Board, kind: Kind, row: Row | None, properties: Mapping[str, Any]
) -> tuple[Do, Sequence[str]]:
    """Decide whether to create, keep, update or replace a resource; also return what changed.

    Raises:
        StackValidationFailed: Heat or AWS would keep the resource, and we cannot update it.
    """
    if row is None:
        return Do.CREATE, ()
    is_nested = isinstance(kind, StackWithin)
    are_templates = isinstance(kind, TemplateKind) and isinstance(row.kind, TemplateKind)
    is_same_type = row.kind.type == kind.type or are_templates
    # A nested stack whose creation failed may have healthy resources, which are to stay.
    repairable = (Action.UPDATE, Action.CREATE) if is_nested else (Action.UPDATE,)
    is_sound = row.status == Status.COMPLETE or row.action in repairable
    if not is_same_type or not is_sound or not row.thing_id:
        return Do.RETIRE, ()
    changed, resolved = kind.changes(row.state.properties, properties), row.state.resolved or {}
    if row.state.former:  # an earlier update did not complete, so its properties are uncertain
        changed = [*changed, *kind.changes(row.state.former, resolved)]
    elif row.status == Status.COMPLETE:  # an id in place of its name is no change
        changed = [name for name in changed if name in kind.changes(resolved, properties)]
    # A nested stack's template or files may differ although its properties do not.
    if not changed and row.status == Status.COMPLETE and not is_nested:
        return Do.KEEP, ()
    is_undone = board.is_rollback and row.action == Action.UPDATE and kind.can_change(changed)
    if kind.needs_replacement(changed, properties) and not is_undone:
        return Do.RETIRE, changed
    kind.check_update(changed, before_update(row), properties)
    return Do.UPDATE, changed


def _removal(board: Board, row: Row) -> Step:
    """Return the step that deletes a resource, or only forgets it if its policy retains it."""
    is_new = row.action == Action.CREATE and row.revision == board.revision - 1
    is_exempt = (
        board.is_rollback and is_new and row.state.deletion_policy == RETAIN_EXCEPT_ON_CREATE
    )
    return Step(
        do=Do.FORGET if row.is_kept and not is_exempt else Do.DELETE, name=row.name, row=row
    )


def _clear(board: Board, there: Mapping[str, Row]) -> Iterable[Step]:
    """Yield the steps that remove replaced and dropped resources, dependents first."""
    wanted = {there[name].id for name in board.design.resources}
    left = [row for row in board.rows if row.id not in wanted]
    needed = {id_ for row in left for id_ in row.needs if id_ != row.id}
    for row in left:
        if row.id not in needed and not board.is_now(row):
            yield _removal(board, row)


def is_over(board: Board) -> bool:
    """Return whether the action has reached the desired state."""
    if board.is_check:
        return all(board.is_now(row) or row.is_former or not row.thing_id for row in board.rows)
    wanted = board.design.resources
    return len(board.rows) == len(wanted) and all(
        board.is_now(row) and row.status == Status.COMPLETE for row in board.rows
    )


def before_update(row: Row) -> dict[str, Any]:
    """Return the physical resource's properties before an update.

    Properties that an incomplete earlier update was changing are UNCERTAIN.
    """
    resolved, former = dict(row.state.resolved or {}), row.state.former
    if not former:
        return resolved
    names = (name for name in {*resolved, *former} if resolved.get(name) != former.get(name))
    return {**resolved, **dict.fromkeys(names, UNCERTAIN)}
