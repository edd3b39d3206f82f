"""Its operations, and what it declares of itself.

Where no other service vouches for callers, it does so itself: a token is their JSON.
"""

import json
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

from sqlalchemy import Connection
from starlette.requests import Request

from atoll.bus import Body, Message
from atoll.failures import UnauthenticatedError
from atoll.listing import where
from atoll.policy import Caller
from atoll.reconciler import Report
from atoll.sql import Database, Ref
from atoll.web import (
    OF_PROJECT,
    Call,
    CatalogEntry,
    Duty,
    Limits,
    Listing,
    Microversion,
    Microversions,
    Problem,
    Resource,
    ResponseBody,
    Route,
    Service,
    ServiceContext,
)
from tests.atoll.library import service
from tests.atoll.library.bodies import BookChanges, NewBook, NewShelf, Shelve, TakeDown
from tests.atoll.library.model import SCHEMA
from tests.atoll.library.service import BOOKS, SHELVES

PERMISSIONS = {
    "library:look": "public",
    "library:list_shelves": "reader@project or reader@system",
    "library:get_shelf": "reader@project or reader@system",
    "library:create_shelf": "member@project",
    "library:delete_shelf": "admin@project",
    "library:misjudge": "reader@project",
    "library:list_books": "reader@project",
    "library:get_book": "reader@project",
    "library:create_book": "member@project",
    "library:update_book": "member@project",
    "library:delete_book": "member@project",
    "library:shelve_book": "member@project",
    "library:take_down_book": "reader@project",
}


@dataclass
class Library:
    database: Database
    urls: Mapping[str, str]

    def __post_init__(self) -> None:
        self.read, self.write = self.database.read, self.database.write


async def look(_library: Library, call: Call[None]) -> ResponseBody:
    """Say which version is spoken."""
    return {"version": str(call.version), "self": call.url("/v1")}


async def look_closely(_library: Library, call: Call[None]) -> ResponseBody:
    """Say more, from 1.5 on."""
    return {"version": str(call.version), "closely": True}


async def list_shelves(library: Library, call: Call[None]) -> ResponseBody:
    """List the shelves of the caller's project."""
    rows = await library.read(service.find_shelves, call.own_project(), call.page)
    return {"shelves": rows.entries, "next": call.next_url(rows.next_marker)}


def find_shelf(connection: Connection, call: Call[Any]) -> Ref:
    """Return the shelf that a request is about, if the caller may do it."""
    shelf = SHELVES.get(connection, call.path["shelf_id"])
    call.allow(project=shelf["id"].partition("-")[0])
    return shelf


async def get_shelf(library: Library, call: Call[None]) -> ResponseBody:
    """Show a shelf."""
    return {"shelf": await library.read(find_shelf, call)}


async def create_shelf(library: Library, call: Call[NewShelf]) -> ResponseBody:
    """Put up a shelf."""
    shelf = call.body.shelf
    ref = {"id": f"{call.own_project()}-{shelf.name}", **shelf.model_dump()}
    return {"shelf": await library.write(SHELVES.create, ref)}


async def delete_shelf(library: Library, call: Call[None]) -> ResponseBody:
    """Take down a shelf."""

    def remove(connection: Connection) -> None:
        SHELVES.delete(connection, find_shelf(connection, call)["id"])

    await library.write(remove)
    return None


async def shelve_book(library: Library, call: Call[Shelve]) -> ResponseBody:
    """Put a book on a shelf."""
    return {"book": await library.write(_move, call, call.body.shelve.shelf_id)}


async def take_down_book(library: Library, call: Call[TakeDown]) -> ResponseBody:
    """Take a book from its shelf."""
    return {"book": await library.write(_move, call, None)}


def _move(connection: Connection, call: Call[Any], shelf_id: str | None) -> Ref:
    book = BOOKS.get(connection, call.path["book_id"])
    call.allow(project=book["project_id"])
    return BOOKS.update(connection, book["id"], {"shelf_id": shelf_id})


async def misjudge(_library: Library, _call: Call[None]) -> ResponseBody:
    """Forget to judge whose thing it is."""
    return {"secret": "of another project"}


ROUTES = (
    Route("GET", "/v1", look, "library:look", until=Microversion(1, 4)),
    Route("GET", "/v1", look_closely, "library:look", since=Microversion(1, 5)),
    Route(
        "GET",
        "/v1/shelves",
        list_shelves,
        "library:list_shelves",
        listing=Listing(filters=("name", "room"), sort=("id", "name", "room"), limit_max=50),
    ),
    Route(
        "POST",
        "/v1/shelves",
        create_shelf,
        "library:create_shelf",
        body=NewShelf,
        status=201,
        limits=Limits(body_size_bytes_max=1000, requests_per_minute_max=60),
    ),
    Route("GET", "/v1/shelves/{shelf_id}", get_shelf, "library:get_shelf"),
    Route("DELETE", "/v1/shelves/{shelf_id}", delete_shelf, "library:delete_shelf"),
    *Resource(
        service="library",
        name="book",
        plural="books",
        path="/v1/books",
        owner=OF_PROJECT,
        listing=Listing(filters=("title",), sort=("title", "id")),
        get=BOOKS.get,
        find=BOOKS.list,
        new=NewBook,
        create=service.create_book,
        changes=BookChanges,
        change=BOOKS.update,
        delete=BOOKS.delete,
    ).routes(),
    Route(
        "POST",
        "/v1/books/{book_id}/action",
        shelve_book,
        "library:shelve_book",
        body=Shelve,
        action="shelve",
    ),
    Route(
        "POST",
        "/v1/books/{book_id}/action",
        take_down_book,
        "library:take_down_book",
        body=TakeDown,
        action="take-down",
    ),
    Route("GET", "/v1/misjudge", misjudge, "library:misjudge"),
)


def error_body(problem: Problem) -> dict[str, object]:
    """Write an error as Keystone does."""
    return {"error": {"code": problem.status, "title": problem.title, "message": problem.message}}


async def authenticate(_library: Library, request: Request, _kind: str) -> Caller:
    """Believe whatever the token says."""
    try:
        facts = json.loads(request.headers["x-auth-token"])
    except (KeyError, ValueError) as error:
        raise UnauthenticatedError("Who are you?") from error
    return Caller(**facts | {"roles": frozenset(facts["roles"])})


async def purge(library: Library, project_id: str) -> None:
    """Delete what a project had here."""
    await library.write(service.purge, project_id)


async def count(library: Library) -> Report:
    """Count the shelves."""
    return {"shelves": len(await library.read(SHELVES.list))}


async def answer(library: Library, message: Message) -> Body:
    """Tell a robot at the shelves what should stand on them."""
    return {"books": await library.read(BOOKS.list, where(shelf_id=message.body["shelf_id"]))}


@asynccontextmanager
async def open_library(context: ServiceContext) -> AsyncIterator[Library]:
    """Have the library open."""
    yield Library(context.database, context.urls)


SERVICE = Service(
    kind="library",
    open=open_library,
    routes=ROUTES,
    permissions=PERMISSIONS,
    error_body=error_body,
    schema=SCHEMA,
    catalog=(CatalogEntry("library", "alexandria", "/v1", aliases=("libraryv1",)),),
    purge=purge,
    quotas={"books": 100},
    agents={"library": answer},
    duties=(Duty("count", count, interval_s=60),),
    microversions=Microversions(
        "library", Microversion(1, 0), Microversion(1, 9), "x-library-version"
    ),
    authenticate=authenticate,
    login_path="/login",
)
