"""Servers and what they are made with."""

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
from orchestration.resources.neutron import gone
from orchestration.resources.properties import (
    LIST,
    MAP,
    NUMBER,
    TRUTH,
    WHOLE,
    Property,
)
from orchestration.resources.resource_type import Job, Kind, RefusedError
from orchestration.resources.unmarked import NamedThing

_SERVICE: Final = "compute"
_SERVERS: Final = "/v2.1/servers"

_INTERFACE: Final = Property(
    type=MAP,
    members={
        "network": Property(names="network", about="A network to be in."),
        "uuid": Property(names="network", about="The same."),
        "subnet": Property(names="subnet", about="A subnet of it."),
        "port": Property(names="port", about="A port to have."),
        "fixed_ip": Property(about="The address to have in the network."),
    },
)
_DISK: Final = Property(
    type=MAP,
    members={
        "device_name": Property(),
        "device_type": Property(),
        "disk_bus": Property(),
        "boot_index": Property(type=WHOLE),
        "volume_id": Property(names="volume"),
        "image": Property(names="image"),
        "image_id": Property(names="image"),
        "snapshot_id": Property(names="snapshot"),
        "volume_size": Property(type=WHOLE),
        "delete_on_termination": Property(type=TRUTH),
    },
)


class Server(Kind):
    """OS::Nova::Server."""

    type = "OS::Nova::Server"
    about = "A server."
    follows = ("OS::Neutron::Subnet",)
    survives_failed_creation = True
    properties: Mapping[str, Property] = {
        "name": Property(about="Its name.", is_updatable=True),
        "image": Property(
            names="image", is_updatable=True, about="The image that its disk is made from."
        ),
        "image_update_policy": Property(
            choices=("REBUILD", "REPLACE"),
            is_updatable=True,
            about="Another image rebuilds the root disk (the default), or replaces the server.",
        ),
        "flavor": Property(names="flavor", is_required=True, is_updatable=True, about="Its size."),
        "flavor_update_policy": Property(
            default="RESIZE",
            choices=("RESIZE", "REPLACE"),
            is_updatable=True,
            about="Whether another flavor resizes the server or replaces it.",
        ),
        "key_name": Property(names="key", about="The key pair that may log in."),
        "networks": Property(
            type=LIST, entries=_INTERFACE, is_updatable=True, about="Its interfaces."
        ),
        "security_groups": Property(
            type=LIST, entries=Property(names="security_group"), is_updatable=True
        ),
        "block_device_mapping_v2": Property(type=LIST, entries=_DISK, about="Its disks."),
        "user_data": Property(
            default="", is_updatable=True, about="What the guest runs when it first starts."
        ),
        "user_data_update_policy": Property(
            choices=("REPLACE", "IGNORE"),
            is_updatable=True,
            about="Other user data replaces the server (the default), or leaves it as it is.",
        ),
        "user_data_format": Property(
            default="RAW",
            choices=("RAW", "HEAT_CFNTOOLS", "SOFTWARE_CONFIG"),
            unsupported=("SOFTWARE_CONFIG",),
            about="Guests get the user data as it is written.",
        ),
        "metadata": Property(
            type=MAP, default={}, about="For people and the guest.", is_updatable=True
        ),
        "availability_zone": Property(about="Where it runs."),
        "admin_pass": Property(
            is_immutable=True, about="The password of the guest's administrator."
        ),
        "config_drive": Property(type=TRUTH),
        "scheduler_hints": Property(type=MAP, about="Which host it may have."),
    }
    attributes: Mapping[str, str] = {
        "name": "Its name.",
        "addresses": "Its addresses in each network, with those of its ports.",
        "networks": "Its addresses in each network.",
        "first_address": "Its first address.",
        "accessIPv4": "The address that was given for access.",
        "accessIPv6": "The same for IPv6.",
        "instance_name": "Its name on its host.",
    }

    async def create(self, job: Job) -> str:
        """Ask for the server, with metadata by which it is found again."""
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
        made = await job.ask(_SERVICE, "POST", _SERVERS, {"server": server, **hints})
        return str(made["server"]["id"])

    async def find(self, job: Job) -> str:
        """Look for the metadata."""
        server_id = await find_marked(job, _SERVICE, f"{_SERVERS}/detail", "servers")
        if not server_id:
            await interfaces.delete_own_ports(job)
        return server_id

    async def check_health(self, job: Job) -> None:
        """Fail if the server has status ERROR or is being deleted."""
        server = await self._look(job)
        if server["status"] == "ERROR":
            raise ConflictError(f"Server {job.id} has status ERROR: {_fault(server)}")
        if server["OS-EXT-STS:task_state"] == "deleting":
            raise ConflictError(f"Server {job.id} is being deleted.")

    async def settle(self, job: Job) -> bool:
        """Take the next step of an update; return whether the server is as the template says.

        Raises:
            ConflictError: it never will be; the error says why.
        """
        server = await self._look(job)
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
        """Request an action once. If it is needed again, Nova has undone it."""
        if job.memory.get("requested") == action:
            raise ConflictError(f"The server's {action} failed: {_fault(server)}")
        await job.ask(_SERVICE, "POST", f"{_SERVERS}/{job.id}/action", {action: body})
        await job.note(requested=action)

    def needs_replacement(self, names: Sequence[str], properties: Mapping[str, Any]) -> bool:
        """Return whether the server is replaced, which the update policies decide as well."""
        defaults = {"flavor": "RESIZE", "image": "REBUILD", "user_data": "REPLACE"}
        return super().needs_replacement(names, properties) or any(
            name in names and properties.get(f"{name}_update_policy", default) == "REPLACE"
            for name, default in defaults.items()
        )

    def check_update(
        self, names: Sequence[str], former: Mapping[str, Any], properties: Mapping[str, Any]
    ) -> None:
        """Also refuse to add or remove `image` or `networks` as a whole."""
        super().check_update(names, former, properties)
        for name in ("image", "networks"):
            if name in names and not (former.get(name) and properties.get(name)):
                raise StackValidationFailed(
                    "This property of an existing server can change, but not be added or removed.",
                    name,
                )

    async def update(self, job: Job) -> None:
        """Change name and metadata; `settle` does what takes time."""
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
        """Return what Nova shows, and its addresses in the short forms of templates."""
        server = await self._look(job)
        found = {name: [one["addr"] for one in some] for name, some in server["addresses"].items()}
        every = [address for some in found.values() for address in some]
        return {
            **server,
            "networks": found,
            "first_address": every[0] if every else "",
            "instance_name": server.get("OS-EXT-SRV-ATTR:instance_name") or server["id"],
            "metadata": {k: v for k, v in server["metadata"].items() if k != MARK},
        }

    async def delete(self, job: Job) -> bool:
        """Delete the server, and return whether it is gone."""
        try:
            if (await self._look(job))["OS-EXT-STS:task_state"] != "deleting":
                await job.ask(_SERVICE, "DELETE", f"{_SERVERS}/{job.id}")
        except RefusedError as error:
            if error.status != 404:
                raise
            await interfaces.delete_own_ports(job)
            return True
        return False

    async def _look(self, job: Job) -> dict[str, Any]:
        shown: dict[str, Any] = await job.ask(_SERVICE, "GET", f"{_SERVERS}/{job.id}")
        server: dict[str, Any] = shown["server"]
        return server


