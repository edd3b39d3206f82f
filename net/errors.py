"""What Neutron says when it does not do what it was asked: its own names, its own sentences.

Clients look at the name (`NeutronError.type`), people at the sentence. Each is raised with what
belongs into the gaps of its sentence: `raise NetworkNotFound(network_id)`.
"""

from __future__ import annotations

from typing import ClassVar, Final

from atoll.failures import ConflictError, Failure, ForbiddenError, InvalidError, NotFoundError


class NetFailure(Failure):
    """A refusal with a sentence of its own.

    Attributes:
        told: the sentence, with gaps.
    """

    told: ClassVar[str]

    def __init__(self, *gaps: object) -> None:
        self.args = (self.told.format(*gaps),)


def _kind(base: type[Failure], name: str, told: str) -> type[NetFailure]:
    """Return a kind of refusal that has Neutron's name."""
    return type(name, (NetFailure, base), {"told": told, "__doc__": told, "__module__": __name__})


_M: Final = NotFoundError
NetworkNotFound = _kind(_M, "NetworkNotFound", "Network {} could not be found.")
SubnetNotFound = _kind(_M, "SubnetNotFound", "Subnet {} could not be found.")
PortNotFound = _kind(_M, "PortNotFound", "Port {} could not be found.")
RouterNotFound = _kind(_M, "RouterNotFound", "Router {} could not be found")
FloatingIPNotFound = _kind(_M, "FloatingIPNotFound", "Floating IP {} could not be found")
GroupNotFound = _kind(_M, "SecurityGroupNotFound", "Security group {} does not exist")
RuleNotFound = _kind(_M, "SecurityGroupRuleNotFound", "Security group rule {} does not exist")
SubnetPoolNotFound = _kind(_M, "SubnetPoolNotFound", "Subnet pool {} could not be found.")
AgentNotFound = _kind(_M, "AgentNotFound", "Agent {} could not be found.")
ExtensionNotFound = _kind(_M, "HTTPNotFound", "Extension with alias {} does not exist")
TagNotFound = _kind(_M, "TagNotFound", "Tag {} could not be found.")
InterfaceNotFound = _kind(
    _M, "RouterInterfaceNotFound", "Router {} does not have an interface with id {}"
)
SubnetInterfaceNotFound = _kind(
    _M, "RouterInterfaceNotFoundForSubnet", "Router {} has no interface on subnet {}"
)
NoWayOut = _kind(
    _M,
    "ExternalGatewayForFloatingIPNotFound",
    "External network {} is not reachable from subnet {}.  Therefore, cannot associate Port {} "
    "with a Floating IP.",
)
AddressScopeNotFound = _kind(_M, "AddressScopeNotFound", "Address scope {} could not be found.")
AddressGroupNotFound = _kind(_M, "AddressGroupNotFound", "Address group {} could not be found.")
AddressesNotFound = _kind(
    _M, "AddressesNotFound", "Addresses {} not found in the address group {}."
)
DefaultRuleNotFound = _kind(
    _M, "DefaultSecurityGroupRuleNotFound", "Default security group rule {} does not exist"
)
RbacPolicyNotFound = _kind(_M, "RbacPolicyNotFound", "RBAC policy of ID {} not found.")
QosPolicyNotFound = _kind(_M, "QosPolicyNotFound", "QoS policy {} could not be found.")
QosRuleNotFound = _kind(_M, "QosRuleNotFound", "QoS rule {} could not be found.")
TrunkNotFound = _kind(_M, "TrunkNotFound", "Trunk {} could not be found.")
SubportNotFound = _kind(_M, "SubPortNotFound", "Port {} is no subport of trunk {}.")
SegmentNotFound = _kind(_M, "SegmentNotFound", "Segment {} could not be found.")
LabelNotFound = _kind(_M, "MeteringLabelNotFound", "Metering label {} does not exist.")
LabelRuleNotFound = _kind(_M, "MeteringLabelRuleNotFound", "Metering label rule {} does not exist.")
HelperNotFound = _kind(_M, "ConntrackHelperNotFound", "Conntrack helper {} could not be found.")
RangeNotFound = _kind(_M, "NetworkSegmentRangeNotFound", "Segment range {} could not be found.")
StatefulnessNotFound = _kind(_M, "NotFound", "Default statefulness {} could not be found.")
FlavorNotFound = _kind(_M, "FlavorNotFound", "Flavor {} could not be found.")
ForwardingNotFound = _kind(_M, "PortForwardingNotFound", "Port Forwarding {} could not be found.")
BindingNotFound = _kind(
    _M, "PortBindingNotFound", "Binding for port {} for host {} could not be found."
)
ProfileNotFound = _kind(_M, "ServiceProfileNotFound", "Service Profile {} could not be found.")
LocalIpNotFound = _kind(_M, "LocalIPNotFound", "Local IP {} could not be found.")
AssociationNotFound = _kind(
    _M, "LocalIPAssociationNotFound", "Port {} is not associated with the local IP."
)
NdpProxyNotFound = _kind(_M, "NDPProxyNotFound", "NDP proxy {} could not be found.")
FirewallGroupNotFound = _kind(_M, "FirewallGroupNotFound", "Firewall group {} could not be found.")
FirewallPolicyNotFound = _kind(
    _M, "FirewallPolicyNotFound", "Firewall policy {} could not be found."
)
FirewallRuleNotFound = _kind(_M, "FirewallRuleNotFound", "Firewall rule {} could not be found.")
ZoneNotFound = _kind(_M, "AvailabilityZoneNotFound", "AvailabilityZone {} could not be found.")

