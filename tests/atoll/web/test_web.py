"""What the chassis does before and after a handler."""

import json
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import pytest
import trio

from atoll.config import Config
from atoll.control.chassis import open_chassis
from atoll.control.gateway import Gateway
from atoll.control.opening import open_services
from atoll.data_folder import DataFolder
from atoll.roles import RoleContext
from atoll.supervisor.node_list import NodeAddresses, write_nodes
from atoll.world import real_world
from tests.atoll.library.api import SERVICE
from tests.atoll.library.service import BOOKS, SHELVES
from tests.atoll.web.asgi_client import Answer, ask

Ask = Callable[..., Awaitable[Answer]]


def token(project: str = "p", *roles: str, **facts: object) -> dict[str, str]:
    """Return the header of a caller."""
    said = {"user_id": "u", "project_id": project, "roles": roles or ["reader", "member"], **facts}
    return {"x-auth-token": json.dumps(said)}


@pytest.fixture
async def library(tmp_path: Path) -> AsyncIterator[Ask]:
    """Asks a cloud whose one service is the library."""
    context = RoleContext(config=Config(), data=tmp_path, world=real_world(), name="control")
    async with (
        open_chassis(context) as chassis,
        open_services(context, chassis, {"library": SERVICE}, 5000) as apps,
    ):
        app = Gateway(apps, {5000: "library"})

        async def ask_library(method: str, target: str, **more: object) -> Answer:
            return await ask(app, method, target, **more)  # type: ignore[arg-type]

        yield ask_library


async def add(library: Ask, *names: str, project: str = "p") -> None:
    for number, name in enumerate(names):
        body = {"shelf": {"name": name, "room": number}}
        assert (
            await library("POST", "/v1/shelves", headers=token(project), body=body)
        ).status == 201


async def test_an_operation_from_end_to_end(library: Ask) -> None:
    await add(library, "history")
    answer = await library("GET", "/v1/shelves/p-history", headers=token())
    assert answer.status == 200
    assert answer.json == {"shelf": {"id": "p-history", "name": "history", "room": 0}}
    assert answer.headers["x-openstack-request-id"].startswith("req-")
    gone = await library("DELETE", "/v1/shelves/p-history", headers=token("p", "admin"))
    assert (gone.status, gone.body) == (204, b"")
    assert (await library("GET", "/v1/shelves/p-history", headers=token())).status == 404


async def test_whoever_lacks_a_token_is_told_where_to_get_one(library: Ask) -> None:
    refused = await library("GET", "/v1/shelves", port=5000)
    where = 'Keystone uri="http://127.0.0.1:5000/library/login"'
    assert refused.headers["www-authenticate"] == where


async def test_one_address_serves_all_by_name(library: Ask) -> None:
    assert (await library("GET", "/v1")).json["self"] == "http://127.0.0.1:5000/v1"
    below = await library("GET", "/library/v1/")
    assert below.json["self"] == "http://127.0.0.1:5000/library/v1"
    assert (await library("GET", "/v1", port=1)).status == 404


@pytest.mark.parametrize(
    ("method", "target", "more", "status", "says"),
    [
        ("GET", "/v1/nothing", {}, 404, "could not be found"),
        ("PUT", "/v1/shelves", {}, 405, "not allowed"),
        ("GET", "/v1/shelves", {}, 401, "Who are you"),
        ("GET", "/v1/shelves", {"headers": token("p", "guest")}, 403, "not authorized"),
        ("GET", "/v1/shelves", {"headers": token("")}, 403, "not authorized"),
        ("GET", "/v1/shelves/p-x", {"headers": token()}, 404, "Could not find shelf: p-x."),
        ("POST", "/v1/shelves", {"headers": token(), "body": b"{"}, 400, "invalid JSON"),
        ("POST", "/v1/shelves", {"headers": token(), "body": b""}, 400, "shelf: field required"),
        (
            "POST",
            "/v1/shelves",
            {"headers": token(), "body": {"shelf": {"name": "x", "color": 1}}},
            400,
            "shelf/color: 1 extra inputs",
        ),
        ("POST", "/v1/shelves", {"headers": token(), "body": b" " * 1001}, 413, "1000 bytes"),
        ("GET", "/v1/shelves?limit=-1", {"headers": token()}, 400, "limit"),
        ("GET", "/v1/shelves?marker=x", {"headers": token()}, 400, "marker"),
        ("GET", "/v1/shelves?sort_key=x", {"headers": token()}, 400, "sort key"),
        ("GET", "/v1/shelves?room=x", {"headers": token()}, 400, "room"),
        ("GET", "/v1/shelves?rom=1", {"headers": token()}, 400, "'rom': there are name, room"),
    ],
)
async def test_errors_are_told_in_the_services_own_shape(
    library: Ask, method: str, target: str, more: dict[str, object], status: int, says: str
) -> None:
    answer = await library(method, target, **more)
    assert (answer.status, answer.json["error"]["code"]) == (status, status)
    assert says in answer.json["error"]["message"]


