"""Neutron's resource types: networks, subnets, ports, routers, floating IPs and security groups."""

from __future__ import annotations

from collections.abc import Mapping
from ipaddress import ip_network
from typing import Any, Final

from orchestration.resources.managed import managing
from orchestration.resources.marks import find_tagged
from orchestration.resources.properties import BOOLEAN, INTEGER, LIST, MAP, Properties, Property
from orchestration.resources.resource_type import Job, RefusedError, ResourceType
from orchestration.resources.unmarked import Unmarked

_SERVICE: Final = "network"
_NAME: Final = Property(about="Its name; by default a generated, unique one.", is_updatable=True)
_ABOUT: Final = Property(about="Its description.", is_updatable=True)
_UP: Final = Property(
    type=BOOLEAN, default=True, about="Its administrative state.", is_updatable=True
)
_MORE: Final = Property(
    type=MAP, default={}, about="Extra fields for the request to Neutron.", is_updatable=True
)
_NETWORK: Final = Property(names="network", about="The network that it is in.")
_SHARED: Final = ("name", "status", "tenant_id", "project_id", "created_at", "updated_at", "tags")


def _attributes(*more: str) -> dict[str, str]:
    return {name: f"Its {name.replace('_', ' ')}." for name in (*_SHARED, *more)}


class NeutronResource(ResourceType):
    """Base class of the types that map to one collection of Neutron's API.

    Attributes:
        member: the JSON key of one resource, such as "port".
        members: the JSON key of the collection, such as "ports".
        renamed: property → request field, where the names differ.
        has_name: whether the resource has a `name` field.
    """

    member: str = ""
    members: str = ""
    renamed: Mapping[str, str] = {}
    has_name: bool = True

    def body(self, job: Job, names: Mapping[str, Any]) -> dict[str, Any]:
        """Convert properties into the fields of a request."""
        fields = {self.renamed.get(name, name): value for name, value in names.items()}
        more: dict[str, Any] = fields.pop("value_specs", {})
        return fields | more

    def path(self, job: Job) -> str:
        """Return the resource's URL path."""
        return f"{self._list}/{job.id}"

    @property
    def _list(self) -> str:
        return f"/v2.0/{self.members.replace('_', '-')}"

    async def create(self, job: Job) -> str:
        """Create the resource, tagged with the unique `job.mark`."""
        fields = self.body(job, job.properties)
        if self.has_name:
            fields.setdefault("name", job.full_name)
        fields["tags"] = [*fields.get("tags", ()), job.mark]
        created = await job.ask(_SERVICE, "POST", self._list, {self.member: fields})
        return str(created[self.member]["id"])

    async def find(self, job: Job) -> str:
        """Search for a resource that is tagged with the unique `job.mark`."""
        specs = job["value_specs"] or {}  # administrators can name another project there
        project_id = specs.get("project_id") or specs.get("tenant_id") or job.project_id
        return await find_tagged(job, self.members, project_id)

    async def update(self, job: Job) -> None:
        """Send the changed properties."""
        names = self.changes(job.former, job.properties)
        changed = {name: job.properties.get(name) for name in names if name != "tags"}
        if "name" in changed and changed["name"] is None:
            changed["name"] = job.full_name
        if fields := self.body(job, changed):
            await job.ask(_SERVICE, "PUT", self.path(job), {self.member: fields})
        if "tags" in names:
            tags = [*(job["tags"] or ()), job.mark]
            await job.ask(_SERVICE, "PUT", f"{self.path(job)}/tags", {"tags": tags})

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return Neutron's view of the resource, without the internal `job.mark`."""
        resource: dict[str, Any] = (await job.ask(_SERVICE, "GET", self.path(job)))[self.member]
        return {**resource, "tags": [one for one in resource.get("tags", ()) if one != job.mark]}

    async def delete(self, job: Job) -> bool:
        """Delete the resource."""
        return await delete_if_present(job, _SERVICE, self.path(job))


async def delete_if_present(
    job: Job, service: str, path: str, body: object = None, method: str = "DELETE"
) -> bool:
    """Send a request that deletes something, ignoring a 404; always return True."""
    try:
        await job.ask(service, method, path, body)
    except RefusedError as error:
        if error.status != 404:
            raise
    return True