_I: Final = InvalidError
InvalidInput = _kind(_I, "InvalidInput", "Invalid input for operation: {}.")
BadRequest = _kind(_I, "BadRequest", "Bad {} request: {}.")
InvalidIpForNetwork = _kind(
    _I,
    "InvalidIpForNetwork",
    "IP address {} is not a valid IP for any of the subnets on the specified network.",
)
InvalidIpForSubnet = _kind(
    _I, "InvalidIpForSubnet", "IP address {} is not a valid IP for the specified subnet."
)
InvalidPool = _kind(_I, "InvalidAllocationPool", "The allocation pool {} is not valid.")
PoolOutside = _kind(
    _I, "OutOfBoundsAllocationPool", "The allocation pool {} spans beyond the subnet cidr {}."
)
InvalidRoutes = _kind(_I, "InvalidRoutes", "Invalid format for routes: {}, {}")
PrefixTooShort = _kind(
    _I,
    "MinPrefixSubnetAllocationError",
    "Unable to allocate subnet with prefix length {}, minimum allowed prefix is {}.",
)
PrefixTooLong = _kind(
    _I,
    "MaxPrefixSubnetAllocationError",
    "Unable to allocate subnet with prefix length {}, maximum allowed prefix is {}.",
)
PortsWithoutProtocol = _kind(
    _I,
    "SecurityGroupProtocolRequiredWithPorts",
    "Must also specify protocol if port range is given.",
)
InvalidPortRange = _kind(
    _I,
    "SecurityGroupInvalidPortRange",
    "For TCP/UDP protocols, port_range_min must be <= port_range_max",
)
InvalidPortValue = _kind(_I, "SecurityGroupInvalidPortValue", "Invalid value for port {}")
InvalidIcmpValue = _kind(
    _I,
    "SecurityGroupInvalidIcmpValue",
    "Invalid value for ICMP {} ({}) {}. It must be 0 to 255.",
)
MissingIcmpType = _kind(
    _I,
    "SecurityGroupMissingIcmpType",
    "ICMP code (port-range-max) {} is provided but ICMP type (port-range-min) is missing.",
)
InvalidProtocol = _kind(
    _I,
    "SecurityGroupRuleInvalidProtocol",
    "Security group rule protocol {} not supported. Only protocol values {} and integer "
    "representations [0 to 255] are supported.",
)
PrefixAndGroup = _kind(
    _I,
    "SecurityGroupRemoteGroupAndRemoteIpPrefix",
    "Only one of remote_ip_prefix, remote_group_id and remote_address_group_id may be provided.",
)
FamilyConflict = _kind(
    _I, "SecurityGroupEthertypeConflictWithProtocol", "Invalid ethertype {} for protocol {}."
)
RuleConflict = _kind(
    _I, "SecurityGroupRuleParameterConflict", "Conflicting value ethertype {} for CIDR {}"
)
AddressesExist = _kind(
    _I, "AddressesAlreadyExist", "Addresses {} already exist in the address group {}."
)
FirewallRuleElsewhere = _kind(
    _I, "FirewallRuleNotAssociatedWithPolicy", "Firewall rule {} is not in firewall policy {}."
)
PoolAffinity = _kind(
    _I,
    "NetworkSubnetPoolAffinityError",
    "Subnets hosted on the same network must be allocated from the same subnet pool.",
)

