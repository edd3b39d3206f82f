"""EBS volume types. AWS's own are Cinder's default type under another name.

A Cinder type of the same name replaces them. IOPS and throughput are validated and reported as in
AWS, but only the QoS of a Cinder type limits a volume.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, Protocol

from atoll.failures import InvalidError
from compute.ec2.account import Account
from compute.ec2.errors import Ec2Error, invalid_value
from compute.ec2.options import VolumeOptions

STANDARD: Final = "standard"
"""EC2's name for the default volume type."""
GP2, GP3 = "gp2", "gp3"
UNENCRYPTED_TAG: Final = {
    "aws:atoll:encryption": "recorded only; Atoll does not encrypt this volume"
}
_RANGES: Final[Mapping[str, Mapping[str, tuple[int, int]]]] = {
    GP2: {},
    # Below the baseline too, because Terraform may repeat a gp2 volume's IOPS for gp3.
    GP3: {"Iops": (100, 80_000), "Throughput": (125, 2000)},
    "io1": {"Iops": (100, 64_000)},
    "io2": {"Iops": (100, 256_000)},
    "st1": {},
    "sc1": {},
    STANDARD: {},
}
_PROVISIONED: Final = ("io1", "io2")
_GP3_IOPS: Final = 3000
_GP2_IOPS_PER_GIB, _GP2_IOPS_MIN, _GP2_IOPS_MAX = 3, 100, 16_000


class Performance(Protocol):
    """The parameters that choose a type and its performance; 0 is the type's default."""

    volume_type: str
    iops: int
    throughput: int


async def choose_type(
    account: Account,
    params: Performance,
    default: str,
    *,
    is_encrypted: bool = False,
    snapshot_id: str = "",
) -> tuple[str | None, VolumeOptions]:
    """Return the Cinder type of a volume, or None for the default, and the options to store.

    Raises:
        Ec2Error: the type does not exist, or does not have the requested performance.
    """
    name, natives = params.volume_type or default, await account.volumes.type_names()
    if name not in (*_RANGES, *natives):
        valid = ", ".join(dict.fromkeys((*_RANGES, *natives)))
        raise invalid_value(name, "VolumeType", f"Valid types: {valid}.")
    if name in _PROVISIONED and not params.iops and name not in (default, *natives):
        message = f"The parameter Iops must be specified for {name} volumes."
        raise Ec2Error("InvalidParameterCombination", message)
    for parameter, value in (("Iops", params.iops), ("Throughput", params.throughput)):
        low, high = _RANGES.get(name, {}).get(parameter, (0, 0))
        if value and not high:
            message = f"The parameter {parameter} is not supported for {name} volumes."
            raise Ec2Error("InvalidParameterCombination", message)
        if value and not low <= value <= high:
            raise invalid_value(value, parameter, f"It must be from {low} to {high}.")
    options = VolumeOptions(
        type="" if name in natives else name, iops=params.iops, throughput=params.throughput
    )
    native = name if name in natives else None
    if is_encrypted:
        options["encrypted"] = True
        if not account.ec2.settings.accepts_encrypted:
            try:
                native = await account.volumes.encrypted_type(native, snapshot_id)
            except InvalidError as error:
                raise Ec2Error("UnsupportedOperation", str(error)) from error
    return native, options


def show_type(native: str | None, size_gib: int, options: VolumeOptions) -> Mapping[str, Any]:
    """Return a volume's `volumeType`, `iops` and `throughput`."""
    name = options.get("type") or (STANDARD if native is None else native)
    iops = throughput = None
    if name == GP3:
        iops = options.get("iops") or _GP3_IOPS
        throughput = options.get("throughput") or _RANGES[GP3]["Throughput"][0]
    elif name in _PROVISIONED:
        iops = options.get("iops") or None
    elif name == GP2:
        iops = min(max(size_gib * _GP2_IOPS_PER_GIB, _GP2_IOPS_MIN), _GP2_IOPS_MAX)
    return {"volumeType": name, "iops": iops, "throughput": throughput}
