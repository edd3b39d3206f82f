"""The released path of `compute.protocol.desired_state`; this module only forwards."""

from compute.protocol.desired_state import (
    CHANGED,
    CONTROL,
    DEVICES_MAX,
    DRIVES,
    FENCE_S,
    MEMORY_STEP_MIB,
    CloudId,
    Count,
    Disk,
    Document,
    Guest,
    Id,
    Migration,
    Power,
    dump,
    parse,
)

__all__ = [
    "CHANGED",
    "CONTROL",
    "DEVICES_MAX",
    "DRIVES",
    "FENCE_S",
    "MEMORY_STEP_MIB",
    "CloudId",
    "Count",
    "Disk",
    "Document",
    "Guest",
    "Id",
    "Migration",
    "Power",
    "dump",
    "parse",
]