_C: Final = ConflictError
NetworkInUse = _kind(
    _C,
    "NetworkInUse",
    "Unable to complete operation on network {}. There are one or more ports still in use on the "
    "network, id for these ports is: {}.",
)
SubnetInUse = _kind(_C, "SubnetInUse", "Unable to complete operation on subnet {}: {}")
RouterInUse = _kind(_C, "RouterInUse", "Router {} {}")
GroupInUse = _kind(_C, "SecurityGroupInUse", "Security Group {} in use.")
SubnetPoolInUse = _kind(
    _C,
    "SubnetPoolDeleteError",
    "Unable to delete subnet pool: Subnet pool has existing allocations.",
)
DefaultGroup = _kind(
    _C,
    "SecurityGroupCannotRemoveDefault",
    "Insufficient rights for removing default security group.",
)
DefaultGroupExists = _kind(
    _C, "SecurityGroupDefaultAlreadyExists", "Default security group already exists."
)
RuleExists = _kind(
    _C, "SecurityGroupRuleExists", "Security group rule already exists. Rule id is {}."
)
PortInUse = _kind(
    _C,
    "PortInUse",
    "Unable to complete operation on port {} for network {}. Port already has an attached device "
    "{}.",
)
ServicePort = _kind(
    _C,
    "ServicePortInUse",
    "Port {} cannot be deleted directly via the port API: has device owner {}.",
)
MacInUse = _kind(
    _C,
    "MacAddressInUse",
    "Unable to complete operation for network {}. The mac address {} is in use.",
)
AddressInUse = _kind(
    _C, "IpAddressAlreadyAllocated", "IP address {} already allocated in subnet {}"
)
NoMoreAddresses = _kind(
    _C, "IpAddressGenerationFailure", "No more IP addresses available on network {}."
)
GatewayInPool = _kind(
    _C,
    "GatewayConflictWithAllocationPools",
    "Gateway ip {} conflicts with allocation pool {}.",
)
GatewayInUse = _kind(
    _C,
    "GatewayIpInUse",
    "Current gateway ip {} already in use by port {}. Unable to update.",
)
PoolsOverlap = _kind(
    _C, "OverlappingAllocationPools", "Found overlapping allocation pools: {} {} for subnet {}."
)
NoMorePrefixes = _kind(
    _C,
    "SubnetAllocationError",
    "Failed to allocate subnet: Insufficient prefix space to allocate subnet size /{}.",
)
GuardedGroups = _kind(
    _C,
    "PortSecurityPortHasSecurityGroup",
    "Port has security group associated. Cannot disable port security or IP address until security "
    "group is removed.",
)
GroupsNeedSecurity = _kind(
    _C,
    "PortSecurityAndIPRequiredForSecurityGroups",
    "Port security must be enabled and port must have an IP address in order to use security "
    "groups.",
)
PairsNeedSecurity = _kind(
    _C,
    "AddressPairAndPortSecurityRequired",
    "Port Security must be enabled in order to have allowed address pairs on a port.",
)
InterfaceNeeded = _kind(
    _C,
    "RouterInterfaceInUseByFloatingIP",
    "Router interface for subnet {} on router {} cannot be deleted, as it is required by one or "
    "more floating IPs.",
)
GatewayNeeded = _kind(
    _C,
    "RouterExternalGatewayInUseByFloatingIp",
    "Gateway cannot be updated for router {}, since a gateway to external network {} is required "
    "by one or more floating IPs.",
)
FloatingTaken = _kind(
    _C,
    "FloatingIPPortAlreadyAssociated",
    "Cannot associate floating IP {} ({}) with port {} using fixed IP {}, as that fixed IP already "
    "has a floating IP on external network {}.",
)
ExternalInUse = _kind(
    _C,
    "ExternalNetworkInUse",
    "External network {} cannot be updated to be made non-external, since it has existing gateway "
    "ports.",
)
InterfaceNeededByRoute = _kind(
    _C,
    "RouterInterfaceInUseByRoute",
    "Router interface for subnet {} on router {} cannot be deleted, as it is required by one or "
    "more routes.",
)
SharingInUse = _kind(
    _C,
    "RbacPolicyInUse",
    "RBAC policy on object {} cannot be removed because other objects depend on it.",
)
DuplicateRbacPolicy = _kind(
    _C, "DuplicateRbacPolicy", "An RBAC policy already exists with those values."
)
DefaultExternalExists = _kind(
    _C, "DefaultExternalNetworkExists", "A default external network already exists: {}."
)
AutoAllocationFailure = _kind(_C, "AutoAllocationFailure", "Deployment error: {}.")
AddressScopeInUse = _kind(_C, "AddressScopeInUse", "Address scope {} has subnet pools.")
AddressGroupInUse = _kind(
    _C, "AddressGroupInUse", "Address group {} is in use on one or more security group rules."
)
PrefixConflict = _kind(_C, "AddressScopePrefixConflict", "Prefix {} overlaps with {}.")
PoolQuota = _kind(_C, "SubnetPoolQuotaExceeded", "Per-tenant subnet pool prefix quota exceeded.")
MixedGroups = _kind(
    _C, "SecurityGroupConflict", "A port cannot have both stateful and stateless security groups."
)
PortBound = _kind(_C, "PortBound", "Port {} is bound to a host, so it keeps its MAC address.")
PortInTrunk = _kind(_C, "TrunkPortInUse", "Port {} is currently {} of trunk {}.")
TrunkDisabled = _kind(_C, "TrunkDisabled", "Trunk {} is currently disabled.")
DuplicateSubport = _kind(
    _C, "DuplicateSubPort", "segmentation_id {} is already in use on trunk {}."
)
FloatingInUse = _kind(_C, "FipInUseByPortForwarding", "Floating IP {} {}.")
SegmentTaken = _kind(
    _C, "SegmentationIdInUse", "Unable to create the network. The segment {} is in use."
)
SegmentInUse = _kind(_C, "SegmentInUse", "Segment {} cannot be deleted: its network has ports.")
RangeInUse = _kind(_C, "NetworkSegmentRangeReferencedByProject", "Networks use ids of range {}.")
RangesOverlap = _kind(_C, "NetworkSegmentRangeOverlaps", "The range overlaps with range {}.")
AlreadyThere = _kind(_C, "Conflict", "There is a {} already.")
NoSegmentLeft = _kind(
    _C, "NoNetworkAvailable", "Unable to create the network. No segmentation id is left."
)
QosPolicyInUse = _kind(_C, "QosPolicyInUse", "QoS Policy {} is used by {} {}.")
QosDefaultExists = _kind(
    _C, "QoSPolicyDefaultAlreadyExists", "A default QoS policy exists for project {}."
)
QosRulesConflict = _kind(_C, "QoSRulesConflict", "Rule {} conflicts with rule {} of QoS policy {}.")
QosRuleNotSupported = _kind(
    _C, "QosRuleNotSupported", "Rule {} of QoS policy {} cannot be held there."
)
BindingExists = _kind(
    _C, "PortBindingAlreadyExists", "Binding for port {} on host {} already exists."
)
BindingActive = _kind(
    _C, "PortBindingAlreadyActive", "Binding for port {} on host {} is already active."
)
NotSchedulable = _kind(_C, "AgentSchedulingConflict", "The {} {} {} agent {}.")
NetworkHeld = _kind(_C, "NetworkInUse", "Network {} cannot be deleted with what hangs on it: {}.")
FlavorInUse = _kind(_C, "FlavorInUse", "Flavor {} is used by a router.")
ProfileInUse = _kind(_C, "ServiceProfileInUse", "Service Profile {} is used by a flavor.")
LocalIpInUse = _kind(_C, "LocalIPInUse", "Local IP {} is still associated with ports.")
NdpProxyUnfit = _kind(_C, "Conflict", "Router {} cannot have this NDP proxy: {}.")
FirewallGroupInUse = _kind(_C, "FirewallGroupInUse", "Firewall group {} still has ports.")
FirewallPolicyInUse = _kind(_C, "FirewallPolicyInUse", "Firewall policy {} is being used.")
FirewallRuleInUse = _kind(_C, "FirewallRuleInUse", "Firewall rule {} is being used.")
FirewallRuleTwice = _kind(
    _C, "FirewallRuleAlreadyAssociated", "Firewall rule {} is in firewall policy {} already."
)
FirewallPortInUse = _kind(_C, "FirewallGroupPortInUse", "Port {} is in another firewall group.")
FirewallPortInvalid = _kind(_C, "FirewallGroupPortInvalid", "Port {} {}.")
FirewallSharing = _kind(
    _C, "FirewallPolicySharingConflict", "The {} {} must be shared for {} to use it."
)
TooMany = _kind(_C, "OverQuota", "A {} has at most {} {}.")
OverQuota = _kind(_C, "OverQuota", "Quota exceeded for resources: {}.")

NotYours = _kind(ForbiddenError, "PolicyNotAuthorized", "{} is disallowed by policy")
"""It takes an administrator."""

# Octavia has sentences only.
BalancerNotFound = _kind(_M, "NotFound", "{} {} not found.")
FlavorProfileNotFound = _kind(_M, "NotFound", "Flavor profile {} not found.")
BalancerInvalid = _kind(_I, "ValidationException", "Validation failure: {}.")
BalancerConflict = _kind(_C, "Conflict", "{}.")
BalancerQuota = _kind(ForbiddenError, "QuotaException", "Quota has been met for resources: {}")
