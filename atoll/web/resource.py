"""Declares a resource with the usual operations: list, create, show, change and delete.

    POLICIES = Resource(
        service="identity",
        name="policy",
        plural="policies",
        path="/v3/policies",
        listing=Listing(filters=("type",)),
        find=policies.find,
        get=policies.get,
        new=NewPolicy,
        create=policies.create,
        changes=PolicyChanges,
        change=policies.change,
        delete=policies.delete,
    )
    ROUTES = (*POLICIES.routes(), Route("GET", "/v3/policies/{policy_id}/uses", list_uses, …))

Each function runs within one transaction. An operation without a function has no route. If an
operation differs from the usual behaviour, the service writes a handler for it. If all of an API's
resources differ in the same way, it subclasses `Resource`, as identity and net do.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, ClassVar, NamedTuple, Protocol, TypeAlias, TypeVar

from pydantic import BaseModel, ConfigDict, create_model
from starlette.responses import Response

from atoll.failures import InvalidError
from atoll.ids import new_uuid
from atoll.listing import Filter, Listing, Page
from atoll.sql import Ref
from atoll.web.call import Call, ResponseBody
from atoll.web.links import next_links
from atoll.web.route import Route

T = TypeVar("T")

Work: TypeAlias = Callable[..., Any]
"""A function that runs within a transaction, which is its first argument."""


Row: TypeAlias = Any
"""A resource as the service's functions pass it: a mapping, such as a `TypedDict`, with an id."""


class Tables(Protocol):
    """The part of a service's state that handlers use: it runs functions in transactions."""

    def read(self, work: Work, *arguments: Any) -> Awaitable[Any]:
        """Return the result of a function that only reads."""

    def write(self, work: Work, *arguments: Any) -> Awaitable[Any]:
        """Return the result of a function, and commit its changes."""


class Owner:
    """Whom resources of a kind belong to. Here it is nobody, so only the caller's role counts."""

    def judge(self, call: Call[Any], _ref: Ref) -> None:
        """Go on only if the caller may do this to a resource."""
        call.allow()

    def visible(self, call: Call[Any]) -> Page:
        """Judge a listing, and return what of it the caller may see."""
        call.allow()
        return call.page

    def named(self, _call: Call[Any], ref: Ref) -> Ref:
        """Return the attributes of something new, with whose it is."""
        return ref


class _Project(Owner):
    """The project named in a resource.

    A caller who may list without a project sees all resources.
    """

    def judge(self, call: Call[Any], ref: Ref) -> None:
        """Go on only if the caller may do this to a resource."""
        call.allow(project=ref["project_id"])

    def visible(self, call: Call[Any]) -> Page:
        """Judge a listing, and return what of it the caller may see."""
        project_id = call.caller.project_id
        call.allow(project=project_id)
        own = (Filter("project_id", "eq", (project_id,)),) if project_id else ()
        return replace(call.page, filters=(*call.page.filters, *own))

    def named(self, call: Call[Any], ref: Ref) -> Ref:
        """Return the attributes of something new, which is the caller's project's."""
        return {**ref, "project_id": call.own_project()}


NOBODY, OF_PROJECT, BY_ID = Owner(), _Project(), Listing()


def _unchanged(_tx: Any, rows: Sequence[Ref]) -> Sequence[Ref]:
    return rows


