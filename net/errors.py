"""Neutron's errors, with its type names and messages.

Clients check the type name (`NeutronError.type`). An error's arguments fill the fields of its
message: `raise NetworkNotFound(network_id)`.
"""

from __future__ import annotations

from typing import Final

from atoll.failures import (
    ConflictError,
    ForbiddenError,
    InvalidError,
    NotFoundError,
    UnsupportedError,
    define_failure,
)

_M: Final = NotFoundError
NetworkNotFound = define_failure(_M, "NetworkNotFound", "Network {} could not be found.")
SubnetNotFound = define_failure(_M, "SubnetNotFound", "Subnet {} could not be found.")
PortNotFound = define_failure(_M, "PortNotFound", "Port {} could not be found.")
RouterNotFound = define_failure(_M, "RouterNotFound", "Router {} could not be found")
FloatingIPNotFound = define_failure(_M, "FloatingIPNotFound", "Floating IP {} could not be found")
GroupNotFound = define_failure(_M, "SecurityGroupNotFound", "Security group {} does not exist")
RuleNotFound = define_failure(
    _M, "SecurityGroupRuleNotFound", "Security group rule {} does not exist"
)
SubnetPoolNotFound = define_failure(_M, "SubnetPoolNotFound", "Subnet pool {} could not be found.")
AgentNotFound = define_failure(_M, "AgentNotFound", "Agent {} could not be found.")
ExtensionNotFound = define_failure(_M, "HTTPNotFound", "Extension with alias {} does not exist")
TagNotFound = define_failure(_M, "TagNotFound", "Tag {} could not be found.")
InterfaceNotFound = define_failure(
    _M, "RouterInterfaceNotFound", "Router {} does not have an interface with id {}"
)
SubnetInterfaceNotFound = define_failure(
    _M, "RouterInterfaceNotFoundForSubnet", "Router {} has no interface on subnet {}"
)
ExternalNetworkUnreachable = define_failure(
    _M,
    "ExternalGatewayForFloatingIPNotFound",
    "External network {} is not reachable from subnet {}.  Therefore, cannot associate Port {} "
    "with a Floating IP.",
)
AddressScopeNotFound = define_failure(
    _M, "AddressScopeNotFound", "Address scope {} could not be found."
)
AddressGroupNotFound = define_failure(
    _M, "AddressGroupNotFound", "Address group {} could not be found."
)
AddressesNotFound = define_failure(
    _M, "AddressesNotFound", "Addresses {} not found in the address group {}."
)
DefaultRuleNotFound = define_failure(
    _M, "DefaultSecurityGroupRuleNotFound", "Default security group rule {} does not exist"
)
RbacPolicyNotFound = define_failure(_M, "RbacPolicyNotFound", "RBAC policy of ID {} not found.")
QosPolicyNotFound = define_failure(_M, "QosPolicyNotFound", "QoS policy {} could not be found.")
QosRuleNotFound = define_failure(_M, "QosRuleNotFound", "QoS rule {} could not be found.")
TrunkNotFound = define_failure(_M, "TrunkNotFound", "Trunk {} could not be found.")
SubportNotFound = define_failure(_M, "SubPortNotFound", "Port {} is not a subport of trunk {}.")
SegmentNotFound = define_failure(_M, "SegmentNotFound", "Segment {} could not be found.")
LabelNotFound = define_failure(_M, "MeteringLabelNotFound", "Metering label {} does not exist.")
LabelRuleNotFound = define_failure(
    _M, "MeteringLabelRuleNotFound", "Metering label rule {} does not exist."
)
HelperNotFound = define_failure(
    _M, "ConntrackHelperNotFound", "Conntrack helper {} could not be found."
)
RangeNotFound = define_failure(
    _M, "NetworkSegmentRangeNotFound", "Segment range {} could not be found."
)
StatefulnessNotFound = define_failure(_M, "NotFound", "Default statefulness {} could not be found.")
FlavorNotFound = define_failure(_M, "FlavorNotFound", "Flavor {} could not be found.")
ForwardingNotFound = define_failure(
    _M, "PortForwardingNotFound", "Port Forwarding {} could not be found."
)
BindingNotFound = define_failure(
    _M, "PortBindingNotFound", "Binding for port {} for host {} could not be found."
)
ProfileNotFound = define_failure(
    _M, "ServiceProfileNotFound", "Service Profile {} could not be found."
)
DriverNotFound = define_failure(
    _M, "ServiceProfileDriverNotFound", "Service Profile driver {} could not be found; use atoll."
)
LocalIpNotFound = define_failure(_M, "LocalIPNotFound", "Local IP {} could not be found.")
AssociationNotFound = define_failure(
    _M, "LocalIPAssociationNotFound", "Port {} is not associated with the local IP."
)
NdpProxyNotFound = define_failure(_M, "NDPProxyNotFound", "NDP proxy {} could not be found.")
FirewallGroupNotFound = define_failure(
    _M, "FirewallGroupNotFound", "Firewall group {} could not be found."
)
FirewallPolicyNotFound = define_failure(
    _M, "FirewallPolicyNotFound", "Firewall policy {} could not be found."
)
FirewallRuleNotFound = define_failure(
    _M, "FirewallRuleNotFound", "Firewall rule {} could not be found."
)
ZoneNotFound = define_failure(
    _M, "AvailabilityZoneNotFound", "AvailabilityZone {} could not be found."
)

