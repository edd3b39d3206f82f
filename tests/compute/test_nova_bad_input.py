"""Every member of every body and filter, with odd values: none is a mistake of the cloud's."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlencode

import pytest

from compute.api import proxies
from compute.api.versions import MICROVERSIONS
from compute.declaration import ROUTES
from tests.compute.nova import Nova, nova
from tests.services.refusals import NOTHING, example

pytestmark = pytest.mark.long

TEXTS = ("", "a\0b", "x" * 300, "9" * 30, "-1", "²", "'\"%_\\(,:=/{0}", "0001-01-01T00:00+09:00")
ODD = (*TEXTS, None, 2**63, {})


def bodies(schema: Any, root: Any, base: Any = None) -> Iterator[Any]:
    """Yield what fits a schema but for one odd value."""
    if "$ref" in schema:
        schema = root["$defs"][schema["$ref"].rpartition("/")[2]]
    if "anyOf" in schema:
        yield from bodies(schema["anyOf"][0], root, base)
    elif "properties" in schema:
        base = base or example(schema, root)
        for name, inner in schema["properties"].items():
            yield from (base | {name: one} for one in bodies(inner, root, base.get(name)))
    elif "items" in schema:
        yield from ([one] for one in bodies(schema["items"], root))
    elif schema.get("type") == "object":
        yield from ({"key": one} for one in ODD)
        yield from ({one: "value"} for one in TEXTS)
    else:
        yield from ODD


async def furnish(cloud: Nova) -> tuple[dict[str, str], dict[str, Any]]:
    """Return real things by their names in paths, and good bodies by path or action."""
    await cloud.simulate(boot_s=0)
    image = cloud.shelf.new_image().id
    server_id = await cloud.admin.create(imageRef=image)
    await cloud.admin.becomes(server_id, "ACTIVE")
    await cloud.admin.do("POST", "os-aggregates", {"aggregate": {"name": "rack"}}, 200)
    things = {"server_id": server_id, "flavor_id": "1", "aggregate_id": "1", "key": "key"}
    networks = [{"uuid": cloud.wires.network_id}]
    server = {"name": "web", "flavorRef": "42", "imageRef": image, "networks": networks}
    return things, {"servers": {"server": server}, "rebuild": {"rebuild": {"imageRef": image}}}


async def test_odd_values(tmp_path: Path, database_url: str) -> None:
    complaints = []
    async with nova(tmp_path, {"database.url": database_url}) as cloud:
        things, good = await furnish(cloud)
        for route in ROUTES:
            if route in proxies.ROUTES or "quota" in route.path or "FixedIp" in route.action:
                continue  # other services answer these
            admin = cloud.admin.at(str(min(MICROVERSIONS.highest, route.until)))
            form = route.path.removeprefix("/v2.1/")
            path = re.sub(r"{(\w+)}", lambda match: things.get(match[1], NOTHING), form)
            names = (*route.listing.also, "marker", "limit") if route.listing else ()
            asked = [(f"{path}?{urlencode({name: one})}", None) for name in names for one in TEXTS]
            if route.body:
                schema, base = route.body.model_json_schema(), good.get(route.action or path)
                asked += [(path, body) for body in bodies(schema, schema, base)]
            elif form.endswith("}"):
                asked += [(f"{path.rpartition('/')[0]}/{quote(one, '')}", None) for one in TEXTS]
            for target, body in asked:
                answer = await admin.ask(route.method, target, body)
                if answer.status in (500, 503):
                    complaints.append(f"{route.method} {target[:120]} {str(body)[-150:]}")
    assert not complaints, "\n".join(complaints)
