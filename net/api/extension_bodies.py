"""Request bodies of the resources that Neutron's extensions add."""

from __future__ import annotations

from typing import Annotated, Any, Literal

from pydantic import AfterValidator, BaseModel, BeforeValidator, Field, create_model

from net.api.bodies import (
    Body,
    Changes,
    Gateway,
    Id,
    IpVersion,
    NetworkType,
    New,
    Owned,
    Physical,
    ProjectId,
    Text,
    lowered,
)
from net.protocol.networks import HelperKind
from net.protocol.values import Amount, PortNumber
from net.service.extensions import qos

PortRange = Annotated[str, Field(pattern=r"^[0-9]{1,5}(:[0-9]{1,5})?$")]
Protocol = Annotated[Literal["tcp", "udp", "sctp", "dccp"], BeforeValidator(lowered)]
Transport = Annotated[Literal["tcp", "udp"], BeforeValidator(lowered)]


class ForwardingChanges(Body):
    """The attributes that can be updated on a port forwarding."""

    description: Text = ""
    protocol: Protocol = "tcp"
    internal_port_id: Id = ""
    internal_ip_address: str | None = None
    internal_port: PortNumber | None = None
    external_port: PortNumber | None = None
    internal_port_range: PortRange | None = None
    external_port_range: PortRange | None = None


class NewForwarding(ForwardingChanges, Owned):
    """A new port forwarding."""

    protocol: Protocol
    internal_port_id: Id


class NewAddressGroup(New):
    """A new address group."""

    addresses: list[str] | None = None


class Addresses(Body):
    """CIDRs to add to or remove from an address group."""

    addresses: list[str]


class Prefixes(Body):
    """Prefixes to add to or remove from a subnet pool."""

    prefixes: Annotated[list[str], Field(max_length=100)]


class OfNetwork(Body):
    """A request that names a network."""

    network_id: Id


class AddressScopeChanges(Changes):
    """The attributes that can be updated on an address scope."""

    shared: bool = False


class NewAddressScope(New, AddressScopeChanges):
    """A new address scope."""

    ip_version: IpVersion


class RbacPolicyChanges(Body):
    """The attributes that can be updated on an RBAC policy."""

    target_tenant: Annotated[ProjectId, Field(min_length=1)]


class NewRbacPolicy(RbacPolicyChanges, Owned):
    """A new RBAC policy."""

    object_type: Literal[
        "network", "qos_policy", "security_group", "address_scope", "subnetpool", "address_group"
    ]
    object_id: Id
    action: Literal["access_as_shared", "access_as_external"]


class Subport(Body):
    """A subport of a trunk."""

    port_id: Id
    segmentation_type: Literal["vlan", "inherit"] = "vlan"
    segmentation_id: Annotated[int, Field(ge=1, le=4094)] | None = None


class Subports(Body):
    """Subports to add to or remove from a trunk."""

    sub_ports: list[Subport]


class TrunkChanges(Changes):
    """The attributes that can be updated on a trunk."""

    admin_state_up: bool = True


class NewTrunk(New, TrunkChanges):
    """A new trunk."""

    port_id: Id
    sub_ports: list[Subport] | None = None


class NewSegment(Changes):
    """A new segment of a network."""

    network_id: Id
    network_type: NetworkType
    physical_network: Physical = None
    segmentation_id: Amount | None = None


class SegmentRangeChanges(Changes):
    """The attributes that can be updated on a segment range."""

    minimum: Amount = 0
    maximum: Amount = 0


class NewSegmentRange(New):
    """A new segment range."""

    network_type: Literal["vxlan", "vlan"]
    physical_network: Physical = None
    minimum: Amount
    maximum: Amount
    shared: bool = True


class NewMeteringLabel(Changes, Owned):
    """A new metering label."""

    shared: bool = False


class NewMeteringRule(Owned):
    """A new rule of a metering label."""

    metering_label_id: Id
    direction: Literal["ingress", "egress"]
    excluded: bool = False
    remote_ip_prefix: str | None = None
    source_ip_prefix: str | None = None
    destination_ip_prefix: str | None = None


class HelperChanges(Body):
    """The attributes that can be updated on a conntrack helper."""

    helper: HelperKind = "ftp"
    protocol: Transport = "tcp"
    port: PortNumber = 21


class NewHelper(Owned):
    """A new conntrack helper."""

    helper: HelperKind
    protocol: Transport
    port: PortNumber


class Statefulness(Body):
    """Whether new security groups are stateful."""

    stateful: bool


class NewStatefulness(Statefulness):
    """A new default statefulness: for one project, or without one for the cloud."""

    of_project: ProjectId | None = Field(default=None, alias="project_id")


class NewNdpProxy(Changes, Owned):
    """A new NDP proxy."""

    router_id: Id
    port_id: Id
    ip_address: str | None = None


class NewLocalIp(Changes, Owned):
    """A new local IP."""

    local_port_id: Id | None = None
    network_id: Id | None = None
    local_ip_address: str | None = None
    ip_mode: Literal["translate", "passthrough"] = "translate"


class NewAssociation(Owned):
    """A port to associate with a local IP."""

    fixed_port_id: Id
    fixed_ip: str | None = None


class NamedGateway(Gateway):
    """One of a router's external gateways."""

    network_id: Id


class Gateways(Body):
    """A list of gateways. `openstack router unset` always sends `{}`, meaning an empty list."""

    external_gateways: Annotated[
        list[NamedGateway], BeforeValidator(lambda value: [] if value == {} else value)
    ]


class ExternalGateways(Body):
    """A request that adds, replaces or removes external gateways."""

    router: Gateways


class QosPolicyChanges(Changes):
    """The attributes that can be updated on a QoS policy."""

    shared: bool = False
    is_default: bool = False


class NewQosPolicy(New, QosPolicyChanges):
    """A new QoS policy."""


def qos_rule(type_: str, *, is_new: bool) -> type[BaseModel]:
    """Return the model for a type of QoS rule; a new rule requires its first attribute."""
    names = qos.TYPES[type_]
    directions = (
        Literal["egress", "ingress", "any"]
        if type_ == qos.UNSUPPORTED_TYPE
        else Literal["egress", "ingress"]
    )
    types = {
        "direction": directions,
        "dscp_mark": Annotated[int, AfterValidator(_mark), Field(ge=0)],
    }
    fields: dict[str, Any] = {
        name: (types.get(name, Amount), ... if is_new and name == names[0] else None)
        for name in names
    }
    title = f"{type_.title().replace('_', '')}Rule"
    return create_model(f"New{title}" if is_new else f"{title}Changes", __base__=Body, **fields)


def _mark(value: int) -> int:
    if value not in qos.DSCP_MARKS:
        raise ValueError(f"a DSCP mark is one of {qos.DSCP_MARKS}")
    return value