_I: Final = InvalidError
InvalidInput = define_failure(_I, "InvalidInput", "Invalid input for operation: {}.")
BadRequest = define_failure(_I, "BadRequest", "Bad {} request: {}.")
ForeignProject = define_failure(
    _I, "HTTPBadRequest", "Only an administrator can specify the project_id of another project."
)
InvalidIpForNetwork = define_failure(
    _I,
    "InvalidIpForNetwork",
    "IP address {} is not a valid IP for any of the subnets on the specified network.",
)
InvalidIpForSubnet = define_failure(
    _I, "InvalidIpForSubnet", "IP address {} is not a valid IP for the specified subnet."
)
InvalidPool = define_failure(_I, "InvalidAllocationPool", "The allocation pool {} is not valid.")
PoolOutside = define_failure(
    _I, "OutOfBoundsAllocationPool", "The allocation pool {} spans beyond the subnet cidr {}."
)
InvalidRoutes = define_failure(_I, "InvalidRoutes", "Invalid format for routes: {}, {}")
PrefixTooShort = define_failure(
    _I,
    "MinPrefixSubnetAllocationError",
    "Unable to allocate subnet with prefix length {}, minimum allowed prefix is {}.",
)
PrefixTooLong = define_failure(
    _I,
    "MaxPrefixSubnetAllocationError",
    "Unable to allocate subnet with prefix length {}, maximum allowed prefix is {}.",
)
PortsWithoutProtocol = define_failure(
    _I,
    "SecurityGroupProtocolRequiredWithPorts",
    "Must also specify protocol if port range is given.",
)
InvalidPortRange = define_failure(
    _I,
    "SecurityGroupInvalidPortRange",
    "For TCP/UDP protocols, port_range_min must be <= port_range_max",
)
InvalidPortValue = define_failure(_I, "SecurityGroupInvalidPortValue", "Invalid value for port {}")
InvalidIcmpValue = define_failure(
    _I,
    "SecurityGroupInvalidIcmpValue",
    "Invalid value for ICMP {} ({}) {}. It must be 0 to 255.",
)
MissingIcmpType = define_failure(
    _I,
    "SecurityGroupMissingIcmpType",
    "ICMP code (port-range-max) {} is provided but ICMP type (port-range-min) is missing.",
)
InvalidProtocol = define_failure(
    _I,
    "SecurityGroupRuleInvalidProtocol",
    "Security group rule protocol {} not supported. Only protocol values {} and integer "
    "representations [0 to 255] are supported.",
)
PrefixAndGroup = define_failure(
    _I,
    "SecurityGroupRemoteGroupAndRemoteIpPrefix",
    "Only one of remote_ip_prefix, remote_group_id and remote_address_group_id may be provided.",
)
FamilyConflict = define_failure(
    _I, "SecurityGroupEthertypeConflictWithProtocol", "Invalid ethertype {} for protocol {}."
)
RuleConflict = define_failure(
    _I, "SecurityGroupRuleParameterConflict", "Conflicting value ethertype {} for CIDR {}"
)
AddressesExist = define_failure(
    _I, "AddressesAlreadyExist", "Addresses {} already exist in the address group {}."
)
FirewallRuleElsewhere = define_failure(
    _I, "FirewallRuleNotAssociatedWithPolicy", "Firewall rule {} is not in firewall policy {}."
)
PoolAffinity = define_failure(
    _I,
    "NetworkSubnetPoolAffinityError",
    "Subnets hosted on the same network must be allocated from the same subnet pool.",
)

