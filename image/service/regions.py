"""Finds the image that `glance-download` copies, in a region of the user's service catalog.

Every request carries the user's token, so users can copy only what they could download.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence, Set
from dataclasses import dataclass
from typing import Any, Final

from pydantic_core import from_json

from atoll.client.internal import InternalClient, ServiceError
from atoll.crypto.sealer import Sealer
from atoll.failures import InvalidError
from atoll.jobs.job import JobData
from atoll.json_types import Json
from atoll.sql.transaction import SYSTEM
from atoll.web.operations import Operations, Reply
from image.model import ImageRow
from image.service import images, locations
from image.service.attributes import check, check_names, properties_of, settable_of
from image.service.checksums import read_checksum
from image.service.images import ACTIVE
from image.service.protections import Protections
from image.service.transfers import Data

FORMATS: Final = ("disk_format", "container_format")
COPIED: Final = ("hw_", "trait:", "os_distro", "os_secure_boot", "os_type")
"""The prefixes of the properties that are copied too, as in Glance."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Original:
    """The image to copy, and the credentials of the user who requested the copy.

    Attributes:
        sealed_token: the user's token, from `Regions.seal`.
        knows_administrators: whether administrators' rights applied to the original request.
    """

    image_id: str
    region: str
    interface: str
    sealed_token: str
    roles: Sequence[str]
    knows_administrators: bool


@dataclass(frozen=True, slots=True)
class Regions:
    """Access to the image services in a user's catalog.

    Attributes:
        sealer: encrypts the tokens that are stored with tasks.
        own_urls: this service's own endpoints.
    """

    data: Data
    operations: Operations
    sealer: Sealer
    own_urls: Set[str]

    def seal(self, token: str) -> str:
        """Encrypt a token for storing with a task."""
        return self.sealer.seal(token.encode(), b"").hex()

    async def find(self, original: Original) -> tuple[Json, JobData]:
        """Return the attributes to copy, and the job parameters that fetch and verify the data.

        Raises:
            InvalidError: the region does not exist, or the user cannot see the image.
            UnavailableError: the region does not deliver it.
        """
        url, path, data = (
            await self._endpoint(original),
            f"/v2/images/{original.image_id}",
            self.data,
        )
        args: JobData
        if url in self.own_urls:
            await self._request(original, "image", "HEAD", f"{path}/file")
            image = _read_image((await self._request(original, "image", "GET", path)).body)
            original_row = await data.runner.read(SYSTEM, images.row, original.image_id)
            ready = await data.runner.read(SYSTEM, locations.ready, [original.image_id])
            args = {"stored": data.stored(original_row, ready)}
        else:
            url = url.removesuffix("/v2") + path
            args = {"url": f"{url}/file", "credentials": {"X-Auth-Token": self._token(original)}}
            result = await data.jobs.run("image.fetch_text", {**args, "url": url})
            image = _read_image(result["text"])
        sums = (
            (image.get("os_hash_algo"), image.get("os_hash_value")),
            ("md5", image.get("checksum")),
        )
        checksum = next((f"{name}:{value}" for name, value in sums if value), "")
        copied = {key: image[key] for key in image if key in FORMATS or key.startswith(COPIED)}
        return copied, {**args, "size": image["size"], "expected": read_checksum(checksum)}

    def merge(self, original: Original, image: ImageRow, copied: Mapping[str, Any]) -> ImageRow:
        """Return an image with copied attributes; raises a Failure if the user may not set them."""
        check_names(copied)
        before = images.attributes_of(image)
        check({**settable_of(before), **copied})
        protections = Protections(self.data.settings.property_rules, set(original.roles))
        protections.check_change(before, after := {**before, **copied})
        return {
            **image,
            "disk_format": after["disk_format"],
            "container_format": after["container_format"],
            "extra": properties_of(after),
        }

    async def _endpoint(self, original: Original) -> str:
        key = ("image", original.region, original.interface)
        reply = await self._request(original, "identity", "GET", "/v3/auth/catalog")
        for service in reply.json["catalog"]:
            for endpoint in service["endpoints"]:
                if (service["type"], endpoint["region"], endpoint["interface"]) == key:
                    return str(endpoint["url"]).rstrip("/")
        raise InvalidError(
            f"The catalogue has no {original.interface} endpoint of images in {original.region!r}."
        )

    async def _request(self, original: Original, service: str, method: str, path: str) -> Reply:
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
        raise InvalidError(f"The region's answer is not JSON: {error}.") from error
    match image:
        case {"status": str(status), "size": int()} if status == ACTIVE:
            return dict(image)
    raise InvalidError("The image to copy is not active.")
