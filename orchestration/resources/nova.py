"""Nova's resource types other than the server: key pairs, flavors, groups and floating IPs."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Any, Final
from urllib.parse import quote

from atoll.failures import ConflictError
from orchestration.errors import StackValidationFailed
from orchestration.resources.interfaces import interfaces_of
from orchestration.resources.managed import managing
from orchestration.resources.neutron import NET, NeutronType
from orchestration.resources.properties import BOOLEAN, INTEGER, LIST, MAP, NUMBER, Property
from orchestration.resources.resource_type import Job, ResourceType
from orchestration.resources.rest import (
    Api,
    Field,
    Links,
    RestType,
    delete_if_present,
    unless_missing,
)
from orchestration.resources.routers import FLOATING_IP
from orchestration.resources.server import microversion
from orchestration.resources.unmarked import NamedResource

_SERVICE: Final = "compute"


class KeyPair(NamedResource):
    """OS::Nova::KeyPair."""

    type = "OS::Nova::KeyPair"
    about = "An SSH key pair."
    properties: Mapping[str, Property] = {
        "name": Property(is_required=True, about="Its name."),
        "public_key": Property(about="The public key; if omitted, a key pair is generated."),
        "type": Property(choices=("ssh", "x509"), about="By default ssh."),
        "user": Property(names="user", about="Its owner. Only administrators may set it."),
        "save_private_key": Property(
            type=BOOLEAN, default=False, about="Whether a new private key is kept, as an attribute."
        ),
    }
    attributes: Mapping[str, str] = {
        "public_key": "The public key.",
        "private_key": "The private key, if it was kept.",
    }

    def has_data(self, properties: Mapping[str, Any]) -> bool:
        """Return whether the key is generated."""
        return not properties.get("public_key")

    async def find_named(self, job: Job, name: str) -> str:
        """Return the name if such a key pair exists, or else an empty string."""
        return name if await unless_missing(self._send(job, "GET", name)) else ""

    async def create_named(self, job: Job, name: str) -> str:
        """Create the key pair, and store the private key if `save_private_key` is set."""
        optional = {"public_key": job["public_key"], "type": job["type"], "user_id": job["user"]}
        body = {"keypair": {"name": name, **{k: v for k, v in optional.items() if v}}}
        response = await job.ask(_SERVICE, "POST", "/v2.1/os-keypairs", body, microversion(10))
        created = response["keypair"]
        if job["save_private_key"]:
            await job.note(private_key=created.get("private_key", ""))
        return name

    async def find(self, job: Job) -> str:
        """Search by name. If a crash lost the private key, delete the pair to recreate it."""
        name = await super().find(job)
        is_lost = job["save_private_key"] and "private_key" not in job.memory
        if name and is_lost:
            await unless_missing(self._send(job, "DELETE", name))
            return ""
        return name

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return the public key, and the private key if it was saved."""
        response = await self._send(job, "GET", job.id)
        return {**response["keypair"], "private_key": job.memory.get("private_key", "")}

    async def delete(self, job: Job) -> bool:
        """Delete the key pair."""
        await self._send(job, "DELETE", job.id)
        return True

    async def _send(self, job: Job, method: str, name: str) -> Any:
        owner = f"?user_id={job['user']}" if job["user"] else ""
        path = f"/v2.1/os-keypairs/{quote(name, safe='')}{owner}"
        return await job.ask(_SERVICE, method, path, None, microversion(10))


async def _send_access(action: str, job: Job, project_id: str) -> None:
    path = f"/v2.1/flavors/{quote(job.id, safe='')}/action"
    await job.ask(_SERVICE, "POST", path, {action: {"tenant": project_id}})


async def _projects_with_access(job: Job) -> list[Any]:
    path = f"/v2.1/flavors/{quote(job.id, safe='')}/os-flavor-access"
    return [one["tenant_id"] for one in (await job.ask(_SERVICE, "GET", path))["flavor_access"]]


_ACCESS: Final = Links(
    add=partial(_send_access, "addTenantAccess"),
    remove=partial(_send_access, "removeTenantAccess"),
    current=_projects_with_access,
)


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
        "tenants": Property(
            type=LIST,
            entries=Property(names="project"),
            is_updatable=True,
            about="The projects that may use it, if it is not public.",
        ),
        "flavorid": Property(about="Its id."),
        "extra_specs": Property(type=MAP, default={}, is_updatable=True, about="Its extra specs."),
    }
    attributes: Mapping[str, str] = {
        "extra_specs": "Its extra specs.",
        "is_public": "Whether all projects see it.",
    }

    def validate(self, properties: Mapping[str, Any]) -> None:
        """Check that only a private flavor lists projects."""
        if properties.get("tenants") and properties["is_public"] is True:
            raise StackValidationFailed("This requires is_public: false.", "tenants")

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
        """Reconcile the extra specs and the projects that may use the flavor."""
        path = f"{self._path(job)}/os-extra_specs"
        async with managing(job, "extra_specs") as dropped:
            for key in dropped:
                await delete_if_present(job, _SERVICE, f"{path}/{quote(key, safe='')}")
            if job["extra_specs"]:
                await job.ask(_SERVICE, "POST", path, {"extra_specs": job["extra_specs"]})
        if not job["is_public"]:
            await _ACCESS.reconcile(job, "tenants")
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


