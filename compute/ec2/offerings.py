"""Instance types, availability zones, the region, and an account's limits."""

from __future__ import annotations

from typing import Any, Final

from compute.ec2.account import Account
from compute.ec2.errors import Ec2Error, invalid_value
from compute.ec2.forms import Ec2Request, ListRequest, Text, Texts
from compute.ec2.ids import VPC, Id
from compute.ec2.instances.types import default_cpu_credits, instance_types
from compute.ec2.listing import ListSpec, View
from compute.ec2.network.topology import read_topology
from compute.ec2.operation import Result, reads
from compute.ec2.zones import read_zones
from compute.model.rows import ServerFlavor
from compute.service.hosts import hosts

INSTANCE_TYPES = ListSpec(
    id="instanceType",
    has_tags=False,
    filters=(
        "instance-type",
        "bare-metal",
        "current-generation",
        "free-tier-eligible",
        "burstable-performance-supported",
        "hibernation-supported",
        "instance-storage-supported",
    ),
    others={
        "memory-info.size-in-mib": "memoryInfo.sizeInMiB",
        "processor-info.supported-architecture": "processorInfo.supportedArchitectures",
        "supported-root-device-type": "supportedRootDeviceTypes",
        "supported-virtualization-type": "supportedVirtualizationTypes",
        "vcpu-info.default-vcpus": "vCpuInfo.defaultVCpus",
    },
)
OFFERINGS = ListSpec(id="_key", has_tags=False, filters=("instance-type", "location"))
ZONES = ListSpec(
    id="zoneName",
    has_tags=False,
    filters=(
        "region-name",
        "zone-name",
        "zone-id",
        "zone-type",
        "opt-in-status",
        "group-name",
        "network-border-group",
    ),
    others={"state": "zoneState"},
)
REGIONS = ListSpec(
    id="regionName",
    has_tags=False,
    filters=("region-name", "opt-in-status"),
    others={"endpoint": "regionEndpoint"},
)
_NO_OPT_IN: Final = "opt-in-not-required"


def _show_type(flavor: ServerFlavor) -> View:
    return {
        "instanceType": flavor["name"],
        "currentGeneration": True,
        "freeTierEligible": False,
        "supportedUsageClasses": ["on-demand"],
        "supportedRootDeviceTypes": ["ebs"],
        "supportedVirtualizationTypes": ["hvm"],
        "bareMetal": False,
        "processorInfo": {"supportedArchitectures": ["x86_64"]},
        "vCpuInfo": {
            "defaultVCpus": flavor["vcpus"],
            "defaultCores": flavor["vcpus"],
            "defaultThreadsPerCore": 1,
        },
        "memoryInfo": {"sizeInMiB": flavor["memory_mib"]},
        "instanceStorageSupported": False,
        "hibernationSupported": False,
        "burstablePerformanceSupported": bool(default_cpu_credits(flavor["name"])),
        "dedicatedHostsSupported": False,
        "autoRecoverySupported": True,
        "ebsInfo": {"ebsOptimizedSupport": "default"},
        "placementGroupInfo": {"supportedStrategies": []},
        "networkInfo": {"maximumNetworkCards": 1, "defaultNetworkCardIndex": 0},
    }


class DescribeInstanceTypes(ListRequest):
    """Selects instance types by name."""

    instance_type: Texts = ()
    include_unsupported_in_region: bool = False


async def describe_instance_types(account: Account, params: DescribeInstanceTypes) -> Result:
    """List instance types, which are AWS's common ones and Nova's flavors."""
    types = await instance_types(account)
    if unknown := [name for name in params.instance_type if name not in types]:
        message = f"The following instance types do not exist: {', '.join(unknown[:10])}"
        raise Ec2Error("InvalidInstanceType", message)
    views = [_show_type(flavor) for flavor in types.values()]
    page, token = await account.select(views, params.instance_type, params, INSTANCE_TYPES)
    return {"instanceTypeSet": page, "nextToken": token}


class DescribeInstanceTypeOfferings(ListRequest):
    """Whether to list offerings by region or by availability zone."""

    location_type: Text = "region"


