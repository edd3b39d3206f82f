"""Address groups: named sets of ranges, for rules of security groups to admit."""

from __future__ import annotations

from collections.abc import Iterable

from sqlalchemy import select

from net import model
from net.errors import AddressesExist, AddressesNotFound, AddressGroupInUse, TooMany
from net.service.groups import ADDRESS_GROUPS, touch_users
from net.service.ip import parse_range
from net.service.work import Ref, Work

ADDRESSES_MAX = 5000


def create(work: Work, ref: Ref) -> Ref:
    """Make an address group."""
    work.check_quota("address_group", model.address_groups, ref["project_id"])
    return ADDRESS_GROUPS.create(
        work, {**ref, "addresses": sorted(_ranges(ref.get("addresses") or ()))}
    )


def remove(work: Work, row: Ref) -> None:
    """Delete an address group that no rule names."""
    if work.count(model.rules, remote_address_group_id=row["id"]):
        raise AddressGroupInUse(row["id"])
    ADDRESS_GROUPS.delete(work, row["id"])


def add_addresses(work: Work, row: Ref, ref: Ref) -> Ref:
    """Add addresses to an address group."""
    if there := _ranges(ref["addresses"]) & set(row["addresses"]):
        raise AddressesExist(sorted(there), row["id"])
    return _keep(work, row, _ranges(row["addresses"] + ref["addresses"]))


def remove_addresses(work: Work, row: Ref, ref: Ref) -> Ref:
    """Take addresses from an address group."""
    ended = _ranges(ref["addresses"])
    if missing := ended - set(row["addresses"]):
        raise AddressesNotFound(sorted(missing), row["id"])
    return _keep(work, row, set(row["addresses"]) - ended)


def _keep(work: Work, row: Ref, ranges: set[str]) -> Ref:
    users = select(model.rules.c.security_group_id).filter_by(remote_address_group_id=row["id"])
    touch_users(work, work.column(users))
    changed = ADDRESS_GROUPS.change(work, row, {"addresses": sorted(ranges)})
    return {"address_group": ADDRESS_GROUPS.show(work, [changed])[0]}


def _ranges(texts: Iterable[str]) -> set[str]:
    ranges = {str(parse_range(text)) for text in texts}
    if len(ranges) > ADDRESSES_MAX:
        raise TooMany("group", ADDRESSES_MAX, "addresses")
    return ranges