async def test_another_projects_thing_is_neither_shown_nor_changed(library: Ask) -> None:
    await add(library, "history")
    stranger = token("q", "reader", "member", "admin")
    assert (await library("GET", "/v1/shelves/p-history", headers=stranger)).status == 403
    assert (await library("DELETE", "/v1/shelves/p-history", headers=stranger)).status == 403
    assert (await library("GET", "/v1/shelves", headers=stranger)).json["shelves"] == []
    system = token("", "reader", is_system=True)
    assert (await library("GET", "/v1/shelves/p-history", headers=system)).status == 200


async def test_what_was_not_judged_is_not_answered(
    library: Ask, capfd: pytest.CaptureFixture[str]
) -> None:
    answer = await library("GET", "/v1/misjudge", headers=token())
    assert answer.status == 500
    assert "secret" not in answer.body.decode()
    assert "a handler judges the thing" in capfd.readouterr().err


async def test_pages_and_their_links(library: Ask) -> None:
    names = ["a", "b", "c", "d", "e"]
    await add(library, *names)
    found: list[str] = []
    target: str | None = "/library/v1/shelves?limit=2&sort_key=room&sort_dir=desc"
    while target:
        answer = (await library("GET", target, headers=token())).json
        assert len(answer["shelves"]) <= 2
        found += [shelf["name"] for shelf in answer["shelves"]]
        target = answer["next"] and answer["next"].removeprefix("http://127.0.0.1:5000")
    assert found == names[::-1]


@pytest.mark.parametrize(
    ("query", "names"),
    [
        ("name=ab&name=b", ["ab", "b"]),
        ("name__contains=b", ["ab", "b"]),
        ("name__startswith=a&room=gte:1", ["ab"]),
        ("room=in:0,2", ["a", "b"]),
        ("room=neq:0&sort=name:desc", ["b", "ab"]),
        ("name__contains=B", []),
        ("name__icontains=B", ["ab", "b"]),
        ("name__contains=%25", []),
    ],
)
async def test_filters(library: Ask, query: str, names: list[str]) -> None:
    await add(library, "a", "ab", "b")
    answer = await library("GET", f"/v1/shelves?{query}", headers=token())
    assert [shelf["name"] for shelf in answer.json["shelves"]] == names


@pytest.mark.parametrize(
    ("headers", "status", "version"),
    [
        ({}, 200, "1.0"),
        ({"openstack-api-version": "library 1.4"}, 200, "1.4"),
        ({"openstack-api-version": "compute 9.9, library latest"}, 200, "1.9"),
        ({"x-library-version": "1.7"}, 200, "1.7"),
        ({"openstack-api-version": "library 2.0"}, 406, ""),
        ({"openstack-api-version": "library one"}, 400, ""),
    ],
)
async def test_microversions(
    library: Ask, headers: dict[str, str], status: int, version: str
) -> None:
    answer = await library("GET", "/v1", headers=headers)
    assert answer.status == status
    if version:
        assert answer.json["version"] == version
        assert answer.json.get("closely", False) == (version >= "1.5")
        assert answer.headers["openstack-api-version"] == f"library {version}"


async def test_every_change_is_in_the_audit(
    library: Ask, capfd: pytest.CaptureFixture[str]
) -> None:
    await add(library, "history")
    await library("DELETE", "/v1/shelves/p-history", headers=token("q", "admin"))
    await library("GET", "/v1/shelves", headers=token())
    lines = [line for line in capfd.readouterr().err.splitlines() if " audit " in line]
    assert len(lines) == 2
    for fact in ("operation=library:create_shelf", "user_id=u", "status=201", "address=127.0.0.1"):
        assert fact in lines[0]
    for fact in ("target=/v1/shelves/p-history", "project_id=q", "status=403"):
        assert fact in lines[1]


async def test_who_asks_too_often_is_told_when_to_return(library: Ask) -> None:
    body = {"shelf": {"name": ""}}
    headers = token()
    for _ in range(60):
        assert (await library("POST", "/v1/shelves", headers=headers, body=body)).status == 400
    late = await library("POST", "/v1/shelves", headers=headers, body=body)
    assert late.status == 429
    assert int(late.headers["retry-after"]) >= 1
    other = token(user_id="another")
    assert (await library("POST", "/v1/shelves", headers=other, body=body)).status == 400


