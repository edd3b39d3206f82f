"""The page for a new server, where the image is the only choice that has to be made."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from starlette.datastructures import QueryParams
from starlette.responses import Response

from dashboard.formatting import called, next_name
from dashboard.page_context import PageContext, Thing, View
from dashboard.pages.networks.networks import find_networks
from dashboard.pages.usage import monthly_prices
from dashboard.routing import page

COMFORTABLE_MIB: Final = 2048
"""Memory of the size that is chosen at first, if the image does not need more."""


@dataclass(frozen=True, slots=True)
class Choices:
    """What there is to choose from.

    Attributes:
        images: that servers can start with.
        sizes: the flavors, the smallest first.
        networks: that servers can be in, with their subnets' ranges as `ranges`.
        rules: the security groups.
        keys: the user's key pairs.
        volumes: that no server has.
        names: of the servers that there are.
    """

    images: Sequence[Thing]
    sizes: Sequence[Thing]
    networks: Sequence[Thing]
    rules: Sequence[Thing]
    keys: Mapping[str, str]
    volumes: Sequence[Thing]
    names: frozenset[str]


@dataclass(frozen=True, slots=True)
class Wish:
    """What is chosen: as typed, or as filled in. Each is empty or an id, but for texts."""

    image: Thing | None
    size: Thing | None
    name: str
    key: str
    network: Thing | None
    rules: Thing | None
    volume: Thing | None
    boot: str


async def _choices(visit: PageContext) -> Choices:
    flavors = await visit.all("compute", "flavors", "detail")
    return Choices(
        images=sorted(await visit.all("image", "images", status="active"), key=called),
        sizes=sorted(flavors, key=lambda one: (one["ram"], one["vcpus"], one["disk"])),
        networks=await _networks(visit),
        rules=await visit.all("network", "security-groups", project_id=visit.session.project_id),
        keys={
            one["keypair"]["name"]: one["keypair"]["name"]
            for one in await visit.all("compute", "os-keypairs")
        },
        volumes=await visit.all("volume", "volumes", "detail", status="available"),
        names=frozenset(
            one["name"] for one in await visit.all("compute", "servers", name="^server-")
        ),
    )


async def _networks(visit: PageContext) -> list[Thing]:
    """Return the networks for servers, each with the ranges of its addresses."""
    return [
        one for one in await find_networks(visit) if one["ranges"] and not one["router:external"]
    ]


def wish_of(typed: QueryParams, there: Choices) -> Wish:
    """Return what is chosen, and for the rest what suits most."""
    image = _chosen(there.images, typed.get("image"))
    if len(there.images) == 1:
        (image,) = there.images
    enough = [one for one in there.sizes if image is None or _fits(image, one)]
    # The size that we suggested gives way to what the image needs; the user's own choice does not.
    is_suggested = typed.get("size") == typed.get("suggested")
    size = _chosen(enough if is_suggested else there.sizes, typed.get("size"))
    if size is None:
        comfortable = (one for one in enough if one["ram"] >= COMFORTABLE_MIB)
        size = next(comfortable, enough[-1] if enough else None)
    first = min(there.networks, key=lambda one: str(one["created_at"]), default=None)
    usual = next((one for one in there.rules if one["name"] == "default"), None)
    return Wish(
        image=image,
        size=size,
        name=typed.get("name", "") or next_name("server", there.names),
        key=typed.get("key", next(iter(there.keys), "")),
        network=_chosen(there.networks, typed.get("network")) or first,
        rules=_chosen(there.rules, typed.get("rules")) or usual,
        volume=_chosen(there.volumes, typed.get("volume")),
        boot=typed.get("boot", ""),
    )


def _chosen(things: Iterable[Thing], id_: str | None) -> Thing | None:
    return next((one for one in things if one["id"] == id_), None)


def _fits(image: Thing, size: Thing) -> bool:
    """Tell whether a server of a size can have an image."""
    disk_gib = max(image["min_disk"], (image.get("virtual_size") or 0) / 2**30)
    is_large_enough: bool = disk_gib <= size["disk"] or not size["disk"]
    return is_large_enough and bool(image["min_ram"] <= size["ram"])


async def show_new_server(visit: PageContext) -> View:
    """Show the form for a new server; its address may have what is chosen."""
    there = await _choices(visit)
    wish = wish_of(visit.typed or visit.query, there)
    values = {
        "server": wish.name,
        "system": _called(wish.image, there.images) or "IMAGE",
        "flavor": _called(wish.size, there.sizes),
        "net": _called(wish.network, there.networks),
        "pair": wish.key,
        "group": _called(wish.rules, there.rules),
        "script": wish.boot and "boot.sh",
        "disk": (wish.volume and f"uuid={wish.volume['id']},source_type=volume") or "",
    }
    return View(
        "servers/new.html",
        there=there,
        wish=wish,
        values=values,
        prices=monthly_prices(visit, there.sizes),
    )


def _called(thing: Thing | None, others: Sequence[Thing]) -> str:
    """Return what commands call a thing: its name, or its id where several have that name."""
    if thing is None:
        return ""
    is_alone = [one["name"] for one in others].count(thing["name"]) == 1
    return str(thing["name"] if thing["name"] and is_alone else thing["id"])


async def _create(visit: PageContext) -> Response:
    typed = dict(visit.typed)
    if typed.get("size") == typed.get("suggested"):
        size = wish_of(visit.typed, await _choices(visit)).size
        typed["size"] = size["id"] if size else visit.text("size")
    made = await visit.ask("POST", "compute", "servers", body=_body(typed))
    return visit.go("servers", made["server"]["id"], done="Server created")


def _body(typed: Mapping[str, str]) -> Mapping[str, object]:
    """Return what Nova is asked for."""
    server: dict[str, object] = {
        "name": typed.get("name", ""),
        "imageRef": typed.get("image", ""),
        "flavorRef": typed.get("size", ""),
    }
    if key := typed.get("key"):
        server["key_name"] = key
    network = typed.get("network")
    server["networks"] = [{"uuid": network}] if network else "auto"
    if rules := typed.get("rules"):
        server["security_groups"] = [{"name": rules}]
    if volume := typed.get("volume"):
        disk = {"source_type": "volume", "destination_type": "volume", "uuid": volume}
        server["block_device_mapping_v2"] = [disk]
    if boot := typed.get("boot"):
        server["user_data"] = b64encode(boot.encode()).decode("ascii")
    return {"server": server}


ROUTES = page("/servers/new", show_new_server, create=_create)
