"""Plans a new server's disks from its image, its flavor and its block device mappings."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from pydantic import TypeAdapter, ValidationError

from atoll.failures import InvalidError, NotFoundError
from atoll.json_input import check_json
from atoll.json_types import Json
from compute.api.servers.bodies import DiskMapping, NewServer
from compute.clients.volumes import Image, for_guests
from compute.facade import Compute
from compute.model.rows import ServerFlavor
from compute.service import servers
from compute.service.requirements import hardware_for
from compute.service.sagas.attach import disk_of_volume
from compute.service.sagas.snapshots import MAPPING
from compute.service.servers import NewDisk

_GIB = 2**30
_LAST = 2**31


class _MappingError(InvalidError):
    def __init__(self, reason: str) -> None:
        super().__init__(f"Block Device Mapping is Invalid: {reason}")


async def find_image(
    compute: Compute,
    project_id: str,
    reference: str,
    flavor: ServerFlavor,
    *,
    is_local: bool = False,
) -> Image:
    """Return an active image that fits a flavor's memory and, if `is_local`, its root disk."""
    image_id = reference.rpartition("/")[2]
    try:
        image = await compute.clients.images.get(project_id, image_id)
    except NotFoundError as error:
        raise InvalidError(f"Can not find requested image {image_id}.") from error
    if image.status != "active":
        raise InvalidError(f"Image {image_id} is not active.")
    if image.memory_mib_min > flavor["memory_mib"]:
        raise InvalidError("Flavor's memory is too small for requested image.")
    if is_local and 0 < flavor["disk_gib"] < image.size_gib:
        raise InvalidError(
            "Flavor's disk is too small for requested image. Flavor disk is "
            f"{flavor['disk_gib'] * _GIB} bytes, image is {image.size_gib * _GIB} bytes."
        )
    return image


def with_bytes(image: Image) -> Image:
    """Return the image, unless it only refers to volume snapshots and has no data of its own."""
    if _is_by_reference(image):
        raise InvalidError(f"Image {image.id} has no data; it only refers to volume snapshots.")
    return image


def _is_by_reference(image: Image) -> bool:
    return any(one.boot_index == 0 and one.snapshot_id for one in _of_image(image))


def _of_image(image: Image) -> list[DiskMapping]:
    if MAPPING not in image.properties:
        return []
    check_json(image.properties[MAPPING], f"The mapping of image {image.id}")
    try:
        return TypeAdapter(list[DiskMapping]).validate_json(image.properties[MAPPING])
    except ValidationError as error:
        raise _MappingError(f"the mapping of image {image.id} cannot be parsed.") from error


async def plan_disks(
    compute: Compute, project_id: str, request: NewServer, flavor: ServerFlavor
) -> tuple[list[NewDisk], Json]:
    """Return a new server's disks, the root disk first, and the root disk's image properties."""
    image = (
        await find_image(compute, project_id, request.imageRef, flavor)
        if request.imageRef
        else None
    )
    mappings = sorted(_merged(request, image), key=_boot_position)
    if not mappings:
        raise InvalidError("Invalid imageRef provided.")
    boots = [one.boot_index for one in mappings if _boot_position(one) != _LAST]
    if not boots or boots != list(range(len(boots))):
        raise _MappingError(
            "Boot sequence for the instance and image/block device mapping combination is not "
            "valid."
        )
    disks = [
        replace(await _disk(compute, project_id, one, flavor), tag=one.tag or "")
        for one in mappings
    ]
    volume_ids = [disk.volume_id for disk in disks if disk.volume_id]
    if len(set(volume_ids)) < len(volume_ids):
        raise _MappingError("a volume is named twice.")
    disks[1:1] = _rest_of_flavor(disks, flavor)
    root, volumes = disks[0], compute.clients.volumes
    if image is None and "image_id" in root.source:
        image = await find_image(compute, project_id, root.source["image_id"], flavor)
    if image and image.is_iso and root.source.get("image_id") == image.id:
        disks = _with_cd(disks, image)
    properties = image.for_guests() if image else {}
    if root.volume_id:
        properties = for_guests((await volumes.get(project_id, root.volume_id)).image_metadata)
    elif image is None and (snapshot_id := root.source.get("snapshot_id")):
        properties = for_guests(await volumes.snapshot_image_metadata(project_id, snapshot_id))
    if mappings[0].disk_bus:  # as in Nova, the request overrides the image
        properties["hw_disk_bus"] = mappings[0].disk_bus
    bus = hardware_for(properties, flavor["extra_specs"]).data_bus
    if any(mapping.disk_bus not in (None, "", bus) for mapping in mappings[1:]):
        raise _MappingError(
            f"all other disks must be on {bus}, which the root disk's disk_bus or the image's "
            "hw_disk_bus selects."
        )
    return disks, properties


def _with_cd(disks: Sequence[NewDisk], iso: Image) -> list[NewDisk]:
    """Move an ISO image from the root disk to a CD, which leaves the disk blank to install on."""
    root, *others = disks
    blank = {name: value for name, value in root.source.items() if name != "image_id"}
    return [replace(root, source=blank), *others, servers.cd_of(iso)]