class Net(NeutronResource):
    """OS::Neutron::Net."""

    type = "OS::Neutron::Net"
    about = "A network."
    member, members = "network", "networks"
    properties: Mapping[str, Property] = {
        "name": _NAME,
        "admin_state_up": _UP,
        "shared": Property(
            type=BOOLEAN, default=False, about="Whether all projects can use it.", is_updatable=True
        ),
        "port_security_enabled": Property(
            type=BOOLEAN, about="The default port security of its ports.", is_updatable=True
        ),
        "tags": Property(type=LIST, default=[], is_updatable=True),
        "value_specs": _MORE,
    }
    attributes = _attributes("admin_state_up", "subnets", "mtu", "shared", "port_security_enabled")


_POOL: Final = Property(
    type=MAP, members={"start": Property(is_required=True), "end": Property(is_required=True)}
)
_ROUTE: Final = Property(
    type=MAP,
    members={"destination": Property(is_required=True), "nexthop": Property(is_required=True)},
)


class Subnet(NeutronResource):
    """OS::Neutron::Subnet."""

    type = "OS::Neutron::Subnet"
    about = "A subnet of a network."
    member, members = "subnet", "subnets"
    renamed: Mapping[str, str] = {"network": "network_id", "subnetpool": "subnetpool_id"}
    aliases: Mapping[str, str] = {"network_id": "network"}
    properties: Mapping[str, Property] = {
        "network": _NETWORK,
        "network_id": _NETWORK,
        "name": _NAME,
        "cidr": Property(about="The CIDR, such as 10.0.0.0/24."),
        "ip_version": Property(type=INTEGER, default=4, choices=(4, 6)),
        "gateway_ip": Property(about="The gateway's address.", is_updatable=True),
        "enable_dhcp": Property(type=BOOLEAN, default=True, is_updatable=True),
        "allocation_pools": Property(type=LIST, entries=_POOL, is_updatable=True),
        "dns_nameservers": Property(type=LIST, default=[], is_updatable=True),
        "host_routes": Property(type=LIST, entries=_ROUTE, is_updatable=True),
        "subnetpool": Property(about="The subnet pool to allocate the CIDR from."),
        "prefixlen": Property(
            type=INTEGER, about="The prefix length to allocate from the subnet pool."
        ),
        "tags": Property(type=LIST, default=[], is_updatable=True),
        "value_specs": _MORE,
    }
    attributes = _attributes(
        "allocation_pools",
        "cidr",
        "dns_nameservers",
        "enable_dhcp",
        "gateway_ip",
        "host_routes",
        "ip_version",
        "network_id",
    )


_FIXED_IP: Final = Property(
    type=MAP,
    members={
        "subnet": Property(names="subnet"),
        "subnet_id": Property(names="subnet"),
        "ip_address": Property(about="The address."),
    },
)
_PAIR: Final = Property(
    type=MAP,
    members={"ip_address": Property(is_required=True), "mac_address": Property()},
)


def _fixed_ips(entries: Any) -> list[dict[str, Any]]:
    """Convert the property `fixed_ips` to Neutron's format."""
    fixed_ips = []
    for item in entries or ():
        entry = {
            "subnet_id": item.get("subnet") or item.get("subnet_id"),
            "ip_address": item.get("ip_address"),
        }
        fixed_ips.append({name: value for name, value in entry.items() if value})
    return fixed_ips


class Port(NeutronResource):
    """OS::Neutron::Port."""

    type = "OS::Neutron::Port"
    about = "A port in a network."
    member, members = "port", "ports"
    follows = ("OS::Neutron::Subnet",)
    renamed: Mapping[str, str] = {"network": "network_id"}
    aliases: Mapping[str, str] = {"network_id": "network"}
    properties: Mapping[str, Property] = {
        "network": _NETWORK,
        "network_id": _NETWORK,
        "name": _NAME,
        "admin_state_up": _UP,
        "fixed_ips": Property(type=LIST, entries=_FIXED_IP, is_updatable=True),
        "security_groups": Property(
            type=LIST, entries=Property(names="security_group"), is_updatable=True
        ),
        "allowed_address_pairs": Property(type=LIST, entries=_PAIR, is_updatable=True),
        "port_security_enabled": Property(type=BOOLEAN, is_updatable=True),
        "mac_address": Property(is_updatable=True),
        "tags": Property(type=LIST, default=[], is_updatable=True),
        "value_specs": _MORE,
    }
    attributes = _attributes(
        "admin_state_up",
        "allowed_address_pairs",
        "device_id",
        "device_owner",
        "fixed_ips",
        "mac_address",
        "network_id",
        "port_security_enabled",
        "security_groups",
    )

    def body(self, job: Job, names: Mapping[str, Any]) -> dict[str, Any]:
        """Convert properties into request fields, including `fixed_ips`."""
        fields = super().body(job, names)
        if "fixed_ips" in fields:
            fields["fixed_ips"] = _fixed_ips(fields["fixed_ips"])
        return fields


