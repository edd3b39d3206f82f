"""Creates what every cloud has from its first start: a domain, roles, two projects and users."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from itertools import pairwise

from atoll.catalog import CatalogEndpoint
from identity.credentials.passwords import FOR_MACHINES, hash_secret
from identity.defaults import ADMIN, DEFAULT_DOMAIN_ID, DEMO, Passwords
from identity.driver.query import where
from identity.rbac.roles import PROJECT, SYSTEM
from identity.service import catalog, grants, limits, projects, roles, tokens, users
from identity.service.options import IMMUTABLE
from identity.service.tables import ENDPOINTS, REGIONS, SERVICES
from identity.service.transaction import Transaction

ROLE_CHAIN = ("admin", "manager", "member", "reader")
"""Each role implies the next one."""
OTHER_ROLES = ("service", "ResellerAdmin")
"""The roles of services that act for users, and of users with all rights in the store."""
INTERFACES = ("public", "internal", "admin")


def prepare(
    tx: Transaction,
    passwords: Passwords,
    region_id: str,
    places: Iterable[CatalogEndpoint],
    quotas: Mapping[str, Mapping[str, int]],
) -> None:
    """Create what a cloud needs, if it is missing, and enter the services into the catalog.

    It can be repeated safely: it does not undo what operators changed or deleted. The addresses of
    our own services in our own region follow the configuration until an operator changes them.
    """
    if not tokens.keys(tx):
        tokens.rotate_keys(tx)
        _create_first_users(tx, passwords)
    is_new_region = REGIONS.find(tx, region_id) is None
    if is_new_region:
        catalog.create_region(tx, {"id": region_id})
    for place in places:
        _register_endpoints(tx, region_id, place, is_new_region=is_new_region)
    for type_, declared in quotas.items():
        limits.declare(tx, type_, declared)


def _create_first_users(tx: Transaction, passwords: Passwords) -> None:
    domain_id = DEFAULT_DOMAIN_ID
    domain = {"name": "Default", "description": "The default domain"}
    projects.create_domain(tx, {"explicit_domain_id": domain_id, **domain})
    role_ids: dict[str, str] = {}
    for name in (*ROLE_CHAIN, *OTHER_ROLES):
        options = {IMMUTABLE: True}
        role_ids[name] = roles.create(tx, {"name": name, "options": options})["id"]
    for prior, implied in pairwise(ROLE_CHAIN):
        roles.imply(tx, role_ids[prior], role_ids[implied])
    for name, role, secret in (
        (DEMO, "member", passwords.demo),
        (ADMIN, "admin", passwords.admin),
    ):
        chosen_id = {"id": DEMO} if name == DEMO else {}
        project = projects.create(tx, {"name": name, "domain_id": domain_id, **chosen_id})
        password_hash = hash_secret(secret, FOR_MACHINES, tx.random)
        user = users.create(tx, {"name": name, "domain_id": domain_id}, password_hash)
        key = grants.GrantKey(user["id"], is_group=False, target=PROJECT + project["id"])
        targets = (key.target, PROJECT + DEMO, SYSTEM) if name == ADMIN else (key.target,)
        for target in targets:
            grants.grant(tx, key._replace(target=target), role_ids[role])


def _register_endpoints(
    tx: Transaction, region_id: str, place: CatalogEndpoint, *, is_new_region: bool
) -> None:
    """Enter a service's address into the catalog, unless an operator decided otherwise."""
    services = SERVICES.list(tx, where(type=place.type))
    new = {"type": place.type, "name": place.name}
    service = services[0] if services else catalog.create_service(tx, new)
    of_region = where(service_id=service["id"], region_id=region_id)
    known = {one["interface"]: one for one in ENDPOINTS.list(tx, of_region)}
    for interface in INTERFACES:
        url = place.at(interface)
        old = known.get(interface)
        if old is not None:
            if old["url"] != url and catalog.is_published(tx, old):
                catalog.update_endpoint(tx, old["id"], {"url": url})
                catalog.publish(tx, old["id"], url)
        elif is_new_region or not services:  # otherwise an operator deleted it
            endpoint = {"service_id": service["id"], "region_id": region_id, "url": url}
            created = catalog.create_endpoint(tx, {"interface": interface, **endpoint})
            catalog.publish(tx, created["id"], url)
