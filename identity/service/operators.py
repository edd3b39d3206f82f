"""The operations of `atoll identity`, on users and projects of the default domain."""

from __future__ import annotations

from pathlib import Path

from atoll.errors import OperatorError
from identity.credentials.passwords import FOR_MACHINES, FOR_PEOPLE, Cost, hash_secret
from identity.defaults import (
    ADMIN,
    DEFAULT_DOMAIN_ID,
    DEMO,
    NAME_LENGTH_MAX,
    SHORT_NAME_LENGTH_MAX,
)
from identity.driver.query import where
from identity.errors import InvalidError, NotFoundError
from identity.rbac.roles import PROJECT, SYSTEM
from identity.service import grants, projects, tokens, users
from identity.service.records import Project, UserView
from identity.service.tables import ROLES
from identity.service.transaction import Transaction


def check_started(tx: Transaction, data: Path) -> None:
    """Check that identity has run here at least once.

    Raises:
        OperatorError: it has not.
    """
    if not tokens.keys(tx):
        raise OperatorError(f"{data}: identity never ran here; start it with: atoll up")


def users_of_default_domain(tx: Transaction) -> list[UserView]:
    """Return the default domain's users, sorted by name."""
    return users.list_all(tx, where(domain_id=DEFAULT_DOMAIN_ID))


def projects_of_default_domain(tx: Transaction) -> list[Project]:
    """Return the default domain's projects, sorted by name."""
    return projects.list_all(tx, where(domain_id=DEFAULT_DOMAIN_ID))


def create_project(tx: Transaction, name: str) -> str:
    """Create a project and return its id."""
    _check_name(name, SHORT_NAME_LENGTH_MAX)
    return projects.create(tx, {"name": name, "domain_id": DEFAULT_DOMAIN_ID})["id"]


def create_user(tx: Transaction, name: str, password: str, project: str | None, role: str) -> str:
    """Create a user, and grant a role if a project is given; return the user's id."""
    _check_name(name, NAME_LENGTH_MAX)
    ref = {"name": name, "domain_id": DEFAULT_DOMAIN_ID}
    user_id = users.create(tx, ref, _hash(tx, password))["id"]
    if project is not None:
        row = projects.named(tx, DEFAULT_DOMAIN_ID, project)
        _grant(tx, user_id, PROJECT + row["id"], role)
    return user_id


def set_password(tx: Transaction, name: str, password: str) -> None:
    """Set a user's password."""
    users.update(tx, _user_id(tx, name), {}, _hash(tx, password))


def restore_admin(tx: Transaction, password: str) -> None:
    """Restore the first administrator's role, and set the password."""
    password_hash = hash_secret(password, FOR_MACHINES, tx.random)
    try:
        user_id = _user_id(tx, ADMIN)
    except NotFoundError:
        ref = {"name": ADMIN, "domain_id": DEFAULT_DOMAIN_ID}
        user_id = users.create(tx, ref, password_hash)["id"]
    users.update(tx, user_id, {"enabled": True}, password_hash)
    grant_administration(tx, user_id)


def grant_administration(tx: Transaction, user_id: str) -> None:
    """Give a user the roles of the first administrator."""
    for target in (SYSTEM, *_targets_of(tx, (ADMIN, DEMO))):
        _grant(tx, user_id, target, ADMIN)


def _check_name(name: str, length_max: int) -> None:
    if not name.strip() or len(name) > length_max:
        raise InvalidError(f"A name must have 1 to {length_max} characters, and not only spaces.")


def _targets_of(tx: Transaction, names: tuple[str, ...]) -> list[str]:
    rows = projects_of_default_domain(tx)
    return [PROJECT + one["id"] for one in rows if one["name"] in names]


def _grant(tx: Transaction, user_id: str, target: str, role: str) -> None:
    roles = ROLES.list(tx, where(name=role))
    if not roles:
        raise NotFoundError("role", role)
    grants.grant(tx, grants.GrantKey(user_id, is_group=False, target=target), roles[0]["id"])


def _user_id(tx: Transaction, name: str) -> str:
    user = tx.directory.user_named(DEFAULT_DOMAIN_ID, name)
    if user is None:
        raise NotFoundError("user", name)
    return user.id


def _hash(tx: Transaction, password: str) -> str:
    users.check_new_password(password, tx.settings)
    cost = Cost(tx.settings.password_cost_log2, FOR_PEOPLE.r, FOR_PEOPLE.p)
    return hash_secret(password, cost, tx.random)