_GATEWAY: Final = Property(
    type=MAP,
    is_updatable=True,
    members={
        "network": Property(names="network", is_required=True),
        "enable_snat": Property(type=BOOLEAN),
        "external_fixed_ips": Property(type=LIST, entries=_FIXED_IP),
    },
)


class Router(NeutronResource):
    """OS::Neutron::Router."""

    type = "OS::Neutron::Router"
    about = "A router between networks."
    member, members = "router", "routers"
    properties: Mapping[str, Property] = {
        "name": _NAME,
        "admin_state_up": _UP,
        "external_gateway_info": _GATEWAY,
        "tags": Property(type=LIST, default=[], is_updatable=True),
        "value_specs": _MORE,
    }
    attributes = _attributes("admin_state_up", "external_gateway_info")

    def body(self, job: Job, names: Mapping[str, Any]) -> dict[str, Any]:
        """Convert properties into request fields, including `external_gateway_info`."""
        fields = super().body(job, names)
        if gateway := fields.get("external_gateway_info"):
            target = {"network_id": gateway["network"]}
            if "enable_snat" in gateway:
                target["enable_snat"] = gateway["enable_snat"]
            if "external_fixed_ips" in gateway:
                target["external_fixed_ips"] = _fixed_ips(gateway["external_fixed_ips"])
            fields["external_gateway_info"] = target
        return fields


class RouterInterface(Unmarked):
    """OS::Neutron::RouterInterface: connects a router to a subnet or port."""

    type = "OS::Neutron::RouterInterface"
    about = "Connects a router to a subnet or port."
    aliases: Mapping[str, str] = {"router_id": "router", "subnet_id": "subnet", "port_id": "port"}
    properties: Mapping[str, Property] = {
        "router": Property(names="router", about="The router."),
        "router_id": Property(names="router", about="The router."),
        "subnet": Property(names="subnet", about="The subnet."),
        "subnet_id": Property(names="subnet", about="The subnet."),
        "port": Property(names="port", about="The port to add to the router."),
        "port_id": Property(names="port", about="The port to add to the router."),
    }

    async def add(self, job: Job) -> str:
        """Add the interface to the router."""
        router, target = self._endpoints(job)
        await job.ask(_SERVICE, "PUT", f"/v2.0/routers/{router}/add_router_interface", target)
        ((name, value),) = target.items()
        return f"{router}:{name}={value}"

    async def existing(self, job: Job) -> str:
        """Return the interface's id if the router is already connected to the subnet or port."""
        router, target = self._endpoints(job)
        ((name, value),) = target.items()
        query = f"id={value}" if name == "port_id" else f"fixed_ips=subnet_id%3D{value}"
        ports = (await job.ask(_SERVICE, "GET", f"/v2.0/ports?device_id={router}&{query}"))["ports"]
        # Any tenant can set device_id, and any owner but the exact names that Neutron reserves.
        is_there = any(one["device_owner"] == "network:router_interface" for one in ports)
        return f"{router}:{name}={value}" if is_there else ""

    async def delete(self, job: Job) -> bool:
        """Remove the interface from the router."""
        router, _, target = job.id.partition(":")
        name, _, value = target.partition("=")
        path = f"/v2.0/routers/{router}/remove_router_interface"
        return await delete_if_present(job, _SERVICE, path, {name: value}, "PUT")

    def _endpoints(self, job: Job) -> tuple[str, dict[str, str]]:
        router, port = job["router"] or job["router_id"], job["port"] or job["port_id"]
        subnet = job["subnet"] or job["subnet_id"]
        if not router or not (port or subnet):
            raise RefusedError(400, "A router interface needs a router, and a subnet or a port.")
        return router, {"port_id": port} if port else {"subnet_id": subnet}


