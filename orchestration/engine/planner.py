"""Decides what to do next for a stack, from what it is to be and what is there. No I/O.

The same decisions create, change, delete and undo a stack: what it is to be differs, and that is
all. Whoever asks again after a crash gets the steps that are left.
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
    """What is done to a stack or resource."""

    CREATE = "CREATE"
    UPDATE = "UPDATE"
    DELETE = "DELETE"
    ROLLBACK = "ROLLBACK"
    CHECK = "CHECK"
    ADOPT = "ADOPT"


class Status(StrEnum):
    """How far that is."""

    IN_PROGRESS = "IN_PROGRESS"
    COMPLETE = "COMPLETE"
    FAILED = "FAILED"


@dataclass(frozen=True, kw_only=True)
class Row:
    """A resource as it is remembered.

    Attributes:
        id: of the row, for good.
        name: in the template.
        type: in the template.
        thing_id: id of the thing; empty before one is made.
        action: what was last done.
        status: how far that is.
        reason: why it failed, if it did.
        revision: of the stack, when that was.
        begun_ms: when that began.
        is_former: whether another row has taken its place.
        is_kept: whether the thing stays when the resource goes.
        needs: ids of the rows whose things it needs.
        state: what else is remembered.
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
        """Its type."""
        return kind_named(self.state.kind or self.type)


@dataclass(frozen=True, kw_only=True)
class State:
    """What is remembered of a resource beside its row's columns.

    Attributes:
        kind: the name of its type, whatever the template calls that.
        properties: as the template says them.
        resolved: the same with ids in place of names; None before anything was made.
        former: the resolved ones before an update.
        attributes: of the thing, when it was last looked at.
        memory: what its type has noted.
        update_policy: as the template has it.
        deletion_policy: the one with which it was created.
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
    """What a step does to a resource."""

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
    """A step that can be taken now.

    Attributes:
        do: what.
        row: the one that it is about, unless there is none yet.
        properties: as they are to be.
        needs: ids of the rows that it needs.
        changed: the properties that cause an update or a replacement.
        reason: why it is refused.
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
    """A stack, as decisions need it.

    Attributes:
        design: what it is to be.
        revision: of the action that makes it so.
        is_check: whether nothing is to change, and all is to be looked at.
        is_rollback: whether the action undoes the one before.
        rows: what there is.
        kind_of: returns a type of resources.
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
        """Whether something is being done."""
        return any(row.status == Status.IN_PROGRESS and self.is_now(row) for row in self.rows)

    def is_now(self, row: Row) -> bool:
        """Return whether the last thing done to a resource belongs to this action."""
        return row.revision == self.revision


class Present:
    """The resources that are there, for expressions of the template."""

    def __init__(self, board: Board) -> None:
        """Take the stack."""
        self._rows = {row.name: row for row in board.rows if not row.is_former}

    def reference(self, name: str) -> Any:
        """Return what stands for a resource."""
        row = self._rows.get(name)
        if row is None or not row.thing_id:
            return UNKNOWN
        return row.kind.reference(row.thing_id, row.state.attributes)

    def attribute(self, name: str, attribute: str) -> Any:
        """Return an attribute of a resource, or all."""
        row = self._rows.get(name)
        if row is None or not row.thing_id:
            return UNKNOWN
        if attribute in ("", "show"):
            return dict(row.state.attributes)
        return row.kind.attribute(row.state.attributes, attribute)


def decide(board: Board) -> list[Step]:
    """Return the steps that can be taken now; none if the action is over, or something works."""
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
    """Yield the steps that bring resources of the template about."""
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
    """Return a former resource that is just as the wanted one, if its thing is still there.

    So an update that is undone gets back the things that it had replaced, with all that is in them.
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
    """Return what becomes of a resource, and the properties that cause it.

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
    if row.state.former:  # an update failed or was left, so nobody knows what it did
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
    """Return the step that removes a resource from the stack, as its policy says."""
    is_new = row.action == Action.CREATE and row.revision == board.revision - 1
    is_exempt = (
        board.is_rollback and is_new and row.state.deletion_policy == RETAIN_EXCEPT_ON_CREATE
    )
    return Step(
        do=Do.FORGET if row.is_kept and not is_exempt else Do.DELETE, name=row.name, row=row
    )


def _clear(board: Board, there: Mapping[str, Row]) -> Iterable[Step]:
    """Yield the steps that remove what the template does not have, users first."""
    wanted = {there[name].id for name in board.design.resources}
    left = [row for row in board.rows if row.id not in wanted]
    needed = {id_ for row in left for id_ in row.needs if id_ != row.id}
    for row in left:
        if row.id not in needed and not board.is_now(row):
            yield _removal(board, row)


def is_over(board: Board) -> bool:
    """Return whether all is as it is to be."""
    if board.is_check:
        return all(board.is_now(row) or row.is_former or not row.thing_id for row in board.rows)
    wanted = board.design.resources
    return len(board.rows) == len(wanted) and all(
        board.is_now(row) and row.status == Status.COMPLETE for row in board.rows
    )


def before_update(row: Row) -> dict[str, Any]:
    """Return the properties that a thing has before an update.

    What an earlier update was to change, and did not end well, is UNCERTAIN.
    """
    resolved, former = dict(row.state.resolved or {}), row.state.former
    if not former:
        return resolved
    names = (name for name in {*resolved, *former} if resolved.get(name) != former.get(name))
    return {**resolved, **dict.fromkeys(names, UNCERTAIN)}
