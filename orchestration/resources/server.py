"""The resource type OS::Nova::Server."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Mapping, Sequence
from typing import Any, Final

from atoll.failures import ConflictError
from orchestration.errors import StackValidationFailed, at
from orchestration.resources import consoles, interfaces, server_disks, user_data
from orchestration.resources.marks import MARK, find_marked
from orchestration.resources.properties import BOOLEAN, LIST, MAP, Property
from orchestration.resources.resource_type import Job, RefusedError, ResourceType
from orchestration.resources.software_configs import config_text
from orchestration.template.values import as_text, conceal

_SERVICE: Final = "compute"
_SERVERS: Final = "/v2.1/servers"
_FIELDS: Final = {
    "image": "imageRef",
    "key_name": "key_name",
    "availability_zone": "availability_zone",
    "admin_pass": "adminPass",
    "config_drive": "config_drive",
    "diskConfig": "OS-DCF:diskConfig",
    "block_device_mapping": "block_device_mapping",
}
"""Property → request field, for the properties that Nova takes as they are."""


class Server(ResourceType):
    """OS::Nova::Server."""

    type = "OS::Nova::Server"
    about = "A server."
    follows = ("OS::Neutron::Subnet",)
    survives_failed_creation = True
    can_snapshot = True
    is_restartable = True
    properties: Mapping[str, Property] = {
        "name": Property(about="Its name.", is_updatable=True),
        "image": Property(names="image", is_updatable=True, about="The image to boot from."),
        "image_update_policy": Property(
            choices=("REBUILD", "REBUILD_PRESERVE_EPHEMERAL", "REPLACE"),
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
            type=LIST, entries=interfaces.ENTRY, is_updatable=True, about="Its interfaces."
        ),
        "security_groups": Property(
            type=LIST, entries=Property(names="security_group"), is_updatable=True
        ),
        "block_device_mapping_v2": Property(
            type=LIST, entries=server_disks.DISK, about="Its disks."
        ),
        "block_device_mapping": Property(
            type=LIST, entries=server_disks.OLD_DISK, about="Its volumes, in Nova's older format."
        ),
        "diskConfig": Property(choices=("AUTO", "MANUAL")),
        "user_data": Property(
            default="", is_updatable=True, about="User data, or the id of a software config."
        ),
        "user_data_update_policy": Property(
            choices=("REPLACE", "REBUILD", "IGNORE"),
            is_updatable=True,
            about="Other user data replaces the server (the default), rebuilds it, or is ignored.",
        ),
        "user_data_format": Property(
            default="RAW",
            choices=("RAW", "HEAT_CFNTOOLS", "SOFTWARE_CONFIG"),
            about="SOFTWARE_CONFIG adds a part that makes the guest poll for deployments.",
        ),
        "software_config_transport": Property(
            choices=("POLL_SERVER_CFN", "POLL_SERVER_HEAT", "POLL_TEMP_URL"),
            is_updatable=True,
            about="With each of them, the guest polls a signed URL.",
        ),
        "admin_user": Property(about="The name of the user that cloud-init creates."),
        "personality": Property(type=MAP, about="Files for the guest: path → content."),
        "tags": Property(type=LIST, entries=Property(), is_updatable=True, about="Its tags."),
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
        "addresses": "By network name and id: its addresses, each with its `port`.",
        "networks": "By network name and id: its IP addresses.",
        "tags": "Its tags.",
        "os_collect_config": "The configuration of its agent, with SOFTWARE_CONFIG.",
        "console_urls": "The URLs `novnc` and `serial`, for outputs; new each time they are shown.",
        "first_address": "Its first address.",
        "accessIPv4": "Its IPv4 access address.",
        "accessIPv6": "Its IPv6 access address.",
        "instance_name": "Its name on its host.",
    }

    def validate(self, properties: Mapping[str, Any]) -> None:
        """Check that the server has something to boot from, and its disks and interfaces."""
        sources = ("image", "block_device_mapping", "block_device_mapping_v2")
        if not any(properties.get(name) for name in sources):
            raise StackValidationFailed("A server needs an image or a block device mapping.")
        with at("block_device_mapping_v2"):
            server_disks.validate(properties.get("block_device_mapping_v2"))
        with at("networks"):
            interfaces.validate(properties.get("networks"), properties.get("security_groups"))

    async def create(self, job: Job) -> str:
        """Create the server, with the unique `job.mark` in its metadata."""
        server = {field: job[name] for name, field in _FIELDS.items() if job[name] is not None}
        server |= {
            "name": job["name"] or job.full_name,
            "flavorRef": job["flavor"],
            "metadata": _with_mark(job),
        }
        if content := await _user_data(job):
            server["user_data"] = content
        if job["personality"]:
            files = job["personality"].items()
            server["personality"] = [{"path": k, "contents": _base64(as_text(v))} for k, v in files]
        if job["security_groups"]:
            server["security_groups"] = [{"name": one} for one in job["security_groups"]]
        if disks := job["block_device_mapping_v2"]:
            server["block_device_mapping_v2"] = [server_disks.mapping(one) for one in disks]
        if job["networks"]:
            await interfaces.take_over(job)
            server["networks"] = await interfaces.requested_interfaces(job)
        version = _version_for(server)
        if version >= _NETWORKS_REQUIRED:
            server.setdefault("networks", "auto")
        hints = {"os:scheduler_hints": job["scheduler_hints"]} if job["scheduler_hints"] else {}
        body = {"server": server, **hints}
        created = await job.ask(_SERVICE, "POST", _SERVERS, body, microversion(version))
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
        names = self.changes(job.former, job.properties)
        if not job.former:
            await interfaces.check_subnets(job)
        elif not await self._reconcile(job, server, names):
            return False
        if "networks" in names:
            await interfaces.bind_floating_ips(job)
        if "tags" in names:
            path = f"{_SERVERS}/{job.id}/tags"
            await job.ask(_SERVICE, "PUT", path, {"tags": job["tags"] or []}, microversion(26))
        return True

    async def _reconcile(self, job: Job, server: Mapping[str, Any], names: Sequence[str]) -> bool:
        """Take the next step of an update; return whether none was left."""
        if "flavor" in names and not await self._resize(job, server):
            return False
        if "networks" in names and not await interfaces.reconcile_interfaces(job):
            return False
        if "security_groups" in names or ("networks" in names and job["security_groups"]):
            await interfaces.apply_security_groups(job)
        image_id = (server["image"] or {}).get("id")
        has_new_data = "user_data" in names and job["user_data_update_policy"] == "REBUILD"
        if has_new_data and job.memory.get("requested") != "rebuild":
            await self._rebuild(job, server, user_data=await _user_data(job) or None)
        elif "image" in names and image_id != job["image"]:
            await self._rebuild(job, server)
        else:
            return True
        return False

    async def _rebuild(self, job: Job, server: Mapping[str, Any], **fields: Any) -> None:
        fields["imageRef"] = job["image"]
        if job["admin_pass"]:
            fields["adminPass"] = job["admin_pass"]
        if job["image_update_policy"] == "REBUILD_PRESERVE_EPHEMERAL":
            fields["preserve_ephemeral"] = True
        await self._request(job, server, "rebuild", fields, 57 if "user_data" in fields else 1)

    async def _resize(self, job: Job, server: Mapping[str, Any]) -> bool:
        """Take the next step towards the template's flavor; return whether the server has it."""
        if server["status"] == "VERIFY_RESIZE":
            await job.ask(_SERVICE, "POST", f"{_SERVERS}/{job.id}/action", {"confirmResize": None})
        elif server["flavor"]["id"] != job["flavor"]:
            await self._request(job, server, "resize", {"flavorRef": job["flavor"]})
        else:
            return True
        return False

    async def _request(
        self, job: Job, server: Mapping[str, Any], action: str, body: Any, version: int = 1
    ) -> None:
        """Request a server action once. If it is still needed afterwards, it has failed."""
        if job.memory.get("requested") == action:
            raise ConflictError(f"The server's {action} failed: {_fault(server)}")
        await job.ask(
            _SERVICE, "POST", f"{_SERVERS}/{job.id}/action", {action: body}, microversion(version)
        )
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
        """Reject changes of immutable properties, and a rebuild without an image."""
        super().check_update(names, former, properties)
        if "image" in names and not (former.get("image") and properties.get("image")):
            raise StackValidationFailed(
                "This property of an existing server can change, but not be added or removed.",
                "image",
            )
        is_rebuilt = "user_data" in names and properties.get("user_data_update_policy") == "REBUILD"
        if is_rebuilt and not properties.get("image"):
            raise StackValidationFailed(
                "Only a server with an image can be rebuilt.", "user_data_update_policy"
            )

    async def update(self, job: Job) -> None:
        """Update the name and metadata; `settle` resizes, rebuilds and changes interfaces."""
        path, names = f"{_SERVERS}/{job.id}", self.changes(job.former, job.properties)
        await job.note(requested="")
        if "networks" in names:
            await interfaces.start_update(job)
        if "name" in names:
            name = job["name"] or job.full_name
            await job.ask(_SERVICE, "PUT", path, {"server": {"name": name}})
        if "metadata" in names:
            await job.ask(_SERVICE, "PUT", f"{path}/metadata", {"metadata": _with_mark(job)})

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return Nova's view of the server, plus Heat's attributes for its addresses."""
        server = await self._get(job)
        addresses = await interfaces.with_ports(job, server["addresses"])
        networks = {name: [one["addr"] for one in some] for name, some in addresses.items()}
        every = [address for some in networks.values() for address in some]
        # The URL needs no token, and leads to the values of hidden parameters.
        agent = user_data.agent_config(conceal(_poll_url(job))) if _polls(job) else {}
        return {
            **server,
            "addresses": addresses,
            "networks": networks,
            "console_urls": consoles.placeholders(job.id),
            "first_address": every[0] if every else "",
            "instance_name": server.get("OS-EXT-SRV-ATTR:instance_name") or server["id"],
            "metadata": {k: v for k, v in server["metadata"].items() if k != MARK},
            "os_collect_config": agent,
        }

    async def reinstate(self, job: Job) -> bool:
        """Take back the ports and floating IPs that the server's replacement took over."""
        if not job["networks"]:
            return True
        await interfaces.take_over(job)
        if not await interfaces.reconcile_interfaces(job):
            return False
        if job["security_groups"]:
            await interfaces.apply_security_groups(job)
        await interfaces.bind_floating_ips(job)
        return True

    async def suspend(self, job: Job) -> bool:
        """Suspend the server. One that is not running stays as it is."""
        return await self._leave(job, "ACTIVE", "suspend")

    async def resume(self, job: Job) -> bool:
        """Resume the server if it is suspended."""
        return await self._leave(job, "SUSPENDED", "resume")

    async def _leave(self, job: Job, status: str, action: str) -> bool:
        """Request an action while the server has a status; return True once it has another."""
        server = await self._get(job)
        if server["OS-EXT-STS:task_state"]:
            return False
        try:
            await self.check_health(job)
            if server["status"] == status:
                await self._request(job, server, action, None)
                return False
        except ConflictError:
            await job.note(requested="")  # so that the user can try again
            raise
        await job.note(requested="")
        return True

    async def snapshot(self, job: Job, name: str) -> Mapping[str, Any] | None:
        """Create an image of the server."""
        return await server_disks.snapshot(job, await self._get(job), name)

    async def delete_snapshot(self, job: Job, name: str) -> bool:
        """Delete the image."""
        return await server_disks.delete_snapshot(job, name)

    def restore(self, properties: Mapping[str, Any], data: Mapping[str, Any]) -> Mapping[str, Any]:
        """Boot from the image. That of a volume-backed server also describes its volumes."""
        if not data:
            return properties
        replaced = () if properties.get("image") else server_disks.PROPERTIES
        return {k: v for k, v in properties.items() if k not in replaced} | dict(data)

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
        response: dict[str, Any] = await job.ask(
            _SERVICE, "GET", f"{_SERVERS}/{job.id}", None, microversion(26)
        )
        server: dict[str, Any] = response["server"]
        return server