class Action(NamedTuple):
    """A further operation below a resource's path: a PUT, or without a body a GET.

    `run` receives the transaction, the resource and the request's attributes, and returns the whole
    response. Its docstring describes the operation in the reference.
    """

    name: str
    run: Callable[[Any, Row, Ref], Ref]
    body: type[BaseModel] | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Resource:
    """A kind of resource.

    Attributes:
        service: prefix of its permissions, such as "identity" in "identity:get_policy".
        name: the name of one resource in JSON, such as "policy".
        plural: the name of a list of them.
        path: the path of the list; a single resource is below it, by its id.
        owner: determines whom they belong to.
        listing: the supported filters, sort keys and page size.
        new: the attributes of a new resource.
        changes: the attributes that can be changed.
        find: returns the resources on a page.
        get: returns the resource with an id.
        create: creates a resource from its attributes, including its new id, and returns it.
        change: changes attributes of the resource with an id, and returns it.
        delete: deletes the resource with an id.
        view: converts the results of these functions to what clients see, in the same transaction.
    """

    UPDATE_METHOD: ClassVar[str] = "PATCH"
    KEY: ClassVar[str] = "id"
    """The attribute by which a path names a resource."""
    IS_ENCLOSED: ClassVar[bool] = True
    """Whether bodies have the resource under its name. If not, requests are passed on whole."""

    service: str
    name: str
    plural: str
    path: str
    owner: Owner = NOBODY
    listing: Listing | None = BY_ID
    new: type[BaseModel] | None = None
    changes: type[BaseModel] | None = None
    get: Callable[[Any, str], Row]
    find: Callable[[Any, Page], Sequence[Row]] | None = None
    create: Callable[[Any, Ref], Row] | None = None
    change: Callable[[Any, Any, Ref], Row] | None = None
    delete: Callable[[Any, Any], None] | None = None
    view: Callable[[Any, Sequence[Row]], Sequence[Ref]] = _unchanged
    actions: Sequence[Action] = ()

    def routes(self) -> Iterator[Route[Any, Any]]:
        """Yield the routes of the available operations."""
        one = f"{self.path}/{{{self._parameter}}}"
        if self.find:
            find = partial(self.handle_list, self.find)
            yield self._route("GET", self.path, find, "list", listing=self.listing)
        if self.create:
            handle, body = partial(self.handle_create, self.create), self.create_body()
            yield self._route("POST", self.path, handle, "create", body=body, status=201)
        yield self._route("GET", one, self.handle_get, "get")
        if self.change:
            handle, body = partial(self.handle_update, self.change), self.update_body()
            yield self._route(self.UPDATE_METHOD, one, handle, "update", body=body)
        if self.delete:
            handle = partial(self.handle_delete, self.delete)
            yield self._route("DELETE", one, handle, "delete", status=204)
        for action in self.actions:
            method, verb = ("PUT", "update") if action.body else ("GET", "get")
            handle = partial(self.handle_action, action)
            route = self._route(method, f"{one}/{action.name}", handle, verb, body=action.body)
            route.handler.__doc__ = action.run.__doc__
            yield replace(route, operation_id=f"{self.name}_{action.name}")

    def permissions(self, readers: str, writers: str) -> dict[str, str]:
        """Return the rules of all five operations, given one for reading and one for writing."""
        return {
            f"{self.service}:{self._operation(verb)}": readers
            if verb in ("list", "get")
            else writers
            for verb in _WORDS
        }

    @property
    def _parameter(self) -> str:
        return f"{self.name}_id" if self.KEY == "id" else self.KEY

    def _operation(self, verb: str) -> str:
        return f"{verb}_{self.plural if verb == 'list' else self.name}"

    def _route(
        self,
        method: str,
        path: str,
        handle: Callable[[Any, Call[Any]], Awaitable[ResponseBody | Response]],
        verb: str,
        **more: Any,
    ) -> Route[Any, Any]:
        """Return a route whose handler has a name and a description, for the reference."""

        async def handler(state: Any, call: Call[Any]) -> ResponseBody | Response:
            return await handle(state, call)

        article = "an" if self.name[0] in "aeio" else "a"
        subject = self.plural if verb == "list" else f"{article} {self.name}"
        handler.__name__ = self._operation(verb)
        handler.__doc__ = f"{_WORDS[verb]} {subject.replace('_', ' ')}."
        return Route(method, path, handler, f"{self.service}:{handler.__name__}", **more)

    def create_body(self) -> type[BaseModel]:
        """Return the model of a request that creates a resource."""
        return self._body(self.new)

    def update_body(self) -> type[BaseModel]:
        """Return the model of a request that changes a resource."""
        return self._body(self.changes)

    def _body(self, model: Any) -> type[BaseModel]:
        return enclosed(self.name, model) if self.IS_ENCLOSED else model

    async def transact(self, state: Any, call: Call[Any], function: Callable[[Any], T]) -> T:
        """Run a function in a transaction, which is read-only for GET and HEAD."""
        tables: Tables = state
        result: T = await (tables.read if call.is_read else tables.write)(function)
        return result

    def new_id(self, call: Call[Any]) -> str:
        """Return an id that nothing has, as OpenStack's services write them."""
        return new_uuid(call.random)

    def show(self, _call: Call[Any], ref: Ref) -> ResponseBody:
        """Return the answer that is one resource."""
        return {self.name: ref} if self.IS_ENCLOSED else ref

    def show_all(self, call: Call[Any], refs: Sequence[Ref]) -> ResponseBody | Response:
        """Return the answer that is a page of resources, and the way to the next one."""
        return {self.plural: refs, **next_links(call, self.plural, refs)}

    def admitted(self, work: Any, call: Call[Any]) -> Row:
        """Return the resource that a request is about, if the caller may do it."""
        found = self.get(work, call.path[self._parameter])
        self.owner.judge(call, found)
        return found

    async def handle_list(self, find: Work, state: Any, call: Call[Any]) -> ResponseBody | Response:
        """List the page of resources that the caller may see."""
        page = self.owner.visible(call)
        views = await self.transact(state, call, lambda tx: self.view(tx, find(tx, page)))
        return self.show_all(call, views)

    async def handle_create(self, create: Work, state: Any, call: Call[Any]) -> ResponseBody:
        """Create a resource with a new id."""
        values = new_attributes(call) if self.IS_ENCLOSED else call.body.model_dump()
        ref = self.owner.named(call, {self.KEY: self.new_id(call), **values})
        self.owner.judge(call, ref)
        return await self._respond(state, call, lambda tx: create(tx, ref))

    async def handle_get(self, state: Any, call: Call[Any]) -> ResponseBody:
        """Show the resource that the path names."""
        return await self._respond(state, call, lambda tx: self.admitted(tx, call))

    async def handle_update(self, change: Work, state: Any, call: Call[Any]) -> ResponseBody:
        """Change the resource that the path names."""

        def run(tx: Any) -> Any:
            resource_id = self.admitted(tx, call)[self.KEY]
            changes = attributes(call) if self.IS_ENCLOSED else call.body.model_dump()
            if changes.pop("id", resource_id) != resource_id:
                raise InvalidError(f"Cannot change the id of {self.name} {resource_id}.")
            return change(tx, resource_id, changes)

        return await self._respond(state, call, run)

    async def handle_delete(self, delete: Work, state: Any, call: Call[Any]) -> ResponseBody:
        """Delete the resource that the path names."""
        await self.transact(state, call, lambda tx: delete(tx, self.admitted(tx, call)[self.KEY]))
        return None

    async def handle_action(self, action: Action, state: Any, call: Call[Any]) -> ResponseBody:
        """Run an action on the resource that the path names."""
        params = call.body.model_dump(exclude_unset=True) if action.body else {}
        return await self.transact(
            state, call, lambda tx: action.run(tx, self.admitted(tx, call), params)
        )

    async def _respond(
        self, state: Any, call: Call[Any], run: Callable[[Any], Row]
    ) -> ResponseBody:
        """Return the response for the resource that a function returns."""
        (view,) = await self.transact(state, call, lambda tx: self.view(tx, [run(tx)]))
        return self.show(call, view)


_WORDS = {"list": "List", "create": "Create", "get": "Show", "update": "Change", "delete": "Delete"}


def enclosed(name: str, attributes: Any) -> type[BaseModel]:
    """Return the model of a request body with a single member.

    Args:
        name: the member's name.
        attributes: the member's type.
    """
    title = attributes.__name__ if isinstance(attributes, type) else name.title().replace("_", "")
    fields: Any = {name: (attributes, ...)}
    closed = ConfigDict(extra="forbid", strict=True)
    return create_model(f"{title}Body", __config__=closed, **fields)


def attributes(call: Call[Any]) -> Ref:
    """Return what such a request says of its resource, and nothing that it is silent of."""
    (name,) = type(call.body).model_fields
    ref: Ref = getattr(call.body, name).model_dump(exclude_unset=True)
    return ref


def new_attributes(call: Call[Any]) -> Ref:
    """Return what a request says of something new, but for an id that is not for it to choose."""
    ref = attributes(call)
    (form,) = type(call.body).model_fields.values()
    if "id" not in getattr(form.annotation, "model_fields", ()):
        ref.pop("id", None)
    return ref
