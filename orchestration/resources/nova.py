"""Resource types for Nova: servers, key pairs and flavors."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Mapping, Sequence
from typing import Any, Final
from urllib.parse import quote

from atoll.failures import ConflictError
from orchestration.errors import StackValidationFailed
from orchestration.resources import interfaces
from orchestration.resources.managed import claim_entries, managing
from orchestration.resources.marks import MARK, find_marked
from orchestration.resources.neutron import delete_if_present
from orchestration.resources.properties import (
    BOOLEAN,
    INTEGER,
    LIST,
    MAP,
    NUMBER,
    Property,
)
from orchestration.resources.resource_type import Job, RefusedError, ResourceType
from orchestration.resources.unmarked import NamedResource

_SERVICE: Final = "compute"
_SERVERS: Final = "/v2.1/servers"

_INTERFACE: Final = Property(
    type=MAP,
    members={
        "network": Property(names="network", about="The network to connect to."),
        "uuid": Property(names="network", about="The same as network."),
        "subnet": Property(names="subnet", about="The subnet for its address."),
        "port": Property(names="port", about="An existing port to attach."),
        "fixed_ip": Property(about="A fixed IP in the network."),
    },
)
_DISK: Final = Property(
    type=MAP,
    members={
        "device_name": Property(),
        "device_type": Property(),
        "disk_bus": Property(),
        "boot_index": Property(type=INTEGER),
        "volume_id": Property(names="volume"),
        "image": Property(names="image"),
        "image_id": Property(names="image"),
        "snapshot_id": Property(names="snapshot"),
        "volume_size": Property(type=INTEGER),
        "delete_on_termination": Property(type=BOOLEAN),
    },
)


class Server(ResourceType):
    """OS::Nova::Server."""

    type = "OS::Nova::Server"
    about = "A server."
    follows = ("OS::Neutron::Subnet",)
    survives_failed_creation = True
    properties: Mapping[str, Property] = {
        "name": Property(about="Its name.", is_updatable=True),
        "image": Property(names="image", is_updatable=True, about="The image to boot from."),
        "image_update_policy": Property(
            choices=("REBUILD", "REPLACE"),
            is_updatable=True,
            about="Another image rebuilds the root disk (the default), or replaces the server.",
        ),
        "flavor": Property(
            names="flavor", is_required=True, is_updatable=True, about="Its flavor."
        ),
        "flavor_update_policy": Property(
            default="RESIZE",
            choices=("RESIZE", "REPLACE"),
            is_updatable=True,
            about="Whether another flavor resizes the server or replaces it.",
        ),
        "key_name": Property(names="key", about="The key pair for logging in."),
        "networks": Property(
            type=LIST, entries=_INTERFACE, is_updatable=True, about="Its interfaces."
        ),
        "security_groups": Property(
            type=LIST, entries=Property(names="security_group"), is_updatable=True
        ),
        "block_device_mapping_v2": Property(type=LIST, entries=_DISK, about="Its disks."),
        "user_data": Property(
            default="", is_updatable=True, about="User data, for example for cloud-init."
        ),
        "user_data_update_policy": Property(
            choices=("REPLACE", "IGNORE"),
            is_updatable=True,
            about="Other user data replaces the server (the default), or leaves it as it is.",
        ),
        "user_data_format": Property(
            default="RAW",
            choices=("RAW", "HEAT_CFNTOOLS", "SOFTWARE_CONFIG"),
            about="Guests get the user data as it is written.",
        ),
        "metadata": Property(
            type=MAP,
            default={},
            about="Metadata, which the guest can also read.",
            is_updatable=True,
        ),
        "availability_zone": Property(about="Its availability zone."),
        "admin_pass": Property(
            is_immutable=True, about="The password of the guest's administrator."
        ),
        "config_drive": Property(type=BOOLEAN),
        "scheduler_hints": Property(
            type=MAP, about="Hints for the scheduler, such as a server group."
        ),
    }
    attributes: Mapping[str, str] = {
        "name": "Its name.",
        "addresses": "Its addresses in each network, with those of its ports.",
        "networks": "Its addresses in each network.",
        "first_address": "Its first address.",
        "accessIPv4": "Its IPv4 access address.",
        "accessIPv6": "Its IPv6 access address.",
        "instance_name": "Its name on its host.",
    }

    async def create(self, job: Job) -> str:
        """Create the server, with the unique `job.mark` in its metadata."""
        server: dict[str, Any] = {
            "name": job["name"] or job.full_name,
            "flavorRef": job["flavor"],
            "metadata": _with_mark(job),
        }
        for name, member in (
            ("image", "imageRef"),
            ("key_name", "key_name"),
            ("availability_zone", "availability_zone"),
            ("admin_pass", "adminPass"),
            ("config_drive", "config_drive"),
        ):
            if job[name] is not None:
                server[member] = job[name]
        if job["user_data"]:
            server["user_data"] = b64encode(job["user_data"].encode()).decode()
        if job["security_groups"]:
            server["security_groups"] = [{"name": one} for one in job["security_groups"]]
        if job["networks"]:
            server["networks"] = await interfaces.requested_interfaces(job, job["networks"])
        if job["block_device_mapping_v2"]:
            disks = [_disk(one) for one in job["block_device_mapping_v2"]]
            server["block_device_mapping_v2"] = disks
        hints = {"os:scheduler_hints": job["scheduler_hints"]} if job["scheduler_hints"] else {}
        created = await job.ask(_SERVICE, "POST", _SERVERS, {"server": server, **hints})
        return str(created["server"]["id"])

    async def find(self, job: Job) -> str:
        """Search for a server with `job.mark`; if there is none, delete its leftover ports."""
        server_id = await find_marked(job, _SERVICE, f"{_SERVERS}/detail", "servers")
        if not server_id:
            await interfaces.delete_own_ports(job)
        return server_id

    async def check_health(self, job: Job) -> None:
        """Fail if the server has status ERROR or is being deleted."""
        server = await self._get(job)
        if server["status"] == "ERROR":
            raise ConflictError(f"Server {job.id} has status ERROR: {_fault(server)}")
        if server["OS-EXT-STS:task_state"] == "deleting":
            raise ConflictError(f"Server {job.id} is being deleted.")

    async def settle(self, job: Job) -> bool:
        """Take the next step of an update; return whether the server matches the template.

        Raises:
            ConflictError: the server has status ERROR, or a resize or rebuild failed.
        """
        server = await self._get(job)
        if server["status"] == "ERROR":
            raise ConflictError(f"The server went to status ERROR: {_fault(server)}")
        if server["status"] in ("BUILD", "REBUILD") or server["OS-EXT-STS:task_state"]:
            return False
        if not job.former:
            await interfaces.check_subnets(job)
            return True
        names = self.changes(job.former, job.properties)
        if "flavor" in names and not await self._resize(job, server):
            return False
        if "networks" in names and not await interfaces.reconcile_interfaces(job):
            return False
        if "security_groups" in names or ("networks" in names and job["security_groups"]):
            await interfaces.apply_security_groups(job)
        if "image" in names and (server["image"] or {}).get("id") != job["image"]:
            password = {"adminPass": job["admin_pass"]} if job["admin_pass"] else {}
            await self._request(job, server, "rebuild", {"imageRef": job["image"], **password})
            return False
        return True

    async def _resize(self, job: Job, server: Mapping[str, Any]) -> bool:
        """Take the next step towards the template's flavor; return whether the server has it."""
        if server["status"] == "VERIFY_RESIZE":
            await job.ask(_SERVICE, "POST", f"{_SERVERS}/{job.id}/action", {"confirmResize": None})
        elif server["flavor"]["id"] != job["flavor"]:
            await self._request(job, server, "resize", {"flavorRef": job["flavor"]})
        else:
            return True
        return False

    async def _request(self, job: Job, server: Mapping[str, Any], action: str, body: Any) -> None:
        """Request a server action once. If it is still needed afterwards, it has failed."""
        if job.memory.get("requested") == action:
            raise ConflictError(f"The server's {action} failed: {_fault(server)}")
        await job.ask(_SERVICE, "POST", f"{_SERVERS}/{job.id}/action", {action: body})
        await job.note(requested=action)

    def needs_replacement(self, names: Sequence[str], properties: Mapping[str, Any]) -> bool:
        """Return whether a change replaces the server, also by a `*_update_policy` of REPLACE."""
        defaults = {"flavor": "RESIZE", "image": "REBUILD", "user_data": "REPLACE"}
        return super().needs_replacement(names, properties) or any(
            name in names and properties.get(f"{name}_update_policy", default) == "REPLACE"
            for name, default in defaults.items()
        )

    def check_update(
        self, names: Sequence[str], former: Mapping[str, Any], properties: Mapping[str, Any]
    ) -> None:
        """Reject changes of immutable properties, and adding or removing `image` or `networks`."""
        super().check_update(names, former, properties)
        for name in ("image", "networks"):
            if name in names and not (former.get(name) and properties.get(name)):
                raise StackValidationFailed(
                    "This property of an existing server can change, but not be added or removed.",
                    name,
                )

    async def update(self, job: Job) -> None:
        """Update the name and metadata; `settle` resizes, rebuilds and changes interfaces."""
        path, names = f"{_SERVERS}/{job.id}", self.changes(job.former, job.properties)
        await job.note(requested="")
        if "networks" in names:
            await claim_entries(job, "networks")
        if "name" in names:
            name = job["name"] or job.full_name
            await job.ask(_SERVICE, "PUT", path, {"server": {"name": name}})
        if "metadata" in names:
            await job.ask(_SERVICE, "PUT", f"{path}/metadata", {"metadata": _with_mark(job)})

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return Nova's view of the server, plus Heat's attributes for its addresses."""
        server = await self._get(job)
        networks = {
            name: [one["addr"] for one in some] for name, some in server["addresses"].items()
        }
        every = [address for some in networks.values() for address in some]
        return {
            **server,
            "networks": networks,
            "first_address": every[0] if every else "",
            "instance_name": server.get("OS-EXT-SRV-ATTR:instance_name") or server["id"],
            "metadata": {k: v for k, v in server["metadata"].items() if k != MARK},
        }

    async def delete(self, job: Job) -> bool:
        """Delete the server, and return whether it is gone."""
        try:
            if (await self._get(job))["OS-EXT-STS:task_state"] != "deleting":
                await job.ask(_SERVICE, "DELETE", f"{_SERVERS}/{job.id}")
        except RefusedError as error:
            if error.status != 404:
                raise
            await interfaces.delete_own_ports(job)
            return True
        return False

    async def _get(self, job: Job) -> dict[str, Any]:
        response: dict[str, Any] = await job.ask(_SERVICE, "GET", f"{_SERVERS}/{job.id}")
        server: dict[str, Any] = response["server"]
        return server


def _with_mark(job: Job) -> dict[str, str]:
    return {**{name: str(value) for name, value in job["metadata"].items()}, MARK: job.mark}


def _fault(server: Mapping[str, Any]) -> str:
    return str((server.get("fault") or {}).get("message") or "Nova reported no reason")


def _disk(entry: Mapping[str, Any]) -> dict[str, Any]:
    """Convert an entry of `block_device_mapping_v2` to Nova's format."""
    names = ("device_name", "device_type", "disk_bus", "boot_index", "volume_size")
    mapping = {name: entry[name] for name in names if name in entry}
    mapping["delete_on_termination"] = entry.get("delete_on_termination", False)
    image = entry.get("image") or entry.get("image_id")
    for source_type, id_ in (
        ("volume", entry.get("volume_id")),
        ("snapshot", entry.get("snapshot_id")),
        ("image", image),
    ):
        if id_:
            return {
                **mapping,
                "source_type": source_type,
                "destination_type": "volume",
                "uuid": id_,
            }
    return {**mapping, "source_type": "blank", "destination_type": "volume"}


