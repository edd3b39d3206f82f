"""Version discovery and the list of extensions."""

from __future__ import annotations

import re

from atoll.json_types import Json
from atoll.web import Call, Microversion, Microversions, ResponseBody, Route, version_document
from compute.api.calls import VERSION
from compute.errors import NotFoundError
from compute.facade import Compute

MICROVERSIONS = Microversions(
    "compute", Microversion(2, 1), Microversion(2, 96), "x-openstack-nova-api-version"
)
_LEGACY = "/v2"
_ROOT = re.compile(r"^/v2(\.1)?(/[0-9a-f]{32}(?=/|$)|(?=/.))")
_UPDATED = "2013-07-23T11:33:21Z"
_MEDIA_TYPE = "application/vnd.openstack.compute+json"
EXTENSIONS = {
    "NMN": "Multinic",
    "OS-DCF": "DiskConfig",
    "OS-EXT-AZ": "ExtendedAvailabilityZone",
    "OS-EXT-IPS": "ExtendedIps",
    "OS-EXT-IPS-MAC": "ExtendedIpsMac",
    "OS-EXT-SRV-ATTR": "ExtendedServerAttributes",
    "OS-EXT-STS": "ExtendedStatus",
    "OS-FLV-EXT-DATA": "FlavorExtraData",
    "OS-SCH-HNT": "SchedulerHints",
    "OS-SRV-USG": "ServerUsage",
    "os-admin-actions": "AdminActions",
    "os-aggregates": "Aggregates",
    "os-attach-interfaces": "AttachInterfaces",
    "os-availability-zone": "AvailabilityZone",
    "os-block-device-mapping-v2-boot": "BlockDeviceMappingV2Boot",
    "os-config-drive": "ConfigDrive",
    "os-consoles": "Consoles",
    "os-console-output": "ConsoleOutput",
    "os-deferred-delete": "DeferredDelete",
    "os-evacuate": "Evacuate",
    "os-extended-volumes": "ExtendedVolumes",
    "os-flavor-access": "FlavorAccess",
    "os-flavor-extra-specs": "FlavorExtraSpecs",
    "os-flavor-manage": "FlavorManage",
    "os-hosts": "Hosts",
    "os-hypervisors": "Hypervisors",
    "os-instance-actions": "InstanceActions",
    "os-keypairs": "Keypairs",
    "os-migrations": "Migrations",
    "os-quota-sets": "Quotas",
    "os-rescue": "Rescue",
    "os-security-groups": "SecurityGroups",
    "os-server-groups": "ServerGroups",
    "os-services": "Services",
    "os-shelve": "Shelve",
    "os-simple-tenant-usage": "SimpleTenantUsage",
    "os-user-data": "UserData",
    "os-volumes": "Volumes",
}
"""The supported former extensions of Nova: their names, by alias."""


def canonical_path(path: str) -> str:
    """Rewrite older clients' paths, which begin with /v2 or include a project id, to /v2.1."""
    return _ROOT.sub(VERSION, path)


def _version(call: Call[None], media_type: str = "") -> Json:
    url = call.url(f"{VERSION}/")
    return version_document(
        "v2.1", url, microversions=MICROVERSIONS, updated=_UPDATED, media_type=media_type
    )


def _legacy_version(call: Call[None], media_type: str = "") -> Json:
    url = call.url(f"{_LEGACY}/")
    document = version_document("v2.0", url, "DEPRECATED", updated=_UPDATED, media_type=media_type)
    return document | {"version": "", "min_version": ""}


async def list_versions(_compute: Compute, call: Call[None]) -> ResponseBody:
    """List the versions of the API."""
    return {"versions": [_legacy_version(call), _version(call)]}


async def get_version(_compute: Compute, call: Call[None]) -> ResponseBody:
    """Show this version of the API."""
    return {"version": _version(call, f"{_MEDIA_TYPE};version=2.1")}


async def get_legacy_version(_compute: Compute, call: Call[None]) -> ResponseBody:
    """Show version 2.0, which is an alias of microversion 2.1."""
    return {"version": _legacy_version(call, f"{_MEDIA_TYPE};version=2")}


async def list_extensions(_compute: Compute, call: Call[None]) -> ResponseBody:
    """List the extensions of the API."""
    call.allow()
    return {"extensions": [_extension(alias) for alias in EXTENSIONS]}


async def get_extension(_compute: Compute, call: Call[None]) -> ResponseBody:
    """Show an extension of the API."""
    call.allow()
    alias = call.path["alias"]
    if alias not in EXTENSIONS:
        raise NotFoundError("The resource could not be found.")
    return {"extension": _extension(alias)}


def _extension(alias: str) -> Json:
    return {
        "alias": alias,
        "name": EXTENSIONS[alias],
        "description": "",
        "links": [],
        "namespace": "http://docs.openstack.org/compute/ext/fake_xml",
        "updated": "2014-12-03T00:00:00Z",
    }


ROUTES = (
    Route("GET", "/", list_versions, "compute:look"),
    Route("GET", _LEGACY, get_legacy_version, "compute:look"),
    Route("GET", VERSION, get_version, "compute:look"),
    Route("GET", f"{VERSION}/extensions", list_extensions, "compute:list_extensions"),
    Route("GET", f"{VERSION}/extensions/{{alias}}", get_extension, "compute:list_extensions"),
)
