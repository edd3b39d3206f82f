"""The form that creates a server. Everything except the image has a default."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from starlette.datastructures import QueryParams
from starlette.responses import Response

from dashboard.formatting import called, next_name
from dashboard.page_context import PageContext, Resource, View
from dashboard.pages.networks.networks import find_networks
from dashboard.pages.usage import monthly_prices
from dashboard.routing import page

DEFAULT_MEMORY_MIB: Final = 2048
"""The memory of the default flavor, unless the image needs more."""


@dataclass(frozen=True, slots=True)
class Choices:
    """The options that the form offers.

    Attributes:
        sizes: flavors, smallest first.
        networks: internal networks, with their subnets' CIDRs as `ranges`.
        rules: security groups.
        keys: the user's key pairs.
        volumes: unattached volumes.
        names: existing server names, to suggest an unused one.
    """

    images: Sequence[Resource]
    sizes: Sequence[Resource]
    networks: Sequence[Resource]
    rules: Sequence[Resource]
    keys: Mapping[str, str]
    volumes: Sequence[Resource]
    names: frozenset[str]


@dataclass(frozen=True, slots=True)
class Selection:
    """The form's current values, as submitted or by default; `boot` is the user data."""

    image: Resource | None
    size: Resource | None
    name: str
    key: str
    network: Resource | None
    rules: Resource | None
    volume: Resource | None
    boot: str


async def _choices(context: PageContext) -> Choices:
    flavors = await context.all("compute", "flavors", "detail")
    return Choices(
        images=sorted(await context.all("image", "images", status="active"), key=called),
        sizes=sorted(flavors, key=lambda one: (one["ram"], one["vcpus"], one["disk"])),
        networks=await _networks(context),
        rules=await context.all(
            "network", "security-groups", project_id=context.session.project_id
        ),
        keys={
            one["keypair"]["name"]: one["keypair"]["name"]
            for one in await context.all("compute", "os-keypairs")
        },
        volumes=await context.all("volume", "volumes", "detail", status="available"),
        names=frozenset(
            one["name"] for one in await context.all("compute", "servers", name="^server-")
        ),
    )


async def _networks(context: PageContext) -> list[Resource]:
    """Return the internal networks that have a subnet."""
    return [
        one for one in await find_networks(context) if one["ranges"] and not one["router:external"]
    ]


def selection_of(form: QueryParams, choices: Choices) -> Selection:
    """Return the submitted values, with defaults for the missing ones."""
    image = _chosen(choices.images, form.get("image"))
    if len(choices.images) == 1:
        (image,) = choices.images
    enough = [one for one in choices.sizes if image is None or _fits(image, one)]
    # A suggested flavor is replaced if the image needs more; one that the user chose is kept.
    is_suggested = form.get("size") == form.get("suggested")
    size = _chosen(enough if is_suggested else choices.sizes, form.get("size"))
    if size is None:
        comfortable = (one for one in enough if one["ram"] >= DEFAULT_MEMORY_MIB)
        size = next(comfortable, enough[-1] if enough else None)
    first = min(choices.networks, key=lambda one: str(one["created_at"]), default=None)
    usual = next((one for one in choices.rules if one["name"] == "default"), None)
    return Selection(
        image=image,
        size=size,
        name=form.get("name", "") or next_name("server", choices.names),
        key=form.get("key", next(iter(choices.keys), "")),
        network=_chosen(choices.networks, form.get("network")) or first,
        rules=_chosen(choices.rules, form.get("rules")) or usual,
        volume=_chosen(choices.volumes, form.get("volume")),
        boot=form.get("boot", ""),
    )


def _chosen(resources: Iterable[Resource], id_: str | None) -> Resource | None:
    return next((one for one in resources if one["id"] == id_), None)


def _fits(image: Resource, size: Resource) -> bool:
    """Return whether a flavor has enough memory and disk for an image."""
    disk_gib = max(image["min_disk"], (image.get("virtual_size") or 0) / 2**30)
    is_large_enough: bool = disk_gib <= size["disk"] or not size["disk"]
    return is_large_enough and bool(image["min_ram"] <= size["ram"])


async def show_new_server(context: PageContext) -> View:
    """Show the form for a new server, with initial values from the query string."""
    choices = await _choices(context)
    selection = selection_of(context.form or context.query, choices)
    values = {
        "server": selection.name,
        "system": _called(selection.image, choices.images) or "IMAGE",
        "flavor": _called(selection.size, choices.sizes),
        "net": _called(selection.network, choices.networks),
        "pair": selection.key,
        "group": _called(selection.rules, choices.rules),
        "script": selection.boot and "boot.sh",
        "disk": (selection.volume and f"uuid={selection.volume['id']},source_type=volume") or "",
    }
    return View(
        "servers/new.html",
        there=choices,
        wish=selection,
        values=values,
        prices=monthly_prices(context, choices.sizes),
    )


def _called(resource: Resource | None, others: Sequence[Resource]) -> str:
    """Return a resource's name for use in a command, or its id if the name is ambiguous."""
    if resource is None:
        return ""
    is_alone = [one["name"] for one in others].count(resource["name"]) == 1
    return str(resource["name"] if resource["name"] and is_alone else resource["id"])


async def _create(context: PageContext) -> Response:
    form = dict(context.form)
    if form.get("size") == form.get("suggested"):
        size = selection_of(context.form, await _choices(context)).size
        form["size"] = size["id"] if size else context.text("size")
    created = await context.call("POST", "compute", "servers", body=_body(form))
    return context.redirect("servers", created["server"]["id"], done="Server created")


def _body(form: Mapping[str, str]) -> Mapping[str, object]:
    """Return the body of Nova's create-server request."""
    server: dict[str, object] = {
        "name": form.get("name", ""),
        "imageRef": form.get("image", ""),
        "flavorRef": form.get("size", ""),
    }
    if key := form.get("key"):
        server["key_name"] = key
    network = form.get("network")
    server["networks"] = [{"uuid": network}] if network else "auto"
    if rules := form.get("rules"):
        server["security_groups"] = [{"name": rules}]
    if volume := form.get("volume"):
        disk = {"source_type": "volume", "destination_type": "volume", "uuid": volume}
        server["block_device_mapping_v2"] = [disk]
    if boot := form.get("boot"):
        server["user_data"] = b64encode(boot.encode()).decode("ascii")
    return {"server": server}


ROUTES = page("/servers/new", show_new_server, create=_create)
