"""Images (AMIs). A new one comes from an instance, or from a bucket (see `copies`)."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Final, Literal

from pydantic import Field

from compute.ec2.account import Account, tags_for
from compute.ec2.ebs.types import GP2, GP3
from compute.ec2.errors import Ec2Error, invalid_value, unsupported
from compute.ec2.forms import CreateRequest, Ec2Request, Form, ListRequest, Text, Texts
from compute.ec2.ids import IMAGE, INSTANCE, Id
from compute.ec2.images.aliases import ROOT_DEVICE, Ami, aliases, find_ami, find_substitute
from compute.ec2.images.copies import start_copy
from compute.ec2.instances.disks import ROOT_SIZE_GIB
from compute.ec2.instances.specification import DEVICES_MAX, BlockDevice
from compute.ec2.listing import ListSpec, View
from compute.ec2.operation import Result, changes, reads
from compute.ec2.records import Fact
from compute.service import servers, states
from compute.service.sagas.snapshots import start_snapshot
from storage.auth.account_ids import account_id

_STATES: Final = {
    "active": "available",
    "deactivated": "disabled",
    **dict.fromkeys(("queued", "saving", "uploading", "importing"), "pending"),
}
"""EC2's state for each status of Glance. All others are "failed"."""
PROVIDER: Final = "amazon"
"""The owner alias of public images, which only the cloud's administrators can publish."""
IMAGES = ListSpec(
    id="imageId",
    time="creationDate",
    kind=IMAGE,
    filters=(
        *("image-id", "name", "architecture", "description", "image-type", "is-public"),
        *("root-device-name", "root-device-type", "virtualization-type", "creation-date"),
        *("ena-support", "hypervisor", "platform", "platform-details", "sriov-net-support"),
    ),
    others={
        "state": "imageState",
        "owner-id": "imageOwnerId",
        "owner-alias": "imageOwnerAlias",
        "block-device-mapping.device-name": "blockDeviceMapping.deviceName",
        "block-device-mapping.volume-size": "blockDeviceMapping.ebs.volumeSize",
        "block-device-mapping.volume-type": "blockDeviceMapping.ebs.volumeType",
        "block-device-mapping.snapshot-id": "blockDeviceMapping.ebs.snapshotId",
        "block-device-mapping.encrypted": "blockDeviceMapping.ebs.encrypted",
        "product-code": "productCodes.productCode",
    },
)
_LOOKUP_FILTERS: Final = frozenset(("name", "image-id", "owner-id", "owner-alias"))


def _show(ami: Ami, problems: Mapping[str, str]) -> View:
    image, distribution = ami.image, ami.distribution
    owner, name, description = account_id(image.owner), image.name, image.description
    if distribution:
        owner, name = distribution.owner, ami.alias
        relation = "which is" if image.os == distribution.os else "which stands in for"
        description = f"Alias of this cloud's image '{image.name}', {relation} {distribution.title}"
    if ami.foreign_id:
        description = f"This cloud's image '{image.name}', which stands in for {ami.foreign_id}"
    problem = problems.get(image.id)
    ebs = {
        "deleteOnTermination": True,
        "volumeSize": max(ROOT_SIZE_GIB, image.size_gib),
        "volumeType": GP2 if ami.alias.endswith("-gp2") else GP3,
        "encrypted": False,
    }
    view: dict[str, object] = {
        "imageId": ami.foreign_id or Id(IMAGE, ami.id),
        "imageLocation": f"{account_id(image.owner)}/{image.name}",
        "imageState": "failed" if problem else _STATES.get(image.status, "failed"),
        "imageOwnerId": owner,
        "imageOwnerAlias": PROVIDER if image.is_public or distribution else None,
        "creationDate": image.created_at,
        "isPublic": image.is_public,
        "architecture": image.architecture or "x86_64",
        "imageType": "machine",
        "name": name,
        "description": description,
        "rootDeviceType": "ebs",
        "rootDeviceName": ami.root_device,
        "blockDeviceMapping": [{"deviceName": ami.root_device, "ebs": ebs}],
        "virtualizationType": "hvm",
        "hypervisor": "xen",  # AWS's value for every AMI, whatever runs it
        "enaSupport": True,
        "platformDetails": "Linux/UNIX",
        "sourceImageId": Id(IMAGE, image.id) if distribution or ami.foreign_id else None,
        "tagSet": {},
    }
    if problem:
        view["stateReason"] = {"code": "Client.InvalidImage", "message": problem}
    return view


