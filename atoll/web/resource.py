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
operation differs from the usual behaviour, the service writes a handler for it.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Protocol, TypeAlias
from uuid import UUID

from pydantic import BaseModel, ConfigDict, create_model

from atoll.failures import InvalidError
from atoll.listing import Filter, Listing, Page
from atoll.sql import Ref
from atoll.web.call import Call, ResponseBody
from atoll.web.route import Route

Work: TypeAlias = Callable[..., Any]
"""A function that runs within a transaction, which is its first argument."""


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
    """

    service: str
    name: str
    plural: str
    path: str
    owner: Owner = NOBODY
    listing: Listing = BY_ID
    new: type[BaseModel] | None = None
    changes: type[BaseModel] | None = None
    get: Callable[[Any, str], Ref]
    find: Callable[[Any, Page], Sequence[Ref]] | None = None
    create: Callable[[Any, Ref], Ref] | None = None
    change: Callable[[Any, str, Ref], Ref] | None = None
    delete: Callable[[Any, str], None] | None = None

    def routes(self) -> Iterator[Route[Any, Any]]:
        """Yield the routes of the available operations."""
        one = f"{self.path}/{{{self.name}_id}}"
        if self.find:
            work = partial(self._list, self.find)
            yield self._route("GET", self.path, work, "list", listing=self.listing)
        if self.create:
            body, work = enclosed(self.name, self.new), partial(self._create, self.create)
            yield self._route("POST", self.path, work, "create", body=body, status=201)
        yield self._route("GET", one, self._get, "get")
        if self.change:
            body, work = enclosed(self.name, self.changes), partial(self._update, self.change)
            yield self._route("PATCH", one, work, "update", body=body)
        if self.delete:
            yield self._route(
                "DELETE", one, partial(self._delete, self.delete), "delete", status=204
            )

    def _route(
        self,
        method: str,
        path: str,
        work: Callable[[Tables, Call[Any]], Awaitable[ResponseBody]],
        verb: str,
        **more: Any,
    ) -> Route[Any, Any]:
        """Return an operation whose handler has a name and a description, for the reference."""

        async def handler(tables: Tables, call: Call[Any]) -> ResponseBody:
            return await work(tables, call)

        name = self.plural if verb == "list" else self.name
        words = name.replace("_", " ")
        article = "" if verb == "list" else "an " if name[0] in "aeio" else "a "
        handler.__name__ = f"{verb}_{name}"
        handler.__doc__ = f"{_WORDS[verb]} {article}{words}."
        return Route(method, path, handler, f"{self.service}:{verb}_{name}", **more)

    def new_id(self, call: Call[Any]) -> str:
        """Return an id that nothing has, as OpenStack's services write them."""
        return str(UUID(bytes=call.random.randbytes(16), version=4))

    def show(self, _call: Call[Any], ref: Ref) -> ResponseBody:
        """Return the answer that is one resource."""
        return {self.name: ref}

    def show_all(self, call: Call[Any], refs: Sequence[Ref]) -> ResponseBody:
        """Return the answer that is a page of resources, and the way to the next one."""
        is_full = bool(refs) and len(refs) >= call.page.limit
        url = call.next_url(refs[-1]["id"]) if is_full else None
        links = {f"{self.plural}_links": [{"rel": "next", "href": url}]} if url else {}
        return {self.plural: refs, **links}

    def admitted(self, work: Any, call: Call[Any]) -> Ref:
        """Return the resource that a request is about, if the caller may do it."""
        found = self.get(work, call.path[f"{self.name}_id"])
        self.owner.judge(call, found)
        return found

    async def _list(self, find: Work, tables: Tables, call: Call[Any]) -> ResponseBody:
        return self.show_all(call, await tables.read(find, self.owner.visible(call)))

    async def _create(self, create: Work, tables: Tables, call: Call[Any]) -> ResponseBody:
        ref = self.owner.named(call, {"id": self.new_id(call), **new_attributes(call)})
        self.owner.judge(call, ref)
        return self.show(call, await tables.write(create, ref))

    async def _get(self, tables: Tables, call: Call[Any]) -> ResponseBody:
        return self.show(call, await tables.read(self.admitted, call))

    async def _update(self, change: Work, tables: Tables, call: Call[Any]) -> ResponseBody:
        def work(transaction: Any) -> Ref:
            resource_id, changes = self.admitted(transaction, call)["id"], attributes(call)
            if changes.pop("id", resource_id) != resource_id:
                raise InvalidError(f"Cannot change the id of {self.name} {resource_id}.")
            changed: Ref = change(transaction, resource_id, changes)
            return changed

        return self.show(call, await tables.write(work))

    async def _delete(self, delete: Work, tables: Tables, call: Call[Any]) -> ResponseBody:
        def work(transaction: Any) -> None:
            delete(transaction, self.admitted(transaction, call)["id"])

        await tables.write(work)
        return None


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
