"""Which back end gets a new disk, and why the others were left out. Pure.

Extra specs are matched as in Cinder's "CapabilitiesFilter".
"""

from __future__ import annotations

import operator
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field, replace

from volume.errors import NoHostError, NoRoomError, UnfitTypeError
from volume.protocol import GIB

OVER_SUBSCRIPTION_MAX = 20
"""Thin volumes may add up to so many times a back end's size."""
BACKEND_NAME, ZONES = "volume_backend_name", "RESKEY:availability_zones"
CONSISTENT = "consistent_group_snapshot_enabled"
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
        is_enabled: whether it may get new disks.
        is_frozen: whether nothing may be created or deleted there.
        is_up: whether its agent was heard of lately.
        provisioned_bytes: the sizes of the volumes in its pool, added up.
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

    @property
    def host(self) -> str:
        """The machine."""
        return self.name.partition("@")[0]

    @property
    def pool(self) -> str:
        """The same for all back ends that have the same disks."""
        return self.cluster or self.name

    @property
    def shares_blocks(self) -> bool:
        """Whether clones take no time and no room, which those of a cluster do."""
        return bool(self.cluster)

    @property
    def capabilities(self) -> dict[str, object]:
        """What extra specs can ask for, in Cinder's names."""
        return {
            BACKEND_NAME: self.name.partition("@")[2],
            "vendor_name": "Atoll",
            "driver_version": "2",
            "storage_protocol": "nbd",
            "backend_state": "up" if self.is_up else "down",
            "total_capacity_gb": round(self.size_bytes / GIB, 2),
            "free_capacity_gb": round(self.free_bytes / GIB, 2),
            "provisioned_capacity_gb": self.provisioned_bytes // GIB,
            "max_over_subscription_ratio": OVER_SUBSCRIPTION_MAX,
            "reserved_percentage": 0,
            "thin_provisioning_support": True,
            "thick_provisioning_support": False,
            "online_extend_support": True,
            "QoS_support": True,
            "multiattach": bool(self.cluster),
            "replication_enabled": False,
            CONSISTENT: self.shares_blocks,
        }


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """What a disk needs. What is empty is no condition.

    Attributes:
        size_bytes: of room.
        specs: the extra specs of its type.
        zone: that it must be in.
        host: that must be able to serve it.
        within: pools that it must be in: those of its source, its group, and `same_host`.
        outside: pools that it must not be in: those of `different_host`.
    """

    size_bytes: int = 0
    specs: Mapping[str, str | None] = field(default_factory=dict)
    zone: str = ""
    host: str = ""
    within: Collection[str] = ()
    outside: Collection[str] = ()


def pool_name(backend: str) -> str:
    """Return what Cinder calls the one pool of a back end: "HOST@DRIVER#DRIVER"."""
    return f"{backend}#{backend.partition('@')[2]}"


def choose(backends: Collection[Backend], request: Request) -> Backend:
    """Return the back end with the most room among those that can have a disk.

    Raises:
        UnfitTypeError: none is what the extra specs ask for.
        NoRoomError: one could have a smaller disk.
        NoHostError: none can have it now. All give the reason for each back end.
    """
    if not backends:
        raise NoHostError("No host keeps volumes.")
    reasons = {one.name: _objection(one, request) for one in backends}
    if fit := [one for one in backends if not reasons[one.name]]:
        return max(fit, key=lambda one: one.free_bytes)
    told = "; ".join(f"{name} {reason}" for name, reason in reasons.items()) + "."
    if not all(_objection(one, replace(request, size_bytes=0)) for one in backends):
        raise NoRoomError(told)
    is_unfit = all(mismatch(one, request.specs) for one in backends)
    raise UnfitTypeError(told) if is_unfit else NoHostError(told)


def _objection(one: Backend, request: Request) -> str:
    """Return why a back end cannot have a disk, or nothing."""
    is_named = request.within or any(key.endswith(BACKEND_NAME) for key in request.specs)
    promised_bytes = one.provisioned_bytes + request.size_bytes
    needed_gib = -(-request.size_bytes // GIB)
    objections = (
        (request.zone not in ("", one.zone), f"is in the zone {one.zone}"),
        (request.host not in ("", one.host), f"is not on the host {request.host}"),
        (set(request.within) - {one.pool}, "does not have the volumes that it must be with"),
        (one.pool in request.outside, "has a volume that it must not be with"),
        (not (one.is_default or is_named), "takes only volumes whose type names it"),
        (one.is_frozen, "is frozen"),
        (not one.is_enabled, "is disabled"),
        (not one.is_up, "does not answer"),
        (
            one.free_bytes < request.size_bytes,
            f"has {one.free_bytes // GIB} GiB left, and {needed_gib} are needed",
        ),
        (
            promised_bytes > one.size_bytes * OVER_SUBSCRIPTION_MAX,
            f"would have volumes of more than {OVER_SUBSCRIPTION_MAX} times its size",
        ),
    )
    return mismatch(one, request.specs) or next((why for is_so, why in objections if is_so), "")


def mismatch(backend: Backend, specs: Mapping[str, str | None]) -> str:
    """Return which extra spec a back end does not meet, or nothing."""
    has = backend.capabilities
    for key, wanted in specs.items():
        name = key.removeprefix("capabilities:")
        if wanted is None:
            continue
        if key == ZONES and backend.zone not in map(str.strip, wanted.split(",")):
            return f"is in the zone {backend.zone}"
        if (key, wanted) == ("provisioning:type", "thick"):
            return "has thin volumes only"
        if ":" in name or (name in ("multiattach", CONSISTENT) and not matches(True, wanted)):
            continue  # no demand on the back end
        if name not in has:
            return f"has no capability {name}"
        if not matches(has[name], wanted):
            return f"has {name}={has[name]}, and the type asks for {wanted}"
    return ""


def matches(value: object, wanted: str) -> bool:
    """Return whether a capability meets an extra spec such as "<is> True" or ">= 10"."""
    match wanted.split():
        case ["<is>", truth]:
            return str(value).lower() == truth.lower()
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
    return str(value) == wanted
