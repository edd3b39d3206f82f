"""Formats a token for the API, using only the roster."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from types import MappingProxyType
from typing import Any

from atoll.json_types import Json
from atoll.times import TimeFormat, format_time
from identity.rbac.roles import DOMAIN, PROJECT, SYSTEM
from identity.roster.bearer import Bearer, find_delegation, find_project, find_user
from identity.roster.entries import (
    EndpointEntry,
    EntryKind,
    ServiceEntry,
    VisibleEndpoints,
    unpack_catalog,
    unpack_fields,
)
from identity.roster.file import RosterView
from identity.tokens.claim import Claim

_PLACEHOLDER = re.compile(r"[$%]\((\w+)\)s")
_SAME_URLS: Mapping[str, str] = MappingProxyType({})


def token_body(
    view: RosterView,
    claim: Claim,
    bearer: Bearer,
    *,
    with_catalog: bool,
    urls: Mapping[str, str] = _SAME_URLS,
) -> Json:
    """Return a token's content, with user, roles and catalog as they are now."""
    body: Json = {
        "methods": list(claim.methods),
        "user": _user(view, bearer.user_id),
        "audit_ids": list(claim.audit_ids),
        "expires_at": format_time(claim.expires_s, TimeFormat.MICROSECONDS),
        "issued_at": format_time(claim.issued_s, TimeFormat.MICROSECONDS),
    }
    if not claim.target:
        return body
    body["roles"] = [role._asdict() for role in bearer.roles]
    if claim.target == SYSTEM:
        body["system"] = {"all": True}
    elif bearer.project is not None and claim.target.startswith(DOMAIN):
        body["domain"] = {"id": claim.target[1:], "name": bearer.project.name}
    elif bearer.project is not None:
        project = bearer.project
        body["project"] = {
            "domain": _domain(view, project.domain_id) if project.domain_id else None,
            "id": claim.target[1:],
            "name": project.name,
        }
        body["is_domain"] = not project.domain_id
    if claim.trust_id and bearer.delegation is not None:
        body["OS-TRUST:trust"] = {
            "id": claim.trust_id,
            "impersonation": bearer.delegation.is_impersonating,
            "trustee_user": {"id": bearer.delegation.bearer_id},
            "trustor_user": {"id": bearer.delegation.owner_id},
        }
    if claim.application_credential_id:
        body["application_credential"] = _application_credential(view, claim)
    if with_catalog:
        body["catalog"] = catalog_body(view, bearer.user_id, claim.target, urls)
    return body


def receipt_body(view: RosterView, claim: Claim) -> Json:
    """Return a receipt's content."""
    user = _user(view, claim.user_id)
    return {
        "methods": list(claim.methods),
        "user": {name: user[name] for name in ("id", "name", "domain") if name in user},
        "expires_at": format_time(claim.expires_s, TimeFormat.MICROSECONDS),
        "issued_at": format_time(claim.issued_s, TimeFormat.MICROSECONDS),
    }


def catalog_body(
    view: RosterView, user_id: str, target: str, urls: Mapping[str, str] = _SAME_URLS
) -> list[Json]:
    """Return the catalog that a user sees, with complete addresses.

    Args:
        view: a view of the roster.
        user_id: the user.
        target: the scope. Addresses that contain a project's id are left out if it is not a
            project.
        urls: replacements for stored addresses.
    """
    words = {"user_id": user_id}
    visible: VisibleEndpoints | None = None
    if target.startswith(PROJECT):
        words |= {"project_id": target[1:], "tenant_id": target[1:]}
        visible = view.find(EntryKind.SHOWN + target[1:], _read_visible)
    return [
        {
            "endpoints": list(_endpoints(service, visible, words, urls)),
            "id": service.id,
            "type": service.type,
            "name": service.name,
        }
        for service in view.find(EntryKind.CATALOG, unpack_catalog) or ()
    ]


def _read_visible(data: bytes) -> VisibleEndpoints:
    return VisibleEndpoints(*unpack_fields(data))  # type: ignore[arg-type]


def _endpoints(
    service: ServiceEntry,
    visible: VisibleEndpoints | None,
    words: Mapping[str, str],
    urls: Mapping[str, str],
) -> Iterable[Json]:
    for one in service.endpoints:
        if visible is not None and not _is_visible(service, one, visible):
            continue
        if words.keys() >= set(_PLACEHOLDER.findall(one.url)):
            yield {
                "id": one.id,
                "interface": one.interface,
                "region_id": one.region_id,
                "url": _PLACEHOLDER.sub(lambda match: words[match[1]], urls.get(one.url, one.url)),
                "region": one.region_id,
            }


def _is_visible(service: ServiceEntry, endpoint: EndpointEntry, visible: VisibleEndpoints) -> bool:
    facts: dict[str, Any] = {**endpoint._asdict(), "service_id": service.id, "enabled": "True"}
    return endpoint.id in visible.endpoint_ids or any(
        all(facts.get(name) == value for name, value in wanted) for wanted in visible.filters
    )


def _user(view: RosterView, user_id: str) -> Json:
    user = find_user(view, user_id)
    if user is None:  # deleted since the token was checked
        return {"id": user_id}
    expires_s = user.password_expires_s
    return {
        "domain": _domain(view, user.domain_id),
        "id": user_id,
        "name": user.name,
        "password_expires_at": None
        if expires_s is None
        else format_time(int(expires_s), TimeFormat.MICROSECONDS_NO_ZONE),
    }


def _domain(view: RosterView, domain_id: str) -> Json:
    domain = find_project(view, domain_id)
    return {"id": domain_id, "name": domain.name if domain is not None else ""}


def _application_credential(view: RosterView, claim: Claim) -> Json:
    delegation = find_delegation(view, claim.application_credential_id)
    body: Json = {"id": claim.application_credential_id}
    if delegation is not None:
        body |= {"name": delegation.name, "restricted": delegation.is_restricted}
        if delegation.access_rules:
            names = ("id", "service", "method", "path")
            body["access_rules"] = [
                dict(zip(names, rule, strict=True)) for rule in delegation.access_rules
            ]
    return body
