"""API discovery: versions, extensions and resource filters."""

from __future__ import annotations

from atoll.web import Call, Microversion, Microversions, ResponseBody, Route, version_document
from volume.api import attachments, backups, messages, snapshots, volumes
from volume.api.calls import VERSION, operation, transaction
from volume.api.groups import groups
from volume.facade import Volumes
from volume.service.transaction import Transaction

MICROVERSIONS = Microversions("volume", Microversion(3, 0), Microversion(3, 71))
_UPDATED = "2023-08-31T00:00:00Z"
_MEDIA_TYPE = "application/vnd.openstack.volume+json;version=3"
_EXTENSIONS = {
    "OS-SCH-HNT": "SchedulerHints",
    "backups": "Backups",
    "capabilities": "Capabilities",
    "cgsnapshots": "Cgsnapshots",
    "consistencygroups": "Consistencygroups",
    "os-admin-actions": "AdminActions",
    "os-availability-zone": "AvailabilityZones",
    "os-extended-services": "ExtendedServices",
    "os-extended-snapshot-attributes": "ExtendedSnapshotAttributes",
    "os-hosts": "Hosts",
    "os-image-create": "CreateVolumeExtension",
    "os-quota-class-sets": "QuotaClasses",
    "os-quota-sets": "Quotas",
    "os-services": "Services",
    "os-snapshot-actions": "SnapshotActions",
    "os-snapshot-manage": "SnapshotManage",
    "os-snapshot-unmanage": "SnapshotUnmanage",
    "os-types-extra-specs": "TypesExtraSpecs",
    "os-types-manage": "TypesManage",
    "os-used-limits": "UsedLimits",
    "os-vol-host-attr": "VolumeHostAttribute",
    "os-vol-image-meta": "VolumeImageMetadata",
    "os-vol-mig-status-attr": "VolumeMigStatusAttribute",
    "os-vol-tenant-attr": "VolumeTenantAttribute",
    "os-volume-actions": "VolumeActions",
    "os-volume-manage": "VolumeManage",
    "os-volume-transfer": "VolumeTransfer",
    "os-volume-type-access": "VolumeTypeAccess",
    "os-volume-unmanage": "VolumeUnmanage",
    "qos-specs": "Qos_specs_manage",
    "scheduler-stats": "Scheduler_stats",
}
_LISTERS = (
    *(subject.LISTER for subject in (volumes, snapshots, backups, attachments, messages, groups)),
    groups.SNAPSHOTS,
)
_FILTERS = {
    **{lister.plural[:-1]: lister.filters for lister in _LISTERS},
    "pool": ("name", "volume_type"),
    "volume_type": ("name", "is_public", "extra_specs"),
}


async def list_versions(_volumes: Volumes, call: Call[None]) -> ResponseBody:
    """List the versions of the API."""
    url = call.url(f"{VERSION}/")
    version = version_document(
        "v3.0", url, microversions=MICROVERSIONS, updated=_UPDATED, media_type=_MEDIA_TYPE
    )
    return {"versions": [version]}


@transaction
def list_extensions(_tx: Transaction, _call: Call[None]) -> ResponseBody:
    """List the extensions of the API."""
    view = [
        {"alias": alias, "name": name, "description": name, "updated": _UPDATED, "links": []}
        for alias, name in _EXTENSIONS.items()
    ]
    return {"extensions": view}


@transaction
def list_filters(_tx: Transaction, call: Call[None]) -> ResponseBody:
    """List the filters that each listing supports."""
    requested = call.query.get("resource")
    view = [{"resource": name, "filters": filters} for name, filters in _FILTERS.items()]
    return {"resource_filters": [one for one in view if requested in (None, one["resource"])]}


ROUTES = (
    Route("GET", "/", list_versions, "volume:look", status=300),
    Route("GET", VERSION, list_versions, "volume:look"),
    operation("GET extensions", list_extensions, "list_extensions"),
    operation("GET resource_filters", list_filters, "list_extensions", since=33),
)