def _with_mark(job: Job) -> dict[str, str]:
    return {
        **{name: job.for_guests(as_text(value)) for name, value in job["metadata"].items()},
        MARK: job.mark,
    }


def _fault(server: Mapping[str, Any]) -> str:
    return str((server.get("fault") or {}).get("message") or "Nova reported no reason")


def microversion(minor: int) -> dict[str, str]:
    """Return the headers that select one of Nova's microversions."""
    return {"openstack-api-version": f"compute 2.{minor}"}


_NETWORKS_REQUIRED: Final = 37


def _version_for(server: Mapping[str, Any]) -> int:
    """Return the oldest microversion that accepts a request; newer ones refuse `personality`."""
    networks = server.get("networks", ())
    if any("volume_type" in disk for disk in server.get("block_device_mapping_v2", ())):
        return 67
    if isinstance(networks, str):
        return _NETWORKS_REQUIRED
    return 42 if any("tag" in network for network in networks) else 1


def _polls(job: Job) -> bool:
    return bool(job["user_data_format"] == "SOFTWARE_CONFIG")


def _poll_url(job: Job) -> str:
    return f"{job.for_guests(job.signal_url())}/metadata"


async def _user_data(job: Job) -> str:
    """Return the user data in base64."""
    text, url = await config_text(job, job["user_data"]), _poll_url(job) if _polls(job) else ""
    return _base64(
        await job.compute(user_data.combined, job.for_guests(text), url, job["admin_user"] or "")
    )


def _base64(text: str) -> str:
    return b64encode(text.encode()).decode()


TYPES: Final = (Server,)
