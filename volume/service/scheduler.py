"""Chooses the back end for a new disk, and explains why others were rejected. Does no I/O.

Extra specs are matched as in Cinder's "CapabilitiesFilter".
"""

from __future__ import annotations

import operator
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field, replace

from volume.errors import NoCapacityError, NoHostError, UnmatchedTypeError
from volume.protocol import GIB
from volume.settings import OVER_SUBSCRIPTION_RATIO

FREE_FRACTION_MIN = 0.2
"""A pool with less free space than this is at risk, if its volumes are larger than it is."""
BACKEND_NAME, ZONES = "volume_backend_name", "RESKEY:availability_zones"
CONSISTENT = "consistent_group_snapshot_enabled"
ENCRYPTION = "encryption_support"
ENCRYPTING: Mapping[str, str] = {ENCRYPTION: "<is> True"}
"""The extra specs that an encrypted disk implies."""
_COMPARISONS: Mapping[str, Callable[..., bool]] = {
    "=": operator.ge,
    "==": operator.eq,
    "!=": operator.ne,
    ">=": operator.ge,
    "<=": operator.le,
    ">": operator.gt,
    "<": operator.lt,
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Backend:
    """A driver on a host; see `volume.protocol.Report`.

    Attributes:
        is_enabled: whether it takes new disks.
        is_frozen: whether creating and deleting disks on it is forbidden.
        is_up: whether its agent has reported recently.
        heard_ms: the time of its last report.
        provisioned_bytes: the total size of the volumes in its pool.
        over_subscription_ratio: how many times its size the volumes may total.
    """

    name: str
    cluster: str = ""
    zone: str = ""
    is_default: bool = True
    is_enabled: bool = True
    disabled_reason: str = ""
    is_frozen: bool = False
    is_up: bool = True
    heard_ms: int = 0
    size_bytes: int
    free_bytes: int
    provisioned_bytes: int = 0
    over_subscription_ratio: float = OVER_SUBSCRIPTION_RATIO

    @property
    def host(self) -> str:
        """The name of the host that runs the back end."""
        return self.name.partition("@")[0]

    @property
    def pool(self) -> str:
        """The name common to all back ends that share these disks."""
        return self.cluster or self.name

    @property
    def shares_blocks(self) -> bool:
        """Whether clones are instant and take no capacity, as in a cluster."""
        return bool(self.cluster)

    @property
    def is_at_risk(self) -> bool:
        """Whether it is over-provisioned and low on space, so that guests may soon fill it."""
        is_low = self.free_bytes < self.size_bytes * FREE_FRACTION_MIN
        return is_low and self.provisioned_bytes > self.size_bytes

    @property
    def capabilities(self) -> dict[str, object]:
        """The capabilities that extra specs are matched against, under Cinder's names."""
        return {
            BACKEND_NAME: self.name.partition("@")[2],
            "vendor_name": "Atoll",
            "driver_version": "2",
            "storage_protocol": "nbd",
            "backend_state": "up" if self.is_up else "down",
            "total_capacity_gb": round(self.size_bytes / GIB, 2),
            "free_capacity_gb": round(self.free_bytes / GIB, 2),
            "provisioned_capacity_gb": self.provisioned_bytes // GIB,
            "max_over_subscription_ratio": self.over_subscription_ratio,
            "reserved_percentage": 0,
            "thin_provisioning_support": True,
            "thick_provisioning_support": False,
            "online_extend_support": True,
            "QoS_support": True,
            "multiattach": bool(self.cluster),
            ENCRYPTION: bool(self.cluster),
            "replication_enabled": False,
            CONSISTENT: self.shares_blocks,
        }


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """The requirements of a new disk. An empty field is no constraint.

    Attributes:
        data_bytes: how much of a thin disk is written at once; None if it may be all of it.
        specs: the extra specs of its volume type.
        host: a host that must be able to export the disk.
        within: required pools, from its source, its group and the hint `same_host`.
        outside: forbidden pools, from the hint `different_host`.
    """

    size_bytes: int = 0
    data_bytes: int | None = None
    specs: Mapping[str, str | None] = field(default_factory=dict)
    zone: str = ""
    host: str = ""
    within: Collection[str] = ()
    outside: Collection[str] = ()


def pool_name(backend: str) -> str:
    """Return Cinder's name for a back end's only pool: "HOST@DRIVER#DRIVER"."""
    return f"{backend}#{backend.partition('@')[2]}"


def choose(backends: Collection[Backend], request: Request) -> Backend:
    """Return the suitable back end with the most free capacity.

    Each error lists why each back end was rejected.

    Raises:
        UnmatchedTypeError: no back end matches the extra specs.
        NoCapacityError: only the disk's size is in the way.
        NoHostError: no back end is suitable for another reason.
    """
    if not backends:
        raise NoHostError("No host runs a volume back end.")
    reasons = {one.name: _rejection(one, request) for one in backends}
    if fit := [one for one in backends if not reasons[one.name]]:
        return max(fit, key=lambda one: one.free_bytes)
    message = "; ".join(f"{name} {reason}" for name, reason in reasons.items()) + "."
    if not all(_rejection(one, replace(request, size_bytes=0)) for one in backends):
        raise NoCapacityError(message)
    is_unfit = all(mismatch(one, request.specs) for one in backends)
    raise UnmatchedTypeError(message) if is_unfit else NoHostError(message)


def _rejection(backend: Backend, request: Request) -> str:
    """Return why a back end cannot take a disk, or "" if it can."""
    is_named = request.within or any(
        key.endswith((BACKEND_NAME, ENCRYPTION)) for key in request.specs
    )
    promised_bytes = backend.provisioned_bytes + request.size_bytes
    needed_bytes, ratio = request.size_bytes, backend.over_subscription_ratio
    size_gib = backend.size_bytes // GIB
    if request.data_bytes is not None:
        needed_bytes = min(needed_bytes, max(request.data_bytes, GIB))
    objections = (
        (request.zone not in ("", backend.zone), f"is in the zone {backend.zone}"),
        (request.host not in ("", backend.host), f"is not on the host {request.host}"),
        (set(request.within) - {backend.pool}, "does not have the volumes that it must be with"),
        (backend.pool in request.outside, "has a volume that it must not be with"),
        (not (backend.is_default or is_named), "takes only volumes whose type names it"),
        (backend.is_frozen, "is frozen"),
        (not backend.is_enabled, "is disabled"),
        (not backend.is_up, "does not respond"),
        (
            backend.free_bytes < needed_bytes,
            f"has {backend.free_bytes // GIB} GiB left, and {-(-needed_bytes // GIB)} are needed",
        ),
        (
            promised_bytes > backend.size_bytes * ratio,
            f"would have volumes of more than {ratio:g} times its size of {size_gib} GiB",
        ),
    )
    return mismatch(backend, request.specs) or next(
        (reason for applies, reason in objections if applies), ""
    )


def mismatch(backend: Backend, specs: Mapping[str, str | None]) -> str:
    """Return how a back end fails to match the extra specs, or "" if it matches."""
    capabilities = backend.capabilities
    for key, spec in specs.items():
        name = key.removeprefix("capabilities:")
        if spec is None:
            continue
        if key == ZONES and backend.zone not in map(str.strip, spec.split(",")):
            return f"is in the zone {backend.zone}"
        if (key, spec) == ("provisioning:type", "thick"):
            return "has thin volumes only"
        if ":" in name or (name in ("multiattach", CONSISTENT) and not matches(True, spec)):
            continue  # not a requirement on the back end
        if name not in capabilities:
            return f"has no capability {name}"
        if not matches(capabilities[name], spec):
            return f"has {name}={capabilities[name]}, and the type asks for {spec}"
    return ""


def matches(value: object, spec: str) -> bool:
    """Return whether a capability meets an extra spec such as "<is> True" or ">= 10"."""
    match spec.split():
        case ["<is>", boolean]:
            return str(value).lower() == boolean.lower()
        case ["<in>", part]:
            return part in str(value)
        case ["<or>", *choices]:
            return str(value) in choices[::2]
        case [sign, text] if sign[0] == "s" and sign[1:] in _COMPARISONS:
            return _COMPARISONS[sign[1:]](str(value), text)
        case [sign, number] if sign in _COMPARISONS:
            try:
                return _COMPARISONS[sign](float(str(value)), float(number))
            except ValueError:
                return False
    return str(value) == spec