async def describe_instance_type_offerings(
    account: Account, params: DescribeInstanceTypeOfferings
) -> Result:
    """List the locations of instance types. Every type is offered in every location."""
    if params.location_type == "region":
        locations = [account.region]
    elif params.location_type in ("availability-zone", "availability-zone-id"):
        zones = await read_zones(account)
        show = zones.id if params.location_type.endswith("-id") else zones.name
        locations = [show(letter) for letter in zones.letters]
    else:
        raise invalid_value(params.location_type, "LocationType")
    views: list[View] = [
        {
            "instanceType": name,
            "locationType": params.location_type,
            "location": location,
            "_key": f"{name} {location}",
        }
        for name in await instance_types(account)
        for location in locations
    ]
    page, token = await account.select(views, (), params, OFFERINGS)
    return {"instanceTypeOfferingSet": page, "nextToken": token}


class DescribeAvailabilityZones(ListRequest):
    """Selects availability zones by name."""

    zone_name: Texts = ()
    zone_id: Texts = ()
    all_availability_zones: bool = False


async def describe_availability_zones(
    account: Account, params: DescribeAvailabilityZones
) -> Result:
    """List availability zones."""
    rows = await account.read_compute(hosts.list_hosts)
    usable = {row["zone"] for row in rows if row["is_up"] and row["is_enabled"]}
    zones = await read_zones(account)
    views: list[View] = [
        {
            "zoneName": zones.name(letter),
            "zoneId": zones.id(letter),
            "zoneState": "available" if zones.native(zones.id(letter)) in usable else "unavailable",
            "regionName": account.region,
            "groupName": account.region,
            "networkBorderGroup": account.region,
            "zoneType": "availability-zone",
            "optInStatus": _NO_OPT_IN,
            "messageSet": [],
        }
        for letter in zones.letters
    ]
    names = [
        zones.name(letter) if (letter := zones.letter(zone)) else zones.name_of_native(zone)
        for zone in (*params.zone_name, *params.zone_id)
    ]
    page, _ = await account.select(views, names, params, ZONES)
    return {"availabilityZoneInfo": page}


class DescribeRegions(ListRequest):
    """Selects regions by name."""

    region_name: Texts = ()
    all_regions: bool = False


async def describe_regions(account: Account, params: DescribeRegions) -> Result:
    """List the cloud's only region, under the names that the request uses."""
    names = params.region_name if account.ec2.aws_region.has_aliases else ()
    views: list[View] = [
        {"regionName": name, "regionEndpoint": account.ec2.url, "optInStatus": _NO_OPT_IN}
        for name in dict.fromkeys(names or (account.region,))
    ]
    page, _ = await account.select(views, params.region_name, params, REGIONS)
    return {"regionInfo": page}


class DescribeAccountAttributes(Ec2Request):
    """Selects account attributes by name."""

    attribute_name: Texts = ()


async def describe_account_attributes(
    account: Account, params: DescribeAccountAttributes
) -> Result:
    """List the project's quotas and its default VPC."""
    servers = await account.ec2.compute.quotas(account.project_id)
    networks = await account.ec2.net.quotas(account.project_id)
    default = (await read_topology(account)).default_vpc
    values: dict[str, Any] = {
        "supported-platforms": "VPC",
        "default-vpc": Id(VPC, default) if default else "none",
        "max-instances": servers["instances"],
        "max-elastic-ips": networks.get("floatingip", -1),
        "vpc-max-elastic-ips": networks.get("floatingip", -1),
        "vpc-max-security-groups-per-interface": networks.get("security_group", -1),
    }
    for name in params.attribute_name:
        if name not in values:
            raise invalid_value(name, "AttributeName", f"Valid names: {', '.join(values)}.")
    views = [
        {
            "attributeName": name,
            "attributeValueSet": [
                {"attributeValue": str(value) if isinstance(value, int) else value}
            ],
        }
        for name, value in values.items()
        if name in params.attribute_name or not params.attribute_name
    ]
    return {"accountAttributeSet": views}


ROUTES = (
    reads(describe_instance_types, DescribeInstanceTypes),
    reads(describe_instance_type_offerings, DescribeInstanceTypeOfferings),
    reads(describe_availability_zones, DescribeAvailabilityZones),
    reads(describe_regions, DescribeRegions),
    reads(describe_account_attributes, DescribeAccountAttributes),
)