def _merged(request: NewServer, image: Image | None) -> list[DiskMapping]:
    """Return the mappings of a request, and those of its image that it does not override."""
    if request.block_device_mapping and request.block_device_mapping_v2:
        raise InvalidError(
            "Using different block_device_mapping syntaxes is not allowed in the same request."
        )
    own = list(request.block_device_mapping_v2) or [
        DiskMapping(
            **old.model_dump(),
            source_type="snapshot" if old.snapshot_id else "volume",
            boot_index=0 if (old.device_name or "").rstrip("1").endswith("da") else None,
        )
        for old in request.block_device_mapping
    ]
    if image is not None:
        # Clients repeat imageRef as a mapping, also where the image has a root of its own.
        if _is_by_reference(image):
            own = [one for one in own if (one.uuid, one.destination_type) != (image.id, "local")]
        root = DiskMapping(
            source_type="image", destination_type="local", uuid=image.id, boot_index=0
        )
        for one in (*_of_image(image), root):
            is_named = one.device_name and any(
                one.device_name == other.device_name for other in own
            )
            if not is_named and not any(one.boot_index == other.boot_index == 0 for other in own):
                _check_origin(image, one)
                own.append(one)
    return [one for one in own if not one.no_device]


def _check_origin(image: Image, one: DiskMapping) -> None:
    """Reject a mapping by which another project's image would attach the caller's own data."""
    if image.is_foreign and one.source_type in ("volume", "snapshot") and not one.no_device:
        raise _MappingError(f"image {image.id} of another project names a {one.source_type}.")


def _boot_position(one: DiskMapping) -> int:
    """Return a mapping's position in the boot order. Non-bootable disks come last."""
    return _LAST if one.boot_index is None or one.boot_index < 0 else one.boot_index


def _rest_of_flavor(disks: Sequence[NewDisk], flavor: ServerFlavor) -> list[NewDisk]:
    """Return the flavor's ephemeral and swap disks, unless the request defines its own."""
    by_role = {disk.role: disk for disk in servers.disks_of_flavor(flavor)}
    for role in (servers.EPHEMERAL, servers.SWAP):
        sizes_gib = [disk.size_gib for disk in disks if disk.role == role]
        if sizes_gib and not 0 < sum(sizes_gib) <= by_role.pop(role, NewDisk()).size_gib:
            raise _MappingError(f"the {role} disks are larger than the flavor allows.")
    return list(by_role.values())


async def _disk(
    compute: Compute, project_id: str, one: DiskMapping, flavor: ServerFlavor
) -> NewDisk:
    """Return the disk for one block device mapping."""
    kind = one.source_type
    named = "" if kind == "blank" else one.uuid or getattr(one, f"{kind}_id")
    if named is None:
        raise _MappingError(f"a {kind} needs an id.")
    if one.volume_type and (kind == "volume" or one.destination_type == "local"):
        raise _MappingError("volume_type applies only to a new volume.")
    if one.destination_type == "local":
        return await _local(compute, project_id, one, named, flavor)
    if kind == "volume":
        disk = await disk_of_volume(compute, project_id, named, boots=one.boot_index == 0)
        return replace(disk, dies_with_server=one.delete_on_termination)
    if one.volume_type:
        await _check_volume_type(compute, project_id, one.volume_type)
    least_gib = 0
    if kind == "image":
        least_gib = with_bytes(await find_image(compute, project_id, named, flavor)).size_gib
    elif kind == "snapshot":
        least_gib = await compute.clients.volumes.snapshot_size(project_id, named)
    size_gib = one.volume_size or least_gib
    if size_gib < max(1, least_gib):
        raise _MappingError(f"the {kind} needs a volume_size of at least {max(1, least_gib)} GB.")
    fields = {f"{kind}_id": named, "volume_type": one.volume_type}
    source = {name: value for name, value in fields.items() if value}
    return NewDisk(source=source, size_gib=size_gib, dies_with_server=one.delete_on_termination)


async def _check_volume_type(compute: Compute, project_id: str, volume_type: str) -> None:
    try:
        await compute.clients.volumes.check_type(project_id, volume_type)
    except NotFoundError as error:
        raise InvalidError(str(error)) from error


async def _local(
    compute: Compute, project_id: str, one: DiskMapping, named: str, flavor: ServerFlavor
) -> NewDisk:
    """Return the disk for a mapping whose destination type is `local`."""
    own = NewDisk(is_hidden=True, dies_with_server=True)
    if one.source_type != ("image" if one.boot_index == 0 else "blank"):
        raise _MappingError("a local disk must be the boot image, or blank.")
    if named:
        image = with_bytes(await find_image(compute, project_id, named, flavor, is_local=True))
        size_gib = max(1, flavor["disk_gib"], image.size_gib)
        return replace(own, source={"image_id": named}, size_gib=size_gib)
    if one.guest_format:
        return replace(
            own, role=servers.SWAP, size_gib=-(-(one.volume_size or flavor["swap_mib"]) // 1024)
        )
    return replace(own, role=servers.EPHEMERAL, size_gib=one.volume_size or flavor["ephemeral_gib"])