class FloatingIp(NeutronResource):
    """OS::Neutron::FloatingIP."""

    type = "OS::Neutron::FloatingIP"
    about = "A floating IP."
    member, members = "floatingip", "floatingips"
    has_name = False
    renamed: Mapping[str, str] = {
        "floating_network": "floating_network_id",
        "floating_subnet": "subnet_id",
    }
    aliases: Mapping[str, str] = {"floating_network_id": "floating_network"}
    follows = ("OS::Neutron::RouterInterface", "OS::Neutron::Router")
    properties: Mapping[str, Property] = {
        "floating_network": Property(names="network", about="The external network."),
        "floating_network_id": Property(names="network", about="The external network."),
        "floating_subnet": Property(names="subnet", about="The subnet to allocate it from."),
        "floating_ip_address": Property(about="A specific address to allocate."),
        "port_id": Property(
            names="port", about="The port to associate it with.", is_updatable=True
        ),
        "fixed_ip_address": Property(
            about="The port's fixed IP to associate it with.", is_updatable=True
        ),
        "value_specs": _MORE,
    }
    attributes = _attributes(
        "fixed_ip_address",
        "floating_ip_address",
        "floating_network_id",
        "port_id",
        "router_id",
    )


class FloatingIpAssociation(ResourceType):
    """OS::Neutron::FloatingIPAssociation."""

    type = "OS::Neutron::FloatingIPAssociation"
    about = "Associates a floating IP with a port."
    follows = FloatingIp.follows
    replaces_first = True
    properties: Mapping[str, Property] = {
        "floatingip_id": Property(is_required=True, about="Id of the floating IP."),
        "port_id": Property(names="port", is_required=True, about="The port.", is_updatable=True),
        "fixed_ip_address": Property(
            about="The port's fixed IP to associate it with.", is_updatable=True
        ),
    }

    async def create(self, job: Job) -> str:
        """Associate the floating IP with the port."""
        await self.update(job)
        return str(job["floatingip_id"])

    async def update(self, job: Job) -> None:
        """Associate the floating IP with the port that the properties now name."""
        target = {"port_id": job["port_id"], "fixed_ip_address": job["fixed_ip_address"]}
        path = f"/v2.0/floatingips/{job['floatingip_id']}"
        await job.ask(_SERVICE, "PUT", path, {"floatingip": target})

    async def delete(self, job: Job) -> bool:
        """Disassociate the address, unless somebody has associated it with another port."""
        path = f"/v2.0/floatingips/{job.id}"
        port_id = (await job.ask(_SERVICE, "GET", path))["floatingip"]["port_id"]
        if job["port_id"] not in (None, port_id):
            return True
        return await delete_if_present(
            job, _SERVICE, path, {"floatingip": {"port_id": None}}, "PUT"
        )


_RULE: Final[Properties] = {
    "direction": Property(default="ingress", choices=("ingress", "egress")),
    "ethertype": Property(default="IPv4", choices=("IPv4", "IPv6")),
    "protocol": Property(about="Such as tcp; by default any."),
    "port_range_min": Property(type=INTEGER),
    "port_range_max": Property(type=INTEGER),
    "remote_ip_prefix": Property(about="The remote CIDR that it matches."),
}