_C: Final = ConflictError
NetworkInUse = define_failure(
    _C,
    "NetworkInUse",
    "Unable to complete operation on network {}. There are one or more ports still in use on the "
    "network, id for these ports is: {}.",
)
MtuTooSmall = define_failure(
    _C, "NetworkMTUSubnetConflict", "An IPv{} subnet needs an MTU of at least {}, not {}."
)
SubnetInUse = define_failure(_C, "SubnetInUse", "Unable to complete operation on subnet {}: {}")
RouterInUse = define_failure(_C, "RouterInUse", "Router {} {}")
GroupInUse = define_failure(_C, "SecurityGroupInUse", "Security Group {} in use.")
SubnetPoolInUse = define_failure(
    _C,
    "SubnetPoolDeleteError",
    "Unable to delete subnet pool: Subnet pool has existing allocations.",
)
DefaultGroup = define_failure(
    _C,
    "SecurityGroupCannotRemoveDefault",
    "Insufficient rights for removing default security group.",
)
DefaultGroupExists = define_failure(
    _C, "SecurityGroupDefaultAlreadyExists", "Default security group already exists."
)
RuleExists = define_failure(
    _C, "SecurityGroupRuleExists", "Security group rule already exists. Rule id is {}."
)
PortInUse = define_failure(
    _C,
    "PortInUse",
    "Unable to complete operation on port {} for network {}. Port already has an attached device "
    "{}.",
)
ServicePort = define_failure(
    _C,
    "ServicePortInUse",
    "Port {} cannot be deleted directly via the port API: has device owner {}.",
)
MacInUse = define_failure(
    _C,
    "MacAddressInUse",
    "Unable to complete operation for network {}. The mac address {} is in use.",
)
AddressInUse = define_failure(
    _C, "IpAddressAlreadyAllocated", "IP address {} already allocated in subnet {}"
)
NoMoreAddresses = define_failure(
    _C, "IpAddressGenerationFailure", "No more IP addresses available on network {}."
)
GatewayInPool = define_failure(
    _C,
    "GatewayConflictWithAllocationPools",
    "Gateway ip {} conflicts with allocation pool {}.",
)
GatewayInUse = define_failure(
    _C,
    "GatewayIpInUse",
    "Current gateway ip {} already in use by port {}. Unable to update.",
)
PoolsOverlap = define_failure(
    _C, "OverlappingAllocationPools", "Found overlapping allocation pools: {} {} for subnet {}."
)
NoMorePrefixes = define_failure(
    _C,
    "SubnetAllocationError",
    "Failed to allocate subnet: Insufficient prefix space to allocate subnet size /{}.",
)
GuardedGroups = define_failure(
    _C,
    "PortSecurityPortHasSecurityGroup",
    "Port has security group associated. Cannot disable port security or IP address until security "
    "group is removed.",
)
GroupsNeedSecurity = define_failure(
    _C,
    "PortSecurityAndIPRequiredForSecurityGroups",
    "Port security must be enabled and port must have an IP address in order to use security "
    "groups.",
)
PairsNeedSecurity = define_failure(
    _C,
    "AddressPairAndPortSecurityRequired",
    "Port Security must be enabled in order to have allowed address pairs on a port.",
)
InterfaceNeeded = define_failure(
    _C,
    "RouterInterfaceInUseByFloatingIP",
    "Router interface for subnet {} on router {} cannot be deleted, as it is required by one or "
    "more floating IPs.",
)
GatewayNeeded = define_failure(
    _C,
    "RouterExternalGatewayInUseByFloatingIp",
    "Gateway cannot be updated for router {}, since a gateway to external network {} is required "
    "by one or more floating IPs.",
)
FloatingTaken = define_failure(
    _C,
    "FloatingIPPortAlreadyAssociated",
    "Cannot associate floating IP {} ({}) with port {} using fixed IP {}, as that fixed IP already "
    "has a floating IP on external network {}.",
)
ExternalInUse = define_failure(
    _C,
    "ExternalNetworkInUse",
    "External network {} cannot be updated to be made non-external, since it has existing gateway "
    "ports.",
)
InterfaceNeededByRoute = define_failure(
    _C,
    "RouterInterfaceInUseByRoute",
    "Router interface for subnet {} on router {} cannot be deleted, as it is required by one or "
    "more routes.",
)
SharingInUse = define_failure(
    _C,
    "RbacPolicyInUse",
    "RBAC policy on object {} cannot be removed because other objects depend on it.",
)
DuplicateRbacPolicy = define_failure(
    _C, "DuplicateRbacPolicy", "An RBAC policy already exists with those values."
)
DefaultExternalExists = define_failure(
    _C, "DefaultExternalNetworkExists", "A default external network already exists: {}."
)
AutoAllocationFailure = define_failure(_C, "AutoAllocationFailure", "Deployment error: {}.")
AddressScopeInUse = define_failure(_C, "AddressScopeInUse", "Address scope {} has subnet pools.")
AddressGroupInUse = define_failure(
    _C, "AddressGroupInUse", "Address group {} is in use on one or more security group rules."
)
PrefixConflict = define_failure(_C, "AddressScopePrefixConflict", "Prefix {} overlaps with {}.")
PoolQuota = define_failure(
    _C, "SubnetPoolQuotaExceeded", "Per-tenant subnet pool prefix quota exceeded."
)
MixedGroups = define_failure(
    _C, "SecurityGroupConflict", "A port cannot have both stateful and stateless security groups."
)
PortBound = define_failure(
    _C, "PortBound", "Port {} is bound to a host; unbind it to change its MAC address."
)
PortInTrunk = define_failure(_C, "TrunkPortInUse", "Port {} is currently {} of trunk {}.")
TrunkDisabled = define_failure(_C, "TrunkDisabled", "Trunk {} is currently disabled.")
DuplicateSubport = define_failure(
    _C, "DuplicateSubPort", "segmentation_id {} is already in use on trunk {}."
)
SubportMtuTooLarge = define_failure(
    _C, "SubPortMtuGreaterThanTrunkPortMtu", "MTU {} of subport {} exceeds the trunk's, {}."
)
FloatingInUse = define_failure(_C, "FipInUseByPortForwarding", "Floating IP {} {}.")
PortHasFloatingIp = define_failure(
    _C,
    "PortHasBindingFloatingIP",
    "Address {} of port {} is associated with floating IP {}, so it cannot have port forwardings.",
)
SegmentTaken = define_failure(
    _C, "SegmentationIdInUse", "Unable to create the network. The segment {} is in use."
)
SegmentInUse = define_failure(
    _C, "SegmentInUse", "Segment {} cannot be deleted: its network has ports."
)
RangeInUse = define_failure(
    _C, "NetworkSegmentRangeReferencedByProject", "Segment range {} has segmentation ids in use."
)
RangesOverlap = define_failure(
    _C, "NetworkSegmentRangeOverlaps", "The range overlaps with range {}."
)
AlreadyExists = define_failure(_C, "Conflict", "A {} already exists.")
NoSegmentLeft = define_failure(
    _C, "NoNetworkAvailable", "Unable to create the network. No segmentation id is left."
)
QosPolicyInUse = define_failure(_C, "QosPolicyInUse", "QoS Policy {} is used by {} {}.")
QosDefaultExists = define_failure(
    _C, "QoSPolicyDefaultAlreadyExists", "A default QoS policy exists for project {}."
)
QosRulesConflict = define_failure(
    _C, "QoSRulesConflict", "Rule {} conflicts with rule {} of QoS policy {}."
)
QosRuleNotSupported = define_failure(
    _C,
    "QosRuleNotSupported",
    "Rule {} of QoS policy {} cannot be enforced on this network or router.",
)
BindingExists = define_failure(
    _C, "PortBindingAlreadyExists", "Binding for port {} on host {} already exists."
)
BindingActive = define_failure(
    _C, "PortBindingAlreadyActive", "Binding for port {} on host {} is already active."
)
NotSchedulable = define_failure(_C, "AgentSchedulingConflict", "The {} {} {} agent {}.")
CascadeBlocked = define_failure(
    _C, "NetworkInUse", "Network {} and its dependent resources cannot be deleted: {}."
)
FlavorInUse = define_failure(_C, "FlavorInUse", "Flavor {} is used by a router.")
ProfileInUse = define_failure(_C, "ServiceProfileInUse", "Service Profile {} is used by a flavor.")
LocalIpInUse = define_failure(_C, "LocalIPInUse", "Local IP {} is still associated with ports.")
NdpProxyUnfit = define_failure(_C, "Conflict", "Router {} cannot have this NDP proxy: {}.")
FirewallGroupInUse = define_failure(_C, "FirewallGroupInUse", "Firewall group {} still has ports.")
FirewallPolicyInUse = define_failure(_C, "FirewallPolicyInUse", "Firewall policy {} is being used.")
FirewallRuleInUse = define_failure(_C, "FirewallRuleInUse", "Firewall rule {} is being used.")
FirewallRuleTwice = define_failure(
    _C, "FirewallRuleAlreadyAssociated", "Firewall rule {} is in firewall policy {} already."
)
FirewallPortInUse = define_failure(
    _C, "FirewallGroupPortInUse", "Port {} is in another firewall group."
)
FirewallPortInvalid = define_failure(_C, "FirewallGroupPortInvalid", "Port {} {}.")
FirewallSharing = define_failure(
    _C, "FirewallPolicySharingConflict", "The {} {} must be shared for {} to use it."
)
TooMany = define_failure(_C, "OverQuota", "A {} can have at most {} {}.")
OverQuota = define_failure(_C, "OverQuota", "Quota exceeded for resources: {}.")

PolicyNotAuthorized = define_failure(
    ForbiddenError, "PolicyNotAuthorized", "{} is disallowed by policy"
)
"""The action requires an administrator."""

# Octavia's error responses contain only the message.
BalancerNotFound = define_failure(_M, "NotFound", "{} {} not found.")
FlavorProfileNotFound = define_failure(_M, "NotFound", "Flavor profile {} not found.")
ZoneProfileNotFound = define_failure(_M, "NotFound", "Availability zone profile {} not found.")
BalancerForbidden = define_failure(
    ForbiddenError, "PolicyForbidden", "Policy does not allow this request to be performed."
)
BalancerUnsupported = define_failure(
    UnsupportedError, "ProviderUnsupportedOptionError", "The provider does not support {}."
)
BalancerInvalid = define_failure(_I, "ValidationException", "Validation failure: {}.")
BalancerConflict = define_failure(_C, "Conflict", "{}.")
BalancerQuota = define_failure(
    ForbiddenError, "QuotaException", "Quota has been met for resources: {}"
)
