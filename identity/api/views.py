"""Which resources callers see in listings. A caller with a token for a domain sees that domain."""

from __future__ import annotations

from typing import Any

from atoll.json_types import Json
from atoll.listing import Listing, Page
from atoll.times import TimeFormat
from atoll.web import Call, Owner
from identity.defaults import DEFAULT_DOMAIN_ID
from identity.driver.query import where
from identity.service.users import PASSWORD_EXPIRY

ENTRIES_MAX = 10_000
"""Largest page of a listing, because python-openstackclient never requests a second page."""


def listing(
    *filters: str, also: tuple[str, ...] = (), sort: tuple[str, ...] = ("name", "id")
) -> Listing:
    """Return the supported filters and sort keys of a collection."""
    times = {PASSWORD_EXPIRY: TimeFormat.MICROSECONDS_NO_ZONE}
    return Listing(filters=filters, also=also, sort=sort, limit_max=ENTRIES_MAX, times=times)


PROJECTS = ("domain_id", "enabled", "name", "parent_id", "is_domain")
DOMAINS = ("name", "enabled")
USERS = ("domain_id", "enabled", "name", "default_project_id", PASSWORD_EXPIRY)
GROUPS = ("domain_id", "name")
ROLES = ("name", "domain_id")
ENDPOINTS = ("interface", "service_id", "region_id", "enabled")
"""The attributes by which these resources can be filtered in every listing."""


class _Domain(Owner):
    """Authorizes access to resources by their `domain_id`."""

    def judge(self, call: Call[Any], ref: Json) -> None:
        """Authorize the request against the resource's domain."""
        call.allow(domain=ref["domain_id"])

    def visible(self, call: Call[Any]) -> Page:
        """Authorize a listing, and restrict it to the caller's domain."""
        return own_domain(call)

    def named(self, call: Call[Any], ref: Json) -> Json:
        """Return a new resource's attributes with its domain filled in."""
        return {**ref, "domain_id": new_domain(call, ref)}


class _User(_Domain):
    """Authorizes access to users by their domain and their own id."""

    def judge(self, call: Call[Any], ref: Json) -> None:
        """Authorize the request against the user and the user's domain."""
        call.allow(domain=ref["domain_id"], user=ref["id"])


class _Anyone(Owner):
    """Authorizes access to global resources by the caller's role in the caller's own domain."""

    def judge(self, call: Call[Any], _ref: Json) -> None:
        """Authorize the request against the caller's own domain."""
        call.allow(domain=call.caller.domain_id)

    def visible(self, call: Call[Any]) -> Page:
        """Authorize a listing; it is not restricted."""
        call.allow(domain=call.caller.domain_id)
        return call.page


OF_DOMAIN, OF_USER, OF_ANYONE = _Domain(), _User(), _Anyone()


def own_domain(call: Call[Any]) -> Page:
    """Authorize a listing, and return its page restricted to the domain of the caller's token."""
    domain_id = call.caller.domain_id
    call.allow(domain=domain_id)
    return where(call.page, domain_id=domain_id) if domain_id else call.page


def new_domain(call: Call[Any], ref: dict[str, Any]) -> str:
    """Return a new resource's domain: the one in the request, the caller's, or the default."""
    return str(ref.get("domain_id") or call.caller.domain_id or DEFAULT_DOMAIN_ID)