class SecurityGroup(NeutronResource):
    """OS::Neutron::SecurityGroup, with its rules."""

    type = "OS::Neutron::SecurityGroup"
    about = "A security group with its rules."
    member, members = "security_group", "security_groups"
    properties: Mapping[str, Property] = {
        "name": _NAME,
        "description": _ABOUT,
        "rules": Property(
            type=LIST,
            default=[],
            is_updatable=True,
            entries=Property(
                type=MAP,
                members={
                    **_RULE,
                    "description": Property(about="Its description."),
                    "remote_mode": Property(
                        default="remote_ip_prefix", choices=("remote_ip_prefix", "remote_group_id")
                    ),
                    "remote_group_id": Property(names="security_group"),
                },
            ),
        ),
    }
    attributes = _attributes("description", "security_group_rules")

    def body(self, job: Job, names: Mapping[str, Any]) -> dict[str, Any]:
        """Convert properties into request fields; `settle` creates the rules separately."""
        return {name: value for name, value in names.items() if name != "rules"}

    async def settle(self, job: Job) -> bool:
        """Reconcile the template's rules. Rules that others have added stay."""
        if job.former and "rules" not in self.changes(job.former, job.properties):
            return True
        path = "/v2.0/security-group-rules"
        listed = await job.ask(_SERVICE, "GET", f"{path}?security_group_id={job.id}")
        current = {_key(one): one for one in listed["security_group_rules"]}
        has_egress = any(one["direction"] == "egress" for one in job["rules"])
        rules = [self._rule(job, one) for one in (*job["rules"], *(() if has_egress else _EGRESS))]
        desired = {_key(one): one for one in rules}
        async with managing(job, "rules") as dropped:
            ours = {_key(self._rule(job, one)) for one in (*dropped, *_EGRESS)}
            is_new = not job.former and job.name not in job.given.things  # not adopted
            for key in list(current) if is_new else current.keys() & ours:
                text = current[key].get("description") or ""  # a rule cannot be edited
                if key not in desired or desired[key].get("description", "") != text:
                    await delete_if_present(job, _SERVICE, f"{path}/{current.pop(key)['id']}")
            for key, rule in desired.items():
                if key not in current:
                    await job.ask(_SERVICE, "POST", path, {"security_group_rule": rule})
        return True

    def _rule(self, job: Job, entry: Mapping[str, Any]) -> dict[str, Any]:
        rule = {**entry, "security_group_id": job.id}
        if rule.pop("remote_mode", None) == "remote_group_id":
            rule["remote_group_id"] = rule.get("remote_group_id") or job.id
        return rule


def _key(rule: Mapping[str, Any]) -> tuple[Any, ...]:
    """Return the fields that identify a rule within its group."""
    protocol = str(rule.get("protocol") or "any").lower()
    prefix = rule.get("remote_ip_prefix")
    try:
        prefix = prefix and str(ip_network(prefix, strict=False))
    except ValueError:
        pass  # Neutron refuses it, and says why
    return (
        rule["direction"],
        rule.get("ethertype") or "IPv4",
        "" if protocol == "any" else protocol,
        rule.get("port_range_min"),
        rule.get("port_range_max"),
        prefix or None,
        rule.get("remote_group_id"),
        rule.get("remote_address_group_id") or None,
    )


_EGRESS: Final = tuple({"direction": "egress", "ethertype": one} for one in ("IPv4", "IPv6"))
"""The default egress rules, which apply if the template has no egress rule."""


class SecurityGroupRule(Unmarked, NeutronResource):
    """OS::Neutron::SecurityGroupRule."""

    type = "OS::Neutron::SecurityGroupRule"
    about = "One rule of a security group."
    member, members = "security_group_rule", "security_group_rules"
    renamed: Mapping[str, str] = {
        "security_group": "security_group_id",
        "remote_group": "remote_group_id",
    }
    properties: Mapping[str, Property] = {
        "security_group": Property(names="security_group", is_required=True),
        "remote_group": Property(
            names="security_group", about="The remote security group that it matches."
        ),
        "description": Property(about="Its description."),
        **_RULE,
    }
    attributes = _attributes("direction", "protocol", "port_range_min", "port_range_max")

    async def add(self, job: Job) -> str:
        """Create the rule. Rules have no tags, so it gets no mark."""
        body = {self.member: self.body(job, job.properties)}
        created = await job.ask(_SERVICE, "POST", "/v2.0/security-group-rules", body)
        return str(created[self.member]["id"])

    async def existing(self, job: Job) -> str:
        """Return the id of an equal rule in the group, if any; Neutron allows no duplicates."""
        desired = self.body(job, job.properties)
        path = f"/v2.0/security-group-rules?security_group_id={desired['security_group_id']}"
        current = (await job.ask(_SERVICE, "GET", path))["security_group_rules"]
        return str(next((one["id"] for one in current if _key(one) == _key(desired)), ""))

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return Neutron's view of the rule."""
        resource: dict[str, Any] = (await job.ask(_SERVICE, "GET", self.path(job)))[self.member]
        return resource


TYPES: Final = (
    Net,
    Subnet,
    Port,
    Router,
    RouterInterface,
    FloatingIp,
    FloatingIpAssociation,
    SecurityGroup,
    SecurityGroupRule,
)
