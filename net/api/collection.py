"""A collection: listed, made one by one or many at once, shown, changed and deleted.

All of them take the same queries (`net.api.queries`). All of them can be changed under the
condition that nobody did so since: `If-Match: revision_number=3`.
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any, NamedTuple

from pydantic import BaseModel, create_model
from sqlalchemy import JSON

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.policy import permits
from atoll.sql.transaction import Caller
from atoll.web import Call, HttpError, ResponseBody, Route
from net.api import queries
from net.api.bodies import Body
from net.facade import Net
from net.service.resource import Kind
from net.service.transaction import Transaction

READER, MEMBER, ADMIN = "admin or reader@project", "admin or member@project", "admin"
ANY_READER = "admin or reader"
BULK_MAX = 1000

_REVISION = re.compile(r"revision_number=(\d{1,9})")
_WORDS = {"list": "List", "create": "Create", "get": "Show", "update": "Change", "delete": "Delete"}


class Action(NamedTuple):
    """One more operation on a resource: a PUT that changes it, or without a body a GET."""

    name: str
    run: Callable[[Transaction, Json, Json], Json]
    body: type[BaseModel] | None = None


class Parent(NamedTuple):
    """What a collection is within: its kind, and the column and parameter with its id."""

    kind: Kind
    column: str
    parameter: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Collection:
    """A kind of resource as Neutron and Octavia have it.

    Attributes:
        name: of one, as JSON and permissions have it.
        plural: of many.
        kind: its table, and who sees what of it.
        show: makes rows the API's.
        new: attributes of a new one; listings are filtered and sorted by those that are columns.
        changes: attributes that change.
        create: makes one.
        change: changes one.
        remove: deletes one.
        remove_all: deletes one with what hangs on it, for `?cascade=true`.
        filters: more columns to filter and sort by.
        narrow: filters that are no column's.
        path: of the collection, unless it follows from `plural`.
        key: the column that paths name one by, within a parent.
        fixed: values that tell its rows from others of the table.
        readers: the rule for looking.
        writers: the rule for changing.
        prepare: runs before the transaction of a listing or a change, and may add attributes.
        settle: runs between a change and its answer, given the row as it was.
    """

    name: str
    plural: str
    kind: Kind
    show: Callable[[Transaction, Sequence[Json]], list[Json]]
    new: type[BaseModel] | None = None
    changes: type[BaseModel] | None = None
    create: Callable[[Transaction, Json], Json] | None = None
    change: Callable[[Transaction, Json, Json], Json] | None = None
    remove: Callable[[Transaction, Json], None] | None = None
    remove_all: Callable[[Transaction, Json], None] | None = None
    filters: tuple[str, ...] = ()
    narrow: Mapping[str, queries.Narrow] = field(default_factory=dict)
    actions: Sequence[Action] = ()
    service: str = "network"
    path: str = ""
    parent: Parent | None = None
    key: str = "id"
    fixed: Mapping[str, str] = field(default_factory=dict)
    readers: str = READER
    writers: str = MEMBER
    prepare: Callable[[Net, Caller, Json], Awaitable[None]] | None = None
    settle: Callable[[Net, Json], Awaitable[None]] | None = None

    @property
    def url(self) -> str:
        """The path of the collection."""
        return self.path or f"/v2.0/{self.plural.replace('_', '-')}"

    def permissions(self) -> dict[str, str]:
        """Return who may use its operations."""
        return {
            f"{self.service}:{self._operation(verb)}": self.readers
            if verb in ("list", "get")
            else self.writers
            for verb in _WORDS
        }

    def routes(self) -> Iterator[Route[Net, Any]]:
        """Yield the operations that there are."""
        one, columns = f"{self.url}/{{{self.name}_id}}", self.kind.table.c
        said = [name for name in (self.new.model_fields if self.new else ()) if name in columns]
        plain = [name for name in said if not isinstance(columns[name].type, JSON)]
        listing = queries.listing((*plain, *self.filters), self.narrow)
        yield self._route("GET", self.url, self._list, "list", listing=listing)
        if self.create:
            tx = partial(self._create, self.create)
            yield self._route("POST", self.url, tx, "create", body=self._new_body(), status=201)
        yield self._route("GET", one, self._get, "get")
        if self.change:
            body = _body(self.name, {self.name: (self.changes, ...)})
            yield self._route("PUT", one, partial(self._update, self.change), "update", body=body)
        if self.remove:
            yield self._route(
                "DELETE", one, partial(self._delete, self.remove), "delete", status=204
            )
        for action in self.actions:
            method, verb = ("PUT", "update") if action.body else ("GET", "get")
            route = self._route(
                method, f"{one}/{action.name}", partial(self._act, action), verb, body=action.body
            )
            route.handler.__name__ = f"{self.name}_{action.name}"
            route.handler.__doc__ = action.run.__doc__
            yield route

    def _operation(self, verb: str) -> str:
        return f"{verb}_{self.plural if verb == 'list' else self.name}"

    def _route(
        self,
        method: str,
        path: str,
        work: Callable[[Net, Call[Any]], Awaitable[ResponseBody]],
        verb: str,
        **more: Any,
    ) -> Route[Net, Any]:
        """Return an operation whose handler has a name and a description, for the reference."""

        async def handler(net: Net, call: Call[Any]) -> ResponseBody:
            return await work(net, call)

        words = (
            self.plural if verb == "list" else f"{'an' if self.name[0] == 'a' else 'a'} {self.name}"
        )
        handler.__name__ = self._operation(verb)
        handler.__doc__ = f"{_WORDS[verb]} {words.replace('_', ' ')}."
        return Route(method, path, handler, f"{self.service}:{handler.__name__}", **more)

    def _new_body(self) -> type[BaseModel]:
        """Return the form of a request that makes one, or many."""
        new: Any = self.new
        return _body(
            f"new_{self.name}",
            {self.name: (new | None, None), self.plural: (list[new] | None, None)},
        )

    async def _list(self, net: Net, call: Call[None]) -> ResponseBody:
        caller = caller_of(call)
        await self._prepare(net, caller, {})

        def run(transaction: Transaction) -> ResponseBody:
            place, kind = self._place(transaction, call), self.kind
            conditions = [kind.table.c[name] == value for name, value in place.items()]
            conditions += [] if self.parent else [kind.seen(transaction)]
            conditions += queries.conditions(transaction, call, kind.table, self.narrow)
            rows, links = queries.page(transaction, call, kind.table, conditions)
            shown = queries.filtered(call, self.narrow, self.show(transaction, rows))
            return {
                self.plural: [queries.chosen(call, one) for one in shown],
                **({f"{self.plural}_links": links} if links else {}),
            }

        return await net.read(caller, run)

    async def _create(
        self, create: Callable[[Transaction, Json], Json], net: Net, call: Call[Any]
    ) -> ResponseBody:
        caller = caller_of(call)
        single, many = getattr(call.body, self.name), getattr(call.body, self.plural)
        if bool(single) == bool(many) or len(many or ()) > BULK_MAX:
            raise InvalidError(f"The body needs '{self.name}', or 1 to {BULK_MAX} '{self.plural}'.")
        refs = [_owned(one.model_dump(exclude_unset=True), caller) for one in many or [single]]
        quotas = {
            owner: await net.identity.quotas(self.service, owner)
            for owner in {ref["project_id"] for ref in refs}
        }
        for ref in refs:
            await self._prepare(net, caller, ref)

        def run(transaction: Transaction) -> list[Json]:
            place, rows = self._place(transaction, call), []
            for ref in refs:
                if not transaction.owns(ref):
                    transaction.check_admin(f"create_{self.name}:project_id")
                rows.append(
                    create(transaction.with_caller(quotas=quotas[ref["project_id"]]), ref | place)
                )
            return self.show(transaction, rows)

        made = await net.write(caller, run)
        return {self.plural: made} if single is None else {self.name: made[0]}

    async def _get(self, net: Net, call: Call[None]) -> ResponseBody:
        def run(transaction: Transaction) -> Json:
            return self.show(transaction, [self._row(transaction, call)])[0]

        return {self.name: queries.chosen(call, await net.read(caller_of(call), run))}

    async def _update(
        self, change: Callable[[Transaction, Json, Json], Json], net: Net, call: Call[Any]
    ) -> ResponseBody:
        caller, changes = (
            caller_of(call),
            getattr(call.body, self.name).model_dump(exclude_unset=True),
        )
        await self._prepare(net, caller, changes)

        def run(transaction: Transaction) -> tuple[Json, Json]:
            old = self._row(transaction, call)
            return old, self.show(transaction, [change(transaction, old, changes)])[0]

        old, shown = await net.write(caller, run)
        if self.settle:
            await self.settle(net, old)
        return {self.name: shown}

    async def _delete(
        self, remove: Callable[[Transaction, Json], None], net: Net, call: Call[Any]
    ) -> ResponseBody:
        if self.remove_all and queries.flag(call, "cascade"):
            remove = self.remove_all
        await net.write(caller_of(call), lambda tx: remove(tx, self._row(tx, call)))
        return None

    async def _act(self, action: Action, net: Net, call: Call[Any]) -> ResponseBody:
        ref = call.body.model_dump(exclude_unset=True) if action.body else {}

        def run(transaction: Transaction) -> Json:
            return action.run(transaction, self._row(transaction, call), ref)

        if action.body:
            return await net.write(caller_of(call), run)
        return await net.read(caller_of(call), run)

    async def _prepare(self, net: Net, caller: Caller, ref: Json) -> None:
        if self.prepare:
            await self.prepare(net, caller, ref)

    def _place(self, tx: Transaction, call: Call[Any]) -> Json:
        """Return the values that all rows of this collection have."""
        if self.parent is None:
            return dict(self.fixed)
        above = accessed(tx, call, self.parent.kind, call.path[self.parent.parameter])
        return {**self.fixed, self.parent.column: above["id"], "project_id": above["project_id"]}

    def _row(self, tx: Transaction, call: Call[Any]) -> Json:
        """Return the resource that a request is about, if it is as the caller believes."""
        id_, place = call.path[f"{self.name}_id"], self._place(tx, call)
        if self.parent is None:
            row = accessed(tx, call, self.kind, id_)
        elif found := tx.where(self.kind.table, **place, **{self.key: id_}):
            row = found[0]
        else:
            raise self.kind.missing(id_)
        if condition := call.request.headers.get("if-match"):
            match = _REVISION.fullmatch(condition)
            if match is None:
                raise InvalidError("If-Match must be of the form revision_number=3.")
            if int(match[1]) != row["revision_number"]:
                raise HttpError(
                    412,
                    f"Constrained to {match[1]}, but current revision is {row['revision_number']}",
                )
        return row


def accessed(tx: Transaction, call: Call[Any], kind: Kind, id_: str) -> Json:
    """Return a resource that the caller sees, and for a change one that is theirs."""
    return (kind.see if call.request.method in ("GET", "HEAD") else kind.own)(tx, id_)


def caller_of(call: Call[Any]) -> Caller:
    """Return for whom a request is done, if they may do it to what is theirs."""
    call.allow(project=call.caller.project_id)
    return Caller(project_id=call.caller.project_id, is_admin=permits(call.rule, call.caller, {}))


def _owned(ref: Json, caller: Caller) -> Json:
    """Return the attributes of something new, with whose it is."""
    named = {ref.pop(name, None) for name in ("project_id", "tenant_id")} - {None, ""}
    if len(named) > 1:
        raise InvalidError("'project_id' and 'tenant_id' do not match.")
    return {**ref, "project_id": named.pop() if named else caller.project_id}


def _body(name: str, fields: Mapping[str, Any]) -> type[BaseModel]:
    return create_model(f"{name.title().replace('_', '')}Body", __base__=Body, **fields)