class DescribeImages(ListRequest):
    """Selects images by id, owner or launch permission."""

    image_id: Texts = ()
    owner: Texts = ()
    executable_by: Texts = ()
    include_deprecated: bool = False
    include_disabled: bool = False


async def describe_images(account: Account, params: DescribeImages) -> Result:
    """List the project's own images, the public ones, and those shared with it.

    Aliases are listed only if the request looks for an id, a name or an owner.
    """
    images = await account.images.images()
    amis = [Ami(image) for image in images]
    if params.image_id:
        amis = [await find_ami(account, image_id) for image_id in dict.fromkeys(params.image_id)]
    elif params.owner or any(filter_.name in _LOOKUP_FILTERS for filter_ in params.filter):
        amis += aliases(account.ec2.settings, images, account.project_id)
        ids = {id_ for it in params.filter if it.name == "image-id" for id_ in it.value}
        amis += [ami for id_ in ids if (ami := await find_substitute(account, id_))]
    problems = await account.facts(Fact.PROBLEM)
    views = [_show(ami, problems) for ami in amis]
    if params.owner:
        owners = {account.id if owner == "self" else owner for owner in params.owner}
        views = [view for view in views if {view["imageOwnerId"], view["imageOwnerAlias"]} & owners]
    if params.executable_by:
        users = {"all", "self", account.id}.intersection(params.executable_by)
        views = [view for view in views if view["isPublic"] in {user == "all" for user in users}]
    page, token = await account.select(views, (), params, IMAGES)
    return {"imagesSet": page, "nextToken": token}


class DescribeImageAttribute(Ec2Request):
    """An image, and the attribute to show."""

    image_id: Text
    attribute: Literal[
        "description",
        "launchPermission",
        "blockDeviceMapping",
        "productCodes",
        "kernel",
        "ramdisk",
        "bootMode",
        "imdsSupport",
        "sriovNetSupport",
        "tpmSupport",
        "uefiData",
        "lastLaunchedTime",
        "deregistrationProtection",
    ]


async def describe_image_attribute(account: Account, params: DescribeImageAttribute) -> Result:
    """Show an attribute of an image."""
    view = _show(await find_ami(account, params.image_id), {})
    values = {
        "description": {"value": view["description"] or ""},
        "launchPermission": [{"group": "all"}] if view["isPublic"] else [],
        "blockDeviceMapping": view["blockDeviceMapping"],
        "deregistrationProtection": {"value": "disabled"},
    }
    return {"imageId": params.image_id, params.attribute: values.get(params.attribute, {})}


class Description(Form):
    """An image's new description."""

    value: Text = ""


class ModifyImageAttribute(Ec2Request):
    """An image, and its new description."""

    UNSUPPORTED = (
        *("LaunchPermission", "OperationType", "ProductCode", "UserGroup", "UserId"),
        *("OrganizationArn", "OrganizationalUnitArn", "ImdsSupport"),
    )

    image_id: Text
    attribute: Literal["description", "Description", ""] = ""
    value: Text = ""
    description: Description | None = None


async def modify_image_attribute(account: Account, params: ModifyImageAttribute) -> Result:
    """Change the description of an image."""
    if not params.description and not params.attribute:
        raise Ec2Error("InvalidParameterCombination", "No attribute was specified.")
    image_id = await _own_image(account, params.image_id)
    await account.images.describe(image_id, (params.description or params).value)
    return None


