"""Flavors of routers. Their service profiles choose the driver, of which there is one."""

from __future__ import annotations

from sqlalchemy import true

from net import model
from net.errors import (
    AlreadyThere,
    BadRequest,
    FlavorInUse,
    FlavorNotFound,
    ProfileInUse,
    ProfileNotFound,
)
from net.service.kinds import Kind
from net.service.work import Ref, Work

FLAVORS = Kind("flavor", model.flavors, lost=FlavorNotFound, also=lambda _work: true())
PROFILES = Kind("service profile", model.service_profiles, lost=ProfileNotFound)


def remove(work: Work, row: Ref) -> None:
    """Delete a flavor that no router has."""
    if work.count(model.routers, flavor_id=row["id"]):
        raise FlavorInUse(row["id"])
    FLAVORS.remove(work, row)


def remove_profile(work: Work, row: Ref) -> None:
    """Delete a service profile that no flavor has."""
    if any(row["id"] in one["service_profiles"] for one in work.where(FLAVORS.table)):
        raise ProfileInUse(row["id"])
    PROFILES.remove(work, row)


def bind(work: Work, flavor_id: str, profile_id: str) -> None:
    """Give a flavor a service profile."""
    row, profile = FLAVORS.own(work, flavor_id), PROFILES.see(work, profile_id)
    if profile["id"] in row["service_profiles"]:
        raise AlreadyThere("binding of this flavor and service profile")
    FLAVORS.change(work, row, {"service_profiles": [*row["service_profiles"], profile["id"]]})


def unbind(work: Work, flavor_id: str, profile_id: str) -> None:
    """Take a service profile from a flavor."""
    row = FLAVORS.own(work, flavor_id)
    kept = [one for one in row["service_profiles"] if one != profile_id]
    if kept == row["service_profiles"]:
        raise ProfileNotFound(profile_id)
    FLAVORS.change(work, row, {"service_profiles": kept})


def check_usable(work: Work, flavor_id: str) -> None:
    """See that a new router can have a flavor."""
    row = FLAVORS.see(work, flavor_id)
    profiles = work.by_id(PROFILES.table, row["service_profiles"]).values()
    if not row["enabled"]:
        raise BadRequest("router", f"Flavor {flavor_id} is not enabled")
    if not any(one["enabled"] for one in profiles):
        raise BadRequest("router", f"Flavor {flavor_id} has no enabled service profile")
