"""Finds the image that `glance-download` copies, in a region of the user's service catalogue.

Every request has the user's token, so they get what they could download themselves.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence, Set
from dataclasses import dataclass
from typing import Any, Final

from pydantic_core import from_json

from atoll.client.internal import InternalClient, ServiceError
from atoll.failures import InvalidError
from atoll.jobs.job import Order
from atoll.json_types import Json
from atoll.sealer import Sealer
from atoll.web.operations import Operations, Reply
from image.content.checksums import read_checksum
from image.service import ACTIVE, locations
from image.service.attributes import check, check_names, settable_of
from image.service.protections import Protections
from image.service.transfers import Data

FORMATS: Final = ("disk_format", "container_format")
COPIED: Final = ("hw_", "trait:", "os_distro", "os_secure_boot", "os_type")
"""The beginnings of the properties that come along, as in Glance."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Original:
    """An image to copy, and who asks for it.

    Attributes:
        image_id: in its region.
        sealed_token: the user's, from `Regions.seal`.
        knows_administrators: whether administrators had their rights in the request.
    """

    image_id: str
    region: str
    interface: str
    sealed_token: str
    roles: Sequence[str]
    knows_administrators: bool


@dataclass(frozen=True, slots=True)
class Regions:
    """The services of images that a token leads to.

    Attributes:
        sealer: keeps tokens secret in the table of tasks.
        own_urls: the endpoints of this service.
    """

    data: Data
    operations: Operations
    sealer: Sealer
    own_urls: Set[str]

    def seal(self, token: str) -> str:
        """Return a token as a task keeps it."""
        return self.sealer.seal(token.encode(), b"").hex()

    async def find(self, original: Original) -> tuple[Json, Order]:
        """Return the attributes that a copy gets, and how a worker gets and checks the bytes.

        Raises:
            InvalidError: there is no such region, or no such image for the user.
            UnavailableError: the region does not deliver it.
        """
        url, path, data = (
            await self._endpoint(original),
            f"/v2/images/{original.image_id}",
            self.data,
        )
        order: Order
        if url in self.own_urls:
            await self._ask(original, "image", "HEAD", f"{path}/file")
            image = _read_image((await self._ask(original, "image", "GET", path)).body)
            found = await data.database.read(locations.ready, [original.image_id])
            order = {"stored": data.stored(image, found)}
        else:
            url = url.removesuffix("/v2") + path
            order = {"url": f"{url}/file", "credentials": {"X-Auth-Token": self._token(original)}}
            told = await data.jobs.run("image.fetch_text", {**order, "url": url})
            image = _read_image(told["text"])
        sums = (
            (image.get("os_hash_algo"), image.get("os_hash_value")),
            ("md5", image.get("checksum")),
        )
        checksum = next((f"{name}:{value}" for name, value in sums if value), "")
        copied = {key: image[key] for key in image if key in FORMATS or key.startswith(COPIED)}
        return copied, {**order, "size": image["size"], "expected": read_checksum(checksum)}

    def merge(self, original: Original, image: Json, copied: Mapping[str, Any]) -> Json:
        """Return an image with copied attributes; raises a Failure if the user may not set them."""
        check_names(copied)
        check({**settable_of(image), **copied})
        protections = Protections(self.data.settings.property_rules, set(original.roles))
        protections.check_change(image, merged := {**image, **copied})
        return merged

    async def _endpoint(self, original: Original) -> str:
        wanted = ("image", original.region, original.interface)
        reply = await self._ask(original, "identity", "GET", "/v3/auth/catalog")
        for service in reply.json["catalog"]:
            for endpoint in service["endpoints"]:
                if (service["type"], endpoint["region"], endpoint["interface"]) == wanted:
                    return str(endpoint["url"]).rstrip("/")
        raise InvalidError(
            f"The catalogue has no {original.interface} endpoint of images in {original.region!r}."
        )

    async def _ask(self, original: Original, service: str, method: str, path: str) -> Reply:
        token = self._token(original)
        client = InternalClient(self.operations, token, original.knows_administrators)
        try:
            return await client.request(service, method, path)
        except ServiceError as error:
            raise InvalidError(f"With the user's token, {path} answered {error.status}.") from error

    def _token(self, original: Original) -> str:
        return self.sealer.open(bytes.fromhex(original.sealed_token), b"").decode()


def _read_image(text: str | bytes) -> Json:
    try:
        image = from_json(text)
    except ValueError as error:
        raise InvalidError(f"The region's answer is no JSON: {error}.") from error
    match image:
        case {"status": str(status), "size": int()} if status == ACTIVE:
            return dict(image)
    raise InvalidError("The image to copy is not active.")