class _ServerGroup(RestType):
    def validate(self, properties: Mapping[str, Any]) -> None:
        """Check that the group has exactly one policy."""
        if isinstance(properties["policies"], list) and len(properties["policies"]) != 1:
            raise StackValidationFailed("A server group has exactly one policy.", "policies")

    async def fields(self, job: Job, values: Mapping[str, Any]) -> dict[str, Any]:
        """Return the request fields, with the one policy."""
        return {**await super().fields(job, values), "policy": job["policies"][0]}


SERVER_GROUP: Final = _ServerGroup(
    type="OS::Nova::ServerGroup",
    about="Keeps servers on one host, or apart. They name it in `scheduler_hints: {group: …}`.",
    api=Api(
        service=_SERVICE,
        path="/v2.1/os-server-groups",
        member="server_group",
        members="server_groups",
        headers=microversion(64),
        filters=False,
    ),
    identity=("name",),
    properties={
        "name": Property(about="Its name."),
        "policies": Field(
            type=LIST,
            default=["anti-affinity"],
            is_sent=False,
            entries=Property(
                choices=("anti-affinity", "affinity", "soft-anti-affinity", "soft-affinity")
            ),
        ),
        "rules": Property(type=MAP, members={"max_server_per_host": Property(type=INTEGER)}),
    },
)


class _FloatingIp(NeutronType):
    async def fields(self, job: Job, values: Mapping[str, Any]) -> dict[str, Any]:
        """Return the request fields; the default pool is the default external network."""
        fields = await super().fields(job, values)
        if not job["pool"]:
            networks = await NET.api.search(job, {"router:external": "true"})
            if not networks:
                raise ConflictError("There is no external network to take an address from.")
            default = max(networks, key=lambda network: bool(network.get("is_default")))
            fields["floating_network_id"] = default["id"]
        return fields

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return the address and its pool."""
        address = await super().show(job)
        network = await NET.api.send(job, "GET", address["floating_network_id"])
        return {**address, "ip": address["floating_ip_address"], "pool": network["name"]}


NOVA_FLOATING_IP: Final = _FloatingIp(
    type="OS::Nova::FloatingIP",
    about="A floating IP. Prefer OS::Neutron::FloatingIP.",
    api=FLOATING_IP.api,
    is_named=False,
    follows=FLOATING_IP.follows,
    properties={
        "pool": Field(key="floating_network_id", names="network", about="The external network.")
    },
    attributes={"ip": "The address.", "pool": "The name of its external network."},
)


class FloatingIpAssociation(ResourceType):
    """OS::Nova::FloatingIPAssociation."""

    type = "OS::Nova::FloatingIPAssociation"
    about = "Associates a floating IP with the first interface of a server."
    follows = FLOATING_IP.follows
    replaces_first = True
    properties: Mapping[str, Property] = {
        "floating_ip": Property(is_required=True, about="Id of the floating IP."),
        "server_id": Property(names="server", is_required=True, is_updatable=True),
    }

    async def create(self, job: Job) -> str:
        """Associate the floating IP."""
        await self.update(job)
        return str(job["floating_ip"])

    async def update(self, job: Job) -> None:
        """Associate the floating IP with the server that the properties now name."""
        attached = await interfaces_of(job, job["server_id"])
        if not attached:
            raise ConflictError(f"Server {job['server_id']} has no interface.")
        fields = {"port_id": attached[0]["port_id"]}
        await job.note(**fields)
        await FLOATING_IP.api.send(job, "PUT", job["floating_ip"], fields)

    async def check_health(self, job: Job) -> None:
        """Fail if the floating IP no longer leads to the server."""
        if not await self._is_associated(job):
            raise ConflictError(f"Floating IP {job.id} is no longer associated with the server.")

    async def delete(self, job: Job) -> bool:
        """Disassociate the address, unless somebody has associated it with another port."""
        if await self._is_associated(job):
            await FLOATING_IP.api.send(job, "PUT", job.id, {"port_id": None})
        return True

    async def _is_associated(self, job: Job) -> bool:
        address = await FLOATING_IP.api.send(job, "GET", job.id)
        return bool(address["port_id"] == job.memory.get("port_id"))


TYPES: Final = (KeyPair, Flavor, SERVER_GROUP, NOVA_FLOATING_IP, FloatingIpAssociation)