class KeyPair(NamedResource):
    """OS::Nova::KeyPair."""

    type = "OS::Nova::KeyPair"
    about = "An SSH key pair."
    properties: Mapping[str, Property] = {
        "name": Property(is_required=True, about="Its name."),
        "public_key": Property(about="The public key; if omitted, a key pair is generated."),
        "save_private_key": Property(
            type=BOOLEAN, default=False, about="Whether a new private key is kept, as an attribute."
        ),
    }
    attributes: Mapping[str, str] = {
        "public_key": "The public key.",
        "private_key": "The private key, if it was kept.",
    }

    async def find_named(self, job: Job, name: str) -> str:
        """Return the name if such a key pair exists, or else an empty string."""
        path = f"/v2.1/os-keypairs/{quote(name, safe='')}"
        try:
            await job.ask(_SERVICE, "GET", path)
        except RefusedError as error:
            if error.status != 404:
                raise
            return ""
        return name

    async def create_named(self, job: Job, name: str) -> str:
        """Create the key pair, and store the private key if `save_private_key` is set."""
        body = {"name": name, **({"public_key": job["public_key"]} if job["public_key"] else {})}
        created = (await job.ask(_SERVICE, "POST", "/v2.1/os-keypairs", {"keypair": body}))[
            "keypair"
        ]
        if job["save_private_key"]:
            await job.note(private_key=created.get("private_key", ""))
        return name

    async def find(self, job: Job) -> str:
        """Search by name. If a crash lost the private key, delete the pair to recreate it."""
        name = await super().find(job)
        is_lost = job["save_private_key"] and "private_key" not in job.memory
        if name and is_lost:
            await delete_if_present(job, _SERVICE, f"/v2.1/os-keypairs/{quote(name, safe='')}")
            return ""
        return name

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return the public key, and the private key if it was saved."""
        response = await job.ask(_SERVICE, "GET", f"/v2.1/os-keypairs/{quote(job.id, safe='')}")
        return {**response["keypair"], "private_key": job.memory.get("private_key", "")}

    async def delete(self, job: Job) -> bool:
        """Delete the key pair."""
        return await delete_if_present(job, _SERVICE, f"/v2.1/os-keypairs/{quote(job.id, safe='')}")


class Flavor(NamedResource):
    """OS::Nova::Flavor, which only administrators may create."""

    type = "OS::Nova::Flavor"
    about = "A flavor. Only administrators may create one."
    unique = ("name", "flavorid")
    properties: Mapping[str, Property] = {
        "name": Property(about="Its name."),
        "ram": Property(type=INTEGER, is_required=True, about="Memory in MiB."),
        "vcpus": Property(type=INTEGER, is_required=True, about="Number of vCPUs."),
        "disk": Property(type=INTEGER, default=0, about="Root disk in GiB."),
        "ephemeral": Property(type=INTEGER, default=0, about="Ephemeral disk in GiB."),
        "swap": Property(type=INTEGER, default=0, about="Swap in MiB."),
        "rxtx_factor": Property(type=NUMBER, default=1.0),
        "is_public": Property(type=BOOLEAN, default=True, about="Whether all projects see it."),
        "flavorid": Property(about="Its id."),
        "extra_specs": Property(type=MAP, default={}, is_updatable=True, about="Its extra specs."),
    }
    attributes: Mapping[str, str] = {
        "extra_specs": "Its extra specs.",
        "is_public": "Whether all projects see it.",
    }

    async def find_named(self, job: Job, name: str) -> str:
        """Return the id of the flavor with a name."""
        listed = await job.ask(_SERVICE, "GET", "/v2.1/flavors?is_public=None")
        return str(next((one["id"] for one in listed["flavors"] if one["name"] == name), ""))

    async def create_named(self, job: Job, name: str) -> str:
        """Create the flavor."""
        body = {one: job[one] for one in ("ram", "vcpus", "disk", "swap", "rxtx_factor")}
        body |= {
            "name": name,
            "id": job["flavorid"] or "auto",
            "OS-FLV-EXT-DATA:ephemeral": job["ephemeral"],
            "os-flavor-access:is_public": job["is_public"],
        }
        created = await job.ask(_SERVICE, "POST", "/v2.1/flavors", {"flavor": body})
        return str(created["flavor"]["id"])

    async def settle(self, job: Job) -> bool:
        """Set the extra specs, and delete those that the template dropped."""
        path = f"{self._path(job)}/os-extra_specs"
        async with managing(job, "extra_specs") as dropped:
            for key in dropped:
                await delete_if_present(job, _SERVICE, f"{path}/{quote(key, safe='')}")
            if job["extra_specs"]:
                await job.ask(_SERVICE, "POST", path, {"extra_specs": job["extra_specs"]})
        return True

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return Nova's view of the flavor."""
        response = (await job.ask(_SERVICE, "GET", self._path(job)))["flavor"]
        is_public = response["os-flavor-access:is_public"]
        return {**response, "extra_specs": job["extra_specs"], "is_public": is_public}

    async def delete(self, job: Job) -> bool:
        """Delete the flavor."""
        return await delete_if_present(job, _SERVICE, self._path(job))

    def _path(self, job: Job) -> str:
        return f"/v2.1/flavors/{quote(job.id, safe='')}"


TYPES: Final = (Server, KeyPair, Flavor)
