"""The volumes of new instances: EC2's block device mapping, translated into Nova's."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from atoll.json_types import Json
from compute.ec2.account import Account
from compute.ec2.ebs.types import GP2, GP3, STANDARD, choose_type
from compute.ec2.errors import Ec2Error
from compute.ec2.ids import SNAPSHOT
from compute.ec2.images.aliases import Ami
from compute.ec2.instances.specification import BlockDevice, Ebs
from compute.ec2.instances.types import is_ebs_only
from compute.ec2.options import VolumeOptions
from compute.model.rows import ServerFlavor

ROOT_SIZE_GIB: Final = 8
"""The default size of a root volume, as in AWS's images."""
_ROOT_NAMES: Final = ("vda", "sda1", "sda", "xvda")
"""Device names, without /dev/, by which a block device mapping refers to the root disk."""


@dataclass(frozen=True, slots=True)
class Disk:
    """A disk of a new instance. `mapping` is Nova's, and empty for a local root disk."""

    device: str
    mapping: Json
    options: VolumeOptions


def is_root(device_name: str) -> bool:
    """Return whether a device name refers to the root disk."""
    return device_name.removeprefix("/dev/") in _ROOT_NAMES


async def plan_disks(
    account: Account, devices: Sequence[BlockDevice], ami: Ami, flavor: ServerFlavor
) -> list[Disk]:
    """Return the disks of a new instance, the root disk first.

    The root disk is a volume, unless the type is a flavor and the request has no mapping for it.

    Raises:
        Ec2Error: the mapping is invalid.
    """
    volumes = [device for device in devices if device.is_volume]
    names = ["root" if is_root(device.device_name) else device.device_name for device in volumes]
    if "" in names:
        raise Ec2Error("InvalidBlockDeviceMapping", "Each volume needs a DeviceName.")
    if len(set(names)) < len(names):
        raise Ec2Error("InvalidBlockDeviceMapping", "A device is mapped more than once.")
    if "root" not in names and is_ebs_only(flavor):
        volumes.append(BlockDevice.model_validate({"DeviceName": ami.root_device}))
    volumes.sort(key=lambda device: not is_root(device.device_name))
    disks = [await _volume(account, device, ami, flavor) for device in volumes]
    if not disks or not is_root(disks[0].device):
        disks.insert(0, Disk(ami.root_device, {}, {}))
    return disks


async def _volume(account: Account, device: BlockDevice, ami: Ami, flavor: ServerFlavor) -> Disk:
    ebs, boots = device.ebs or Ebs(), is_root(device.device_name)
    mapping: Json = {"source_type": "blank"}
    size_gib_min = default_size_gib = 0
    uuid = await account.find(SNAPSHOT, ebs.snapshot_id) if ebs.snapshot_id else ""
    if uuid:
        mapping = {"source_type": "snapshot", "uuid": uuid}
        size_gib_min = (await account.volumes.snapshot(uuid)).size_gib
    elif boots:
        mapping = {"source_type": "image", "uuid": ami.image.id}
        size_gib_min = ami.image.size_gib
        default_size_gib = ROOT_SIZE_GIB if is_ebs_only(flavor) else 1
    size_gib = ebs.volume_size or max(size_gib_min, default_size_gib)
    if size_gib < max(1, size_gib_min):
        message = f"{device.device_name} needs a VolumeSize of at least {max(1, size_gib_min)} GiB."
        raise Ec2Error("InvalidBlockDeviceMapping", message)
    default = (GP3 if boots else GP2) if is_ebs_only(flavor) else STANDARD
    native, options = await choose_type(
        account, ebs, default, is_encrypted=ebs.encrypted, snapshot_id=uuid
    )
    deletes = boots if ebs.delete_on_termination is None else ebs.delete_on_termination
    mapping |= {
        "destination_type": "volume",
        "volume_size": size_gib,
        "delete_on_termination": deletes,
        **({"boot_index": 0} if boots else {}),
        **({"volume_type": native} if native else {}),
    }
    return Disk(device.device_name, mapping, options)