async def _own_image(account: Account, short_id: str) -> str:
    """Return the UUID of an image that is to be changed, which an alias cannot be."""
    ami = await find_ami(account, short_id)
    if ami.alias or ami.foreign_id:
        raise Ec2Error("AuthFailure", f"{short_id} is an alias, and cannot be changed.")
    return ami.id


class RegisterImage(CreateRequest):
    """The name of a new image, and the object that holds its disk or manifest."""

    UNSUPPORTED = (
        "BillingProduct",
        "BootMode=legacy-bios|uefi-preferred",
        "TpmSupport",
        "UefiData",
        "ImdsSupport",
        "KernelId",
        "RamdiskId",
        "BlockDeviceMapping",
        "SriovNetSupport=simple",
        "EnaSupport=true",
    )

    name: Text
    image_location: Text
    description: Text = ""
    architecture: Literal["x86_64"] = "x86_64"
    virtualization_type: Literal["hvm"] = "hvm"
    root_device_name: Text = ROOT_DEVICE


async def register_image(account: Account, params: RegisterImage) -> Result:
    """Create an image from a disk or a bundle in a bucket of the project, in the background."""
    tags = tags_for(IMAGE, params.tag_specification)
    bucket, _, name = params.image_location.removeprefix("s3://").partition("/")
    if not bucket or not name:
        raise invalid_value(params.image_location, "ImageLocation", "It must be BUCKET/OBJECT.")
    image_id = await start_copy(account, bucket, name, params.name, params.description)
    await account.tag(IMAGE, [image_id], tags)
    return {"imageId": Id(IMAGE, image_id)}


class CreateImage(CreateRequest):
    """An instance, and the name of the image to create from it."""

    UNSUPPORTED = ("SnapshotLocation=regional", "BootModeOverride")

    instance_id: Text
    name: Text
    description: Text = ""
    no_reboot: bool = False
    block_device_mapping: Annotated[tuple[BlockDevice, ...], Field(max_length=DEVICES_MAX)] = ()


async def create_image(account: Account, params: CreateImage) -> Result:
    """Create an image from an instance's root disk, by default while the guest is shut down."""
    tags = tags_for(IMAGE, params.tag_specification)
    server_id = await account.find(INSTANCE, params.instance_id)
    server = await account.read_compute(servers.find, server_id)
    if any(device.is_volume for device in params.block_device_mapping):
        raise unsupported("A block device mapping in an image")
    images = await account.images.images()
    if any((image.owner, image.name) == (account.project_id, params.name) for image in images):
        raise Ec2Error("InvalidAMIName.Duplicate", f"The AMI name {params.name} is already in use.")
    if not params.no_reboot and server["vm_state"] == states.ACTIVE:
        account.require("compute:reboot_server")
    properties = {"description": params.description} if params.description else {}
    where = account.ec2.compute, account.caller
    image_id = await start_snapshot(
        *where, server_id, params.name, properties, reboots=not params.no_reboot
    )
    await account.tag(IMAGE, [image_id], tags)
    return {"imageId": Id(IMAGE, image_id)}


class DeregisterImage(Ec2Request):
    """The image to delete. It has no snapshots that could be deleted with it."""

    image_id: Text
    delete_associated_snapshots: bool = False


async def deregister_image(account: Account, params: DeregisterImage) -> Result:
    """Delete an image. Instances that were launched from it are not affected."""
    image_id = await _own_image(account, params.image_id)
    await account.images.delete(image_id)
    await account.forget(params.image_id, image_id, Fact.SOURCE, Fact.PROBLEM)
    return None


ROUTES = (
    reads(describe_images, DescribeImages),
    reads(describe_image_attribute, DescribeImageAttribute),
    changes(modify_image_attribute, ModifyImageAttribute),
    changes(register_image, RegisterImage),
    changes(create_image, CreateImage),
    changes(deregister_image, DeregisterImage),
)
