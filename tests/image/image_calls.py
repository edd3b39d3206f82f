"""What tests ask of the Images API again and again."""

from collections.abc import Callable
from typing import Any

import trio

from atoll.sql.transaction import SYSTEM
from image.model import locations
from storage.model.reserved import parts_of
from tests.atoll.web.asgi_client import Answer
from tests.distinct import distinct_bytes
from tests.identity.identity_cloud import IdentityCloud, Person

BINARY = {"Content-Type": "application/octet-stream"}
PATCH = {"Content-Type": "application/openstack-images-v2.1-json-patch"}
RAW = {"disk_format": "raw", "container_format": "bare"}
DATA = distinct_bytes(256_000)


async def create(person: Person, **attributes: object) -> Any:
    answer = await person.ask("POST", "/v2/images", RAW | attributes)
    assert answer.status == 201, answer
    return answer.json


async def upload(
    person: Person, image: Any, data: bytes = DATA, to: str = "file", **headers: str
) -> Answer:
    more = {name.replace("_", "-"): value for name, value in headers.items()}
    more = {"content-length": str(len(data)), **BINARY, **more}
    return await person.ask("PUT", f"{image['self']}/{to}", data, more)


async def change(person: Person, image: Any, *changes: object) -> Answer:
    return await person.ask("PATCH", image["self"], list(changes), PATCH)


async def names(person: Person, query: str = "") -> list[str]:
    return [one["name"] for one in (await person.get(f"/v2/images{query}"))["images"]]


async def until(person: Person, path: str, holds: Callable[[Any], object]) -> Any:
    with trio.fail_after(60):
        while not holds(shown := await person.get(path)):
            await trio.sleep(0.02)
    return shown


async def ended(person: Person, image_id: str) -> str:
    """Wait for the end of an import, and return its message."""
    path = f"/v2/images/{image_id}/tasks"
    shown = await until(person, path, lambda shown: shown["tasks"][-1]["expires_at"])
    return str(shown["tasks"][-1]["message"])


async def bring(person: Person, image: Any, method: dict[str, str], **more: object) -> str:
    await person.do("POST", f"{image['self']}/import", {"method": method, **more}, 202)
    return await ended(person, image["id"])


async def nothing_is_left(cloud: IdentityCloud, *, of_parts: bool = True) -> None:
    data = cloud.apps["image"].state.data
    with trio.fail_after(20):  # sooner than the duty that cleans
        while await data.runner.read(SYSTEM, lambda tx: tx.where(locations)):
            await trio.sleep(0.02)
    assert await data.account.list("data") == []
    engine = await data.account._engine()
    bucket = await engine.container(data.account._name, "data")
    assert not (of_parts and bucket) or await data.account.list(parts_of(bucket)) == []