def _with_mark(job: Job) -> dict[str, str]:
    return {**{name: str(value) for name, value in job["metadata"].items()}, MARK: job.mark}


def _fault(server: Mapping[str, Any]) -> str:
    return str((server.get("fault") or {}).get("message") or "Nova does not say why")


def _disk(told: Mapping[str, Any]) -> dict[str, Any]:
    """Return a disk as Nova takes it."""
    names = ("device_name", "device_type", "disk_bus", "boot_index", "volume_size")
    found = {name: told[name] for name in names if name in told}
    found["delete_on_termination"] = told.get("delete_on_termination", False)
    image = told.get("image") or told.get("image_id")
    for kind, id_ in (
        ("volume", told.get("volume_id")),
        ("snapshot", told.get("snapshot_id")),
        ("image", image),
    ):
        if id_:
            return {**found, "source_type": kind, "destination_type": "volume", "uuid": id_}
    return {**found, "source_type": "blank", "destination_type": "volume"}


class KeyPair(NamedThing):
    """OS::Nova::KeyPair."""

    type = "OS::Nova::KeyPair"
    about = "A key pair that may log in to servers."
    properties: Mapping[str, Property] = {
        "name": Property(is_required=True, about="Its name."),
        "public_key": Property(about="The public key; without it, a pair is made."),
        "save_private_key": Property(
            type=TRUTH, default=False, about="Whether a new private key is kept, as an attribute."
        ),
    }
    attributes: Mapping[str, str] = {
        "public_key": "The public key.",
        "private_key": "The private key, if it was kept.",
    }

    async def look(self, job: Job, name: str) -> str:
        """Return the name, if a key pair has it."""
        path = f"/v2.1/os-keypairs/{quote(name, safe='')}"
        try:
            await job.ask(_SERVICE, "GET", path)
        except RefusedError as error:
            if error.status != 404:
                raise
            return ""
        return name

    async def make(self, job: Job, name: str) -> str:
        """Make the pair, and keep the private key if that is wanted."""
        asked = {"name": name, **({"public_key": job["public_key"]} if job["public_key"] else {})}
        made = (await job.ask(_SERVICE, "POST", "/v2.1/os-keypairs", {"keypair": asked}))["keypair"]
        if job["save_private_key"]:
            await job.note(private_key=made.get("private_key", ""))
        return name

    async def find(self, job: Job) -> str:
        """Look for the name. A pair whose private key was lost with an answer is made anew."""
        found = await super().find(job)
        is_lost = job["save_private_key"] and "private_key" not in job.memory
        if found and is_lost:
            await gone(job, _SERVICE, f"/v2.1/os-keypairs/{quote(found, safe='')}")
            return ""
        return found

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return both keys."""
        shown = await job.ask(_SERVICE, "GET", f"/v2.1/os-keypairs/{quote(job.id, safe='')}")
        return {**shown["keypair"], "private_key": job.memory.get("private_key", "")}

    async def delete(self, job: Job) -> bool:
        """Delete the pair."""
        return await gone(job, _SERVICE, f"/v2.1/os-keypairs/{quote(job.id, safe='')}")


class Flavor(NamedThing):
    """OS::Nova::Flavor, which only administrators may make."""

    type = "OS::Nova::Flavor"
    about = "A size of servers. Only administrators may make one."
    unique = ("name", "flavorid")
    properties: Mapping[str, Property] = {
        "name": Property(about="Its name."),
        "ram": Property(type=WHOLE, is_required=True, about="Memory in MiB."),
        "vcpus": Property(type=WHOLE, is_required=True, about="Processors."),
        "disk": Property(type=WHOLE, default=0, about="Disk in GiB."),
        "ephemeral": Property(type=WHOLE, default=0, about="A second disk in GiB."),
        "swap": Property(type=WHOLE, default=0, about="Swap in MiB."),
        "rxtx_factor": Property(type=NUMBER, default=1.0),
        "is_public": Property(type=TRUTH, default=True, about="Whether all projects see it."),
        "flavorid": Property(about="Its id."),
        "extra_specs": Property(type=MAP, default={}, is_updatable=True, about="Further facts."),
    }
    attributes: Mapping[str, str] = {
        "extra_specs": "Further facts.",
        "is_public": "Whether all projects see it.",
    }

    async def look(self, job: Job, name: str) -> str:
        """Return the id of the flavor with a name."""
        listed = await job.ask(_SERVICE, "GET", "/v2.1/flavors?is_public=None")
        return str(next((one["id"] for one in listed["flavors"] if one["name"] == name), ""))

    async def make(self, job: Job, name: str) -> str:
        """Make the flavor."""
        asked = {one: job[one] for one in ("ram", "vcpus", "disk", "swap", "rxtx_factor")}
        asked |= {
            "name": name,
            "id": job["flavorid"] or "auto",
            "OS-FLV-EXT-DATA:ephemeral": job["ephemeral"],
            "os-flavor-access:is_public": job["is_public"],
        }
        made = await job.ask(_SERVICE, "POST", "/v2.1/flavors", {"flavor": asked})
        return str(made["flavor"]["id"])

    async def settle(self, job: Job) -> bool:
        """Set the extra specs, and delete those that the template dropped."""
        path = f"{self._path(job)}/os-extra_specs"
        async with managing(job, "extra_specs") as dropped:
            for key in dropped:
                await gone(job, _SERVICE, f"{path}/{quote(key, safe='')}")
            if job["extra_specs"]:
                await job.ask(_SERVICE, "POST", path, {"extra_specs": job["extra_specs"]})
        return True

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return what Nova shows."""
        shown = (await job.ask(_SERVICE, "GET", self._path(job)))["flavor"]
        is_public = shown["os-flavor-access:is_public"]
        return {**shown, "extra_specs": job["extra_specs"], "is_public": is_public}

    async def delete(self, job: Job) -> bool:
        """Delete the flavor."""
        return await gone(job, _SERVICE, self._path(job))

    def _path(self, job: Job) -> str:
        return f"/v2.1/flavors/{quote(job.id, safe='')}"


KINDS: Final = (Server, KeyPair, Flavor)
