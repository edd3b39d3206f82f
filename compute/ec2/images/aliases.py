"""AMIs: the cloud's images, and aliases that give them the names and owners of AWS's images.

An alias stands for the first of these: the image that `ec2.image_aliases` names, the newest image
of the real distribution, and `ec2.fallback_image`. Its description says which image that is. Its id
depends on that image, so an AMI id never changes its contents.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final
from uuid import UUID, uuid5

from compute.ec2.account import Account, Ec2
from compute.ec2.errors import Ec2Error
from compute.ec2.ids import IMAGE, Id, not_found
from compute.ec2.names import DISTRIBUTIONS, Distribution
from compute.ec2.settings import Ec2Settings
from image.facade.project import ProjectImage, ProjectImages

ROOT_DEVICE: Final = "/dev/vda"
SSM_PREFIX: Final = "resolve:ssm:"
"""Starts an ImageId that names an SSM parameter."""
_PUBLIC: Final = "/aws/service/"


@dataclass(frozen=True, slots=True)
class Ami:
    """An image, under its own name or, with `distribution`, under the name `alias`.

    As a test cloud's substitute, it answers to `foreign_id`, an AMI id that this cloud never had.
    """

    image: ProjectImage
    distribution: Distribution | None = None
    alias: str = ""
    foreign_id: str = ""

    @property
    def id(self) -> str:
        """The UUID behind its AMI id."""
        return str(uuid5(UUID(self.image.id), self.alias)) if self.alias else self.image.id

    @property
    def root_device(self) -> str:
        """The device name of its root disk."""
        return self.distribution.root_device if self.distribution else ROOT_DEVICE


def aliases(settings: Ec2Settings, images: Sequence[ProjectImage], project_id: str) -> list[Ami]:
    """Return the current aliases, given the images that a project can see."""
    mapped = dict(entry.split("=", 1) for entry in settings.image_aliases)
    usable = sorted(
        (image for image in _trusted(images, project_id) if image.status == "active"),
        key=lambda image: (image.created_at, image.id),
        reverse=True,
    )
    originals = [image for image in usable if not image.is_snapshot]
    amis = []
    for key, distribution in DISTRIBUTIONS.items():
        real = [image for image in originals if image.os == distribution.os and key not in mapped]
        name = mapped.get(key, settings.fallback_image)
        named = [image for image in usable if image.is_public and name in (image.name, image.id)]
        for image in (*real, *(named if name else ()))[:1]:
            amis += [Ami(image, distribution, alias) for alias in distribution.names]
    return amis


def _trusted(images: Sequence[ProjectImage], project_id: str) -> list[ProjectImage]:
    """Leave out what other tenants share, which must not appear under a publisher's name."""
    return [image for image in images if image.is_public or image.owner == project_id]


def all_aliases(images: Sequence[ProjectImage], project_id: str) -> Iterator[Ami]:
    """Yield every alias that these images may have had, because an id outlives its mapping."""
    for image in _trusted(images, project_id):
        for distribution in DISTRIBUTIONS.values():
            yield from (Ami(image, distribution, alias) for alias in distribution.names)


async def find_ami(account: Account, image_id: str) -> Ami:
    """Return the AMI for an id, or for `resolve:ssm:` and a public parameter; raises Ec2Error."""
    if image_id.startswith(SSM_PREFIX):
        name = image_id.removeprefix(SSM_PREFIX)
        parameters = await public_parameters(account.ec2, account.project_id, name)
        if name not in parameters:
            message = f"{name} is not one of SSM's public parameters for images."
            raise Ec2Error("SsmInvalidParameter", message)
        image_id = parameters[name]
    if substitute := await find_substitute(account, image_id):
        return substitute
    uuid, images = await account.find(IMAGE, image_id), await account.images.images()
    for candidates in (map(Ami, images), all_aliases(images, account.project_id)):
        for ami in candidates:
            if ami.id == uuid:
                return ami
    if image := await account.images.unlisted(uuid):
        return Ami(image)
    raise not_found(IMAGE, image_id)


async def find_substitute(account: Account, image_id: str) -> Ami | None:
    """Return the substitute for a well-formed AMI id, if one is set and the id is foreign."""
    ec2 = account.ec2
    if not (ec2.substitute_image and re.fullmatch("ami-([0-9a-f]{8}|[0-9a-f]{17})", image_id)):
        return None
    images = await account.images.images()
    await ec2.ids.resolve([Id(IMAGE, image.id) for image in images])  # ids are assigned on demand
    try:
        await account.find(IMAGE, image_id)
    except Ec2Error:
        return Ami(_substitute(ec2, images), foreign_id=image_id)
    return None


def _substitute(ec2: Ec2, images: Sequence[ProjectImage]) -> ProjectImage:
    name = ec2.substitute_image
    usable = [image for image in images if image.is_public and image.status == "active"]
    if named := [image for image in usable if name in (image.name, image.id)]:
        return max(named, key=lambda image: (image.created_at, image.id))
    message = f"The setting aws.substitute_image names '{name}', which is no active public image."
    raise Ec2Error("InvalidAMIID.NotFound", message)


async def public_parameters(ec2: Ec2, project_id: str, requested: str = "") -> Mapping[str, str]:
    """Return the AMI ids in SSM's public parameters, by the parameters' full names.

    In a cloud with a substitute image, they include the `requested` one.
    """
    images = await ProjectImages(ec2.images, project_id).images()
    ids = {
        _PUBLIC + path: Id(IMAGE, ami.id)
        for ami in aliases(ec2.settings, images, project_id)
        if ami.distribution
        for path in ami.distribution.names[ami.alias]
    }
    if ec2.substitute_image and requested.startswith(_PUBLIC) and requested not in ids:
        ids[requested] = Id(IMAGE, _substitute(ec2, images).id)
    parameters: Mapping[str, str] = await ec2.ids.resolve(ids)
    return parameters
