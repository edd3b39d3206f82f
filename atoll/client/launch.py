"""The defaults and the request of a new server, for `atoll launch` and the dashboard. No I/O."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Iterable, Mapping, Sequence
from math import ceil
from typing import Any, Final, TypeAlias

Resource: TypeAlias = Mapping[str, Any]
"""A resource as its API shows it."""

DEFAULT_MEMORY_MIB: Final = 2048
"""The memory of the default flavor, unless the image needs more."""


def smallest_first(flavors: Iterable[Resource]) -> list[Resource]:
    """Sort flavors by memory, vCPUs and disk."""
    return sorted(flavors, key=lambda flavor: (flavor["ram"], flavor["vcpus"], flavor["disk"]))


def disk_gib_min(image: Resource) -> int:
    """Return the size of the smallest root disk that holds an image."""
    return int(max(image["min_disk"], ceil((image.get("virtual_size") or 0) / 2**30)))


def fits(image: Resource, flavor: Resource, *, has_own_disk: bool) -> bool:
    """Return whether a flavor has enough memory for an image, and enough disk if that is used."""
    has_enough_disk = has_own_disk or not 0 < flavor["disk"] < disk_gib_min(image)
    return has_enough_disk and bool(image["min_ram"] <= flavor["ram"])


def default_flavor(fitting: Sequence[Resource]) -> Resource | None:
    """Return the first flavor with the default memory, or else the last; see `smallest_first`."""
    comfortable = (flavor for flavor in fitting if flavor["ram"] >= DEFAULT_MEMORY_MIB)
    return next(comfortable, fitting[-1] if fitting else None)


def default_network(networks: Iterable[Resource]) -> Resource | None:
    """Return the oldest internal network that has a subnet."""
    usable = (one for one in networks if one["subnets"] and not one["router:external"])
    return min(usable, key=lambda network: str(network["created_at"]), default=None)


def server_request(
    name: str,
    image_id: str,
    flavor_id: str,
    *,
    key_name: str = "",
    network_id: str = "",
    groups: Sequence[str] = (),
    disk_gib: int = 0,
    volume_id: str = "",
    user_data: bytes = b"",
    metadata: Mapping[str, str] | None = None,
) -> Mapping[str, object]:
    """Return the body of Nova's create-server request.

    Args:
        network_id: if empty, Nova chooses or creates a network.
        groups: names or ids of security groups.
        disk_gib: the size of a root volume that is deleted with the server; 0 for the flavor's.
        volume_id: an existing volume to attach.
    """
    disks: list[Mapping[str, object]] = []
    if disk_gib:
        root = {"boot_index": 0, "volume_size": disk_gib, "delete_on_termination": True}
        disks.append({"source_type": "image", "uuid": image_id, **root})
    if volume_id:
        disks.append({"source_type": "volume", "uuid": volume_id})
    optional = {
        "imageRef": "" if disk_gib else image_id,
        "key_name": key_name,
        "security_groups": [{"name": group} for group in groups],
        "block_device_mapping_v2": [{**disk, "destination_type": "volume"} for disk in disks],
        "user_data": b64encode(user_data).decode("ascii"),
        "metadata": metadata,
    }
    networks = [{"uuid": network_id}] if network_id else "auto"
    server = {"name": name, "flavorRef": flavor_id, "networks": networks}
    return {"server": server | {field: value for field, value in optional.items() if value}}
