"""What there is to choose from: instance types, zones and the region; and an account's limits."""

from __future__ import annotations

from typing import Any, Final

from atoll.json_types import Json
from atoll.listing import ALL
from compute.ec2.account import Account
from compute.ec2.errors import wrong_value
from compute.ec2.forms import Asked, Listed, Text, Texts
from compute.ec2.ids import VPC, Id
from compute.ec2.listing import Listing, Shown
from compute.ec2.operation import Answer, reads
from compute.ec2.topology import topology
from compute.service import flavors
from compute.service.hosts import hosts
from compute.service.hosts.hosts import zones_of

INSTANCE_TYPES = Listing(
    id="instanceType",
    has_tags=False,
    filters=("instance-type", "bare-metal", "current-generation", "free-tier-eligible"),
    others={
        "memory-info.size-in-mib": "memoryInfo.sizeInMiB",
        "processor-info.supported-architecture": "processorInfo.supportedArchitectures",
        "supported-root-device-type": "supportedRootDeviceTypes",
        "supported-virtualization-type": "supportedVirtualizationTypes",
        "vcpu-info.default-vcpus": "vCpuInfo.defaultVCpus",
    },
)
OFFERINGS = Listing(id="_place", has_tags=False, filters=("instance-type", "location"))
ZONES = Listing(
    id="zoneName",
    has_tags=False,
    filters=("region-name", "zone-name", "zone-id", "zone-type", "opt-in-status"),
    others={"state": "zoneState"},
)
REGIONS = Listing(
    id="regionName",
    has_tags=False,
    filters=("region-name", "opt-in-status"),
    others={"endpoint": "regionEndpoint"},
)
_NO_OPT_IN: Final = "opt-in-not-required"


def _show_type(flavor: Json) -> Shown:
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
        "burstablePerformanceSupported": False,
        "dedicatedHostsSupported": False,
        "autoRecoverySupported": True,
    }


class DescribeInstanceTypes(Listed):
    """Which instance types to show."""

    instance_type: Texts = ()


async def describe_instance_types(account: Account, asked: DescribeInstanceTypes) -> Answer:
    """Show instance types, which are flavors."""
    rows = await account.read_compute(flavors.list_flavors, ALL)
    shown = [_show_type(row) for row in rows]
    page, token = await account.select(shown, asked.instance_type, asked, INSTANCE_TYPES)
    return {"instanceTypeSet": page, "nextToken": token}


class DescribeInstanceTypeOfferings(Listed):
    """Where to look for instance types."""

    location_type: Text = "region"


async def describe_instance_type_offerings(
    account: Account, asked: DescribeInstanceTypeOfferings
) -> Answer:
    """Show where there are instance types: all of them are everywhere."""
    if asked.location_type == "region":
        places = [account.ec2.region]
    elif asked.location_type == "availability-zone":
        places = zones_of(await account.read_compute(hosts.list_hosts))
    else:
        raise wrong_value(asked.location_type, "LocationType")
    shown: list[Shown] = [
        {
            "instanceType": row["name"],
            "locationType": asked.location_type,
            "location": place,
            "_place": f"{row['name']} {place}",
        }
        for row in await account.read_compute(flavors.list_flavors, ALL)
        for place in places
    ]
    page, token = await account.select(shown, (), asked, OFFERINGS)
    return {"instanceTypeOfferingSet": page, "nextToken": token}


class DescribeAvailabilityZones(Listed):
    """Which availability zones to show."""

    zone_name: Texts = ()
    zone_id: Texts = ()
    all_availability_zones: bool = False


async def describe_availability_zones(account: Account, asked: DescribeAvailabilityZones) -> Answer:
    """Show availability zones."""
    rows = await account.read_compute(hosts.list_hosts)
    usable = {row["zone"] for row in rows if row["is_up"] and row["is_enabled"]}
    shown: list[Shown] = [
        {
            "zoneName": name,
            "zoneId": name,
            "zoneState": "available" if name in usable else "unavailable",
            "regionName": account.ec2.region,
            "groupName": account.ec2.region,
            "networkBorderGroup": account.ec2.region,
            "zoneType": "availability-zone",
            "optInStatus": _NO_OPT_IN,
            "messageSet": [],
        }
        for name in zones_of(rows)
    ]
    names = (*asked.zone_name, *asked.zone_id)
    page, _ = await account.select(shown, names, asked, ZONES)
    return {"availabilityZoneInfo": page}


class DescribeRegions(Listed):
    """Which regions to show."""

    region_name: Texts = ()
    all_regions: bool = False


async def describe_regions(account: Account, asked: DescribeRegions) -> Answer:
    """Show the cloud as the one region that it is."""
    region = {
        "regionName": account.ec2.region,
        "regionEndpoint": account.ec2.url,
        "optInStatus": _NO_OPT_IN,
    }
    page, _ = await account.select([region], asked.region_name, asked, REGIONS)
    return {"regionInfo": page}


class DescribeAccountAttributes(Asked):
    """Which attributes to show."""

    attribute_name: Texts = ()


async def describe_account_attributes(account: Account, asked: DescribeAccountAttributes) -> Answer:
    """Show how much the project may have."""
    servers = await account.ec2.compute.quotas(account.project_id)
    networks = await account.ec2.net.identity.quotas("network", account.project_id)
    default = (await topology(account)).default_vpc
    values: dict[str, Any] = {
        "supported-platforms": "VPC",
        "default-vpc": Id(VPC, default) if default else "none",
        "max-instances": servers["instances"],
        "max-elastic-ips": networks.get("floatingip", -1),
        "vpc-max-elastic-ips": networks.get("floatingip", -1),
        "vpc-max-security-groups-per-interface": networks.get("security_group", -1),
    }
    for name in asked.attribute_name:
        if name not in values:
            raise wrong_value(name, "AttributeName", f"There are: {', '.join(values)}.")
    shown = [
        {
            "attributeName": name,
            "attributeValueSet": [
                {"attributeValue": str(value) if isinstance(value, int) else value}
            ],
        }
        for name, value in values.items()
        if name in asked.attribute_name or not asked.attribute_name
    ]
    return {"accountAttributeSet": shown}


ROUTES = (
    reads(describe_instance_types, DescribeInstanceTypes),
    reads(describe_instance_type_offerings, DescribeInstanceTypeOfferings),
    reads(describe_availability_zones, DescribeAvailabilityZones),
    reads(describe_regions, DescribeRegions),
    reads(describe_account_attributes, DescribeAccountAttributes),
)
