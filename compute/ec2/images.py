"""Images. A new one is made of an instance, an object or a bundle (`image_copies`)."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, Literal

from atoll.json_types import Json
from atoll.listing import ALL
from compute.ec2.account import Account, tags_for
from compute.ec2.errors import Ec2Error, wrong_value
from compute.ec2.forms import Asked, Listed, Tagged, Text, Texts
from compute.ec2.ids import IMAGE, INSTANCE, Id
from compute.ec2.image_copies import begin_copy
from compute.ec2.instance_view import ROOT_DEVICE
from compute.ec2.listing import Listing, Shown
from compute.ec2.operation import Answer, changes, reads
from compute.ec2.records import Fact
from compute.service import servers, states
from compute.service.sagas.snapshots import start_snapshot
from image import service
from image.service import Query
from storage.auth.account_ids import account_id

_STATES: Final = {
    service.ACTIVE: "available",
    service.DEACTIVATED: "disabled",
    service.QUEUED: "pending",
    service.SAVING: "pending",
    service.UPLOADING: "pending",
    service.IMPORTING: "pending",
}
IMAGES = Listing(
    id="imageId",
    time="creationDate",
    kind=IMAGE,
    filters=(
        *("image-id", "name", "architecture", "description", "image-type", "is-public"),
        *("root-device-name", "root-device-type", "virtualization-type", "creation-date"),
    ),
    others={"state": "imageState", "owner-id": "imageOwnerId", "owner-alias": "imageOwnerAlias"},
)


async def _find(account: Account) -> list[Json]:
    """Return the images that the project sees."""
    database = account.ec2.images.database
    return await database.read(service.find, account.asker, ALL, Query())


def _show(image: Json, problems: Mapping[str, str]) -> Shown:
    name, owner = image["name"] or "", account_id(image["owner"])
    state, problem = _STATES.get(image["status"], "failed"), problems.get(image["id"])
    shown = {
        "imageId": Id(IMAGE, image["id"]),
        "imageLocation": f"{owner}/{name}",
        "imageState": "failed" if problem else state,
        "imageOwnerId": owner,
        "creationDate": image["created_at"],
        "isPublic": image["visibility"] == "public",
        "architecture": image.get("architecture") or "x86_64",
        "imageType": "machine",
        "name": name,
        "description": image.get("description"),
        "rootDeviceType": "ebs",
        "rootDeviceName": ROOT_DEVICE,
        "blockDeviceMapping": [],
        "virtualizationType": "hvm",
        "tagSet": {},
    }
    if problem:
        shown["stateReason"] = {"code": "Client.InvalidImage", "message": problem}
    return shown


class DescribeImages(Listed):
    """Which images to show."""

    image_id: Texts = ()
    owner: Texts = ()
    executable_by: Texts = ()
    include_deprecated: bool = False
    include_disabled: bool = False


async def describe_images(account: Account, asked: DescribeImages) -> Answer:
    """Show images: the project's own, public ones, and those that others share with it."""
    found = await _find(account)
    if asked.owner:
        owners = {account.id if owner == "self" else owner for owner in asked.owner}
        found = [image for image in found if account_id(image["owner"]) in owners]
    if asked.executable_by:
        wanted = {one == "all" for one in asked.executable_by if one in ("all", "self", account.id)}
        found = [image for image in found if (image["visibility"] == "public") in wanted]
    problems = await account.facts(Fact.PROBLEM)
    shown = [_show(image, problems) for image in found]
    page, token = await account.select(shown, asked.image_id, asked, IMAGES)
    return {"imagesSet": page, "nextToken": token}


class DescribeImageAttribute(Asked):
    """Which attribute of an image to show."""

    image_id: Text
    attribute: Literal["description", "launchPermission", "blockDeviceMapping"]


async def describe_image_attribute(account: Account, asked: DescribeImageAttribute) -> Answer:
    """Show an attribute of an image."""
    image_id = await account.find(IMAGE, asked.image_id)
    image = await account.ec2.images.database.read(service.get, account.asker, image_id)
    shown: dict[str, object] = {"imageId": asked.image_id}
    match asked.attribute:
        case "description":
            shown["description"] = {"value": image.get("description") or ""}
        case "launchPermission":
            shown["launchPermission"] = (
                [{"group": "all"}] if image["visibility"] == "public" else []
            )
        case _:
            shown["blockDeviceMapping"] = []
    return shown


class RegisterImage(Tagged):
    """A new image."""

    name: Text
    image_location: Text
    description: Text = ""
    architecture: Literal["x86_64"] = "x86_64"
    virtualization_type: Literal["hvm"] = "hvm"
    root_device_name: Text = ROOT_DEVICE


async def register_image(account: Account, asked: RegisterImage) -> Answer:
    """Create an image of an object or a bundle in the project's buckets, in the background."""
    tags = tags_for(IMAGE, asked.tag_specification)
    bucket, _, name = asked.image_location.removeprefix("s3://").partition("/")
    if not bucket or not name:
        raise wrong_value(asked.image_location, "ImageLocation", "It must be BUCKET/OBJECT.")
    told = {"name": asked.name}
    if asked.description:
        told["description"] = asked.description
    image_id = await begin_copy(account, bucket, name, told)
    await account.tag(IMAGE, [image_id], tags)
    return {"imageId": Id(IMAGE, image_id)}


class CreateImage(Tagged):
    """The image that an instance becomes."""

    instance_id: Text
    name: Text
    description: Text = ""
    no_reboot: bool = False


async def create_image(account: Account, asked: CreateImage) -> Answer:
    """Create an image of the disk that an instance boots from. The instance is not rebooted."""
    tags = tags_for(IMAGE, asked.tag_specification)
    server_id = await account.find(INSTANCE, asked.instance_id)
    server = await account.read_compute(servers.find, server_id)
    if not asked.no_reboot and server["vm_state"] != states.STOPPED:
        raise Ec2Error(
            "UnsupportedOperation",
            "No instance is rebooted for its image here: ask with NoReboot, or stop it first.",
        )
    told = {"description": asked.description} if asked.description else {}
    where = account.ec2.compute, account.in_compute()
    image_id = await start_snapshot(*where, server_id, asked.name, told)
    await account.tag(IMAGE, [image_id], tags)
    return {"imageId": Id(IMAGE, image_id)}


class DeregisterImage(Asked):
    """Which image to delete."""

    image_id: Text


async def deregister_image(account: Account, asked: DeregisterImage) -> Answer:
    """Delete an image. Instances that were made of it stay."""
    image_id, images = await account.find(IMAGE, asked.image_id), account.ec2.images
    data = await images.database.write(service.remove, account.asker, image_id)
    await images.data.remove(data)
    await account.forget(asked.image_id, image_id, Fact.SOURCE, Fact.PROBLEM)
    return None


ROUTES = (
    reads(describe_images, DescribeImages),
    reads(describe_image_attribute, DescribeImageAttribute),
    changes(register_image, RegisterImage),
    changes(create_image, CreateImage),
    changes(deregister_image, DeregisterImage),
)