async def test_services_know_the_first_of_several_nodes(tmp_path: Path) -> None:
    world = real_world()
    nodes = [NodeAddresses(f"127.0.0.1:{port}", "127.0.0.1:1") for port in (7001, 7002)]
    write_nodes(world.disk, DataFolder(tmp_path).nodes, nodes)
    context = RoleContext(config=Config(), data=tmp_path, world=world, name="control")
    async with (
        open_chassis(context) as chassis,
        open_services(context, chassis, {"library": SERVICE}, 5000) as apps,
    ):
        assert apps["library"].state.urls == {
            "storage": "http://127.0.0.1:7001",
            "library": "http://127.0.0.1:5000/library",
        }


async def test_agents_are_answered_and_duties_run(tmp_path: Path) -> None:
    context = RoleContext(config=Config(), data=tmp_path, world=real_world(), name="control")
    async with open_chassis(context) as chassis:
        async with open_services(context, chassis, {"library": SERVICE}, 5000) as apps:
            database = apps["library"].state.database
            await database.write(SHELVES.create, {"id": "p-art", "name": "art"})
            book = {"id": "emma", "title": "Emma", "project_id": "p", "shelf_id": "p-art"}
            await database.write(BOOKS.create, book)
            answer = await chassis.bus.call("library", {"shelf_id": "p-art"}, deadline_s=9)
            assert answer == {"books": [book]}
            chassis.duties.trigger("library.count")
            with trio.fail_after(9):
                while "'shelves': 1" not in str(chassis.duties.status()["library.count"]):
                    await trio.sleep(0.01)


async def test_a_plain_resource_from_end_to_end(library: Ask) -> None:
    async def ask_books(method: str, path: str = "", **attributes: object) -> Answer:
        body = {"book": attributes} if attributes else None
        return await library(method, f"/v1/books{path}", headers=token(), body=body)

    made = await ask_books("POST", title="Emma", id="mine")
    assert (made.status, made.json["book"]["id"]) == (201, "emma"), "the id is not for clients"
    await ask_books("POST", title="Hamlet")
    first = (await ask_books("GET", "?limit=1")).json
    assert [book["title"] for book in first["books"]] == ["Emma"]
    (link,) = first["books_links"]
    rest = await library("GET", link["href"].partition(":5000")[2], headers=token())
    assert [book["title"] for book in rest.json["books"]] == ["Hamlet"]
    changed = await ask_books("PATCH", "/emma", title="Persuasion", id="emma")
    assert changed.json == (await ask_books("GET", "/emma")).json
    assert changed.json["book"]["title"] == "Persuasion"
    assert (await library("GET", "/v1/books", headers=token("other"))).json == {"books": []}
    assert (await library("GET", "/v1/books/emma", headers=token("other"))).status == 403
    assert (await ask_books("DELETE", "/emma")).status == 204
    assert (await ask_books("GET", "/emma")).status == 404


@pytest.mark.parametrize(
    ("method", "path", "body", "status"),
    [
        ("POST", "", {"book": {}}, 400),
        ("POST", "", {"book": {"title": "Emma"}, "more": 1}, 400),
        ("PATCH", "/hamlet", {"book": {"id": "other"}}, 400),
        ("PATCH", "/emma", {"book": {"title": "Persuasion"}}, 404),
        ("DELETE", "/emma", None, 404),
    ],
)
async def test_what_a_plain_resource_refuses_changes_nothing(
    library: Ask, method: str, path: str, body: object, status: int
) -> None:
    book = {"book": {"title": "Hamlet"}}
    await library("POST", "/v1/books", headers=token(), body=book)
    before = (await library("GET", "/v1/books", headers=token())).json
    answer = await library(method, f"/v1/books{path}", headers=token(), body=body)
    assert answer.status == status, answer
    assert (await library("GET", "/v1/books", headers=token())).json == before
    guest = await library("DELETE", "/v1/books/hamlet", headers=token("p", "reader"))
    assert guest.status == 403


async def test_the_body_names_the_action(library: Ask) -> None:
    await add(library, "art")
    await library("POST", "/v1/books", headers=token(), body={"book": {"title": "Emma"}})

    async def act(body: object, *roles: str) -> Answer:
        caller = token("p", *roles) if roles else {}
        return await library("POST", "/v1/books/emma/action", headers=caller, body=body)

    shelve = {"shelve": {"shelf_id": "p-art"}}
    assert (await act(shelve, "member")).json["book"]["shelf_id"] == "p-art"
    assert (await act(shelve, "reader")).status == 403
    assert (await act({"take-down": None}, "reader")).json["book"]["shelf_id"] is None
    for wrong in ({}, [], {"burn": None}, {**shelve, "take-down": None}, {"shelve": {"room": 1}}):
        assert (await act(wrong, "member")).status == 400, wrong
        assert (await act(wrong)).status == 401, wrong
    refused = await act({"burn": None}, "member")
    assert refused.json["error"]["message"] == "There is no such action: burn."
