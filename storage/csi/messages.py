"""The messages that the driver uses, with the field numbers of CSI 1.13 and of the kubelet.

Their classes are built from this table, so there is no generated code that is tied to a version of
protobuf. A field is `NUMBER NAME TYPE`; `*` repeats a type, and a message that is not listed is
empty. On the wire, an enumeration is an integer, and a map is a list of pairs.
"""

from __future__ import annotations

from functools import cache
from typing import Any, Final, TypeAlias

from google.protobuf import descriptor_pb2, message_factory

Message: TypeAlias = Any

_FIELDS: Final = {
    "Empty": "",
    "Pair": "1 key string, 2 value string",
    "Timestamp": "1 seconds int64",
    "Enum": "1 value int32",
    "Reference": "1 id string",
    "Range": "1 required_bytes int64, 2 limit_bytes int64",
    "Mount": "1 fs_type string, 2 mount_flags *string",
    "Capability": "1 block Empty, 2 mount Mount, 3 access_mode Enum",
    "Source": "1 snapshot Reference, 2 volume Reference",
    "Volume": "1 capacity_bytes int64, 2 volume_id string, 4 content_source Source",
    "VolumeEntry": "1 volume Volume",
    "Snapshot": """1 size_bytes int64, 2 snapshot_id string, 3 source_volume_id string,
        4 creation_time Timestamp, 5 ready_to_use bool""",
    "SnapshotEntry": "1 snapshot Snapshot",
    "Confirmed": "2 volume_capabilities *Capability",
    "Usage": "1 available int64, 2 total int64, 3 used int64, 4 unit int32",
    "PluginCapability": "1 service Enum, 2 volume_expansion Enum",
    "RpcCapability": "1 rpc Enum",
    # the kubelet's registration
    "GetInfoResponse": """1 type string, 2 name string, 3 endpoint string,
        4 supported_versions *string""",
    "NotifyRegistrationStatusRequest": "1 plugin_registered bool, 2 error string",
    # identity
    "GetPluginInfoResponse": "1 name string, 2 vendor_version string",
    "GetPluginCapabilitiesResponse": "1 capabilities *PluginCapability",
    # controller
    "ControllerGetCapabilitiesResponse": "1 capabilities *RpcCapability",
    "CreateVolumeRequest": """1 name string, 2 capacity_range Range,
        3 volume_capabilities *Capability, 4 parameters *Pair, 6 volume_content_source Source""",
    "CreateVolumeResponse": "1 volume Volume",
    "DeleteVolumeRequest": "1 volume_id string",
    "ControllerPublishVolumeRequest": """1 volume_id string, 2 node_id string,
        3 volume_capability Capability, 4 readonly bool""",
    "ControllerUnpublishVolumeRequest": "1 volume_id string, 2 node_id string",
    "ValidateVolumeCapabilitiesRequest": "1 volume_id string, 3 volume_capabilities *Capability",
    "ValidateVolumeCapabilitiesResponse": "1 confirmed Confirmed, 2 message string",
    "ListVolumesRequest": "1 max_entries int32, 2 starting_token string",
    "ListVolumesResponse": "1 entries *VolumeEntry, 2 next_token string",
    "GetCapacityResponse": "1 available_capacity int64",
    "CreateSnapshotRequest": "1 source_volume_id string, 2 name string, 4 parameters *Pair",
    "CreateSnapshotResponse": "1 snapshot Snapshot",
    "DeleteSnapshotRequest": "1 snapshot_id string",
    "ListSnapshotsRequest": """1 max_entries int32, 2 starting_token string,
        3 source_volume_id string, 4 snapshot_id string""",
    "ListSnapshotsResponse": "1 entries *SnapshotEntry, 2 next_token string",
    "ControllerExpandVolumeRequest": "1 volume_id string, 2 capacity_range Range",
    "ControllerExpandVolumeResponse": "1 capacity_bytes int64, 2 node_expansion_required bool",
    # node
    "NodeGetCapabilitiesResponse": "1 capabilities *RpcCapability",
    "NodeGetInfoResponse": "1 node_id string, 2 max_volumes_per_node int64",
    "NodeStageVolumeRequest": """1 volume_id string, 3 staging_target_path string,
        4 volume_capability Capability""",
    "NodeUnstageVolumeRequest": "1 volume_id string, 2 staging_target_path string",
    "NodePublishVolumeRequest": """1 volume_id string, 3 staging_target_path string,
        4 target_path string, 5 volume_capability Capability, 6 readonly bool""",
    "NodeUnpublishVolumeRequest": "1 volume_id string, 2 target_path string",
    "NodeGetVolumeStatsRequest": "1 volume_id string, 2 volume_path string",
    "NodeGetVolumeStatsResponse": "1 usage *Usage",
    "NodeExpandVolumeRequest": """1 volume_id string, 2 volume_path string, 3 capacity_range Range,
        4 staging_target_path string""",
    "NodeExpandVolumeResponse": "1 capacity_bytes int64",
}


def message_class(name: str) -> Any:
    """Return the class of a message."""
    return _classes()[name if name in _FIELDS else "Empty"]


@cache
def _classes() -> dict[str, Any]:
    file = descriptor_pb2.FileDescriptorProto(name="csi.proto", syntax="proto3")
    for message_name, fields in _FIELDS.items():
        message = file.message_type.add(name=message_name)
        for number, name, kind in map(str.split, filter(None, fields.split(","))):
            field = message.field.add(name=name, number=int(number))
            field.label = field.LABEL_REPEATED if kind[0] == "*" else field.LABEL_OPTIONAL
            if (kind := kind.lstrip("*")) in _FIELDS:
                field.type, field.type_name = field.TYPE_MESSAGE, f".{kind}"
            else:
                field.type = getattr(field, f"TYPE_{kind.upper()}")
    return dict(message_factory.GetMessages([file]))
