"""Application credentials give a program a user's rights in one project, with a separate secret."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from sqlalchemy import delete as delete_from
from sqlalchemy import func, insert, select
from sqlalchemy.exc import IntegrityError

from atoll.json_types import Json
from atoll.listing import Page
from atoll.sql.integrity import is_duplicate
from atoll.sql.paging import by_name, narrowed, read_page
from atoll.times import TimeFormat, format_time, parse_time
from identity.driver.query import ALL, where
from identity.errors import ForbiddenError, InvalidError, NotFoundError, duplicate
from identity.model.delegation import (
    ApplicationCredentialRow,
    access_rules,
    application_credential_rules,
    application_credentials,
)
from identity.roster.entries import EntryKind
from identity.service.records import ApplicationCredential
from identity.service.role_names import named_roles
from identity.service.tables import ROLES
from identity.service.transaction import Transaction

SECRET_RANDOM_BYTES = 64


def create(
    tx: Transaction,
    ref: Json,
    user_id: str,
    project_id: str,
    token_roles: Iterable[str],
    secret_hash: str,
) -> ApplicationCredential:
    """Create an application credential that gives a user's rights in a project.

    Args:
        ref: the attributes in the request.
        token_roles: the ids of the roles of the caller's token.

    Raises:
        InvalidError: it contains a role that the token does not have, or has already expired.
        ForbiddenError: the user has too many.
        ConflictError: the name is taken.
    """
    _check_count(tx, user_id)
    role_ids = named_roles(tx, ref["roles"]) if ref.get("roles") else sorted(token_roles)
    if not set(role_ids) <= set(token_roles):
        raise InvalidError(
            "Invalid application credential: Cannot create an application credential with "
            "unassigned role"
        )
    row: ApplicationCredentialRow = {
        "id": tx.new_id(),
        "name": ref["name"],
        "user_id": user_id,
        "project_id": project_id,
        "description": ref.get("description"),
        "secret_hash": secret_hash,
        "role_ids": " ".join(role_ids),
        "expires_s": _expiry(ref.get("expires_at"), tx.now_s),
        "unrestricted": bool(ref.get("unrestricted")),
    }
    try:
        tx.connection.execute(insert(application_credentials).values(row))
    except IntegrityError as error:
        if not is_duplicate(error):
            raise
        raise duplicate("application_credential", ref["name"]) from error
    for rule in ref.get("access_rules") or ():
        link = {
            "application_credential_id": row["id"],
            "access_rule_id": _rule(tx, user_id, rule),
        }
        tx.connection.execute(insert(application_credential_rules).values(link))
    tx.stale.add(EntryKind.DELEGATION + row["id"])
    return get(tx, row["id"])


def get(tx: Transaction, credential_id: str) -> ApplicationCredential:
    """Return an application credential, without its secret.

    Raises:
        NotFoundError: it does not exist.
    """
    row = tx.find(application_credentials, credential_id)
    if row is None:
        raise NotFoundError("Application Credential", credential_id)
    return _show(tx, row)


def of_user(tx: Transaction, user_id: str, page: Page = ALL) -> list[ApplicationCredential]:
    """Return a user's application credentials by name."""
    is_users = application_credentials.c.user_id == user_id
    table = application_credentials
    statement = select(table).where(is_users)
    query = narrowed(tx.connection, statement, table, by_name(page, table)).limit(page.limit)
    return [_show(tx, row) for row in tx.rows(query, ApplicationCredentialRow)]


def delete(tx: Transaction, credential_id: str) -> None:
    """Delete an application credential; its tokens are invalid from now on.

    Raises:
        NotFoundError: it does not exist.
    """
    get(tx, credential_id)
    is_row = application_credentials.c.id == credential_id
    tx.connection.execute(delete_from(application_credentials).where(is_row))
    tx.stale.add(EntryKind.DELEGATION + credential_id)


def rules_of(tx: Transaction, credential_id: str) -> tuple[tuple[str, str, str, str], ...]:
    """Return the access rules of an application credential: id, service, method and path."""
    links = application_credential_rules.c
    statement = (
        select(access_rules)
        .join(application_credential_rules, links.access_rule_id == access_rules.c.id)
        .where(links.application_credential_id == credential_id)
        .order_by(access_rules.c.id)
    )
    rows = tx.connection.execute(statement)
    return tuple((row.id, row.service, row.method, row.path) for row in rows)


def list_rules(tx: Transaction, user_id: str, page: Page = ALL) -> list[Json]:
    """Return a user's access rules."""
    statement = select(access_rules).where(access_rules.c.user_id == user_id)
    rows = read_page(tx.connection, statement, access_rules, page).entries
    return [_show_rule(row) for row in rows]


def get_rule(tx: Transaction, user_id: str, rule_id: str) -> Json:
    """Return an access rule of a user.

    Raises:
        NotFoundError: it does not exist.
    """
    rules = list_rules(tx, user_id, where(id=rule_id))
    if not rules:
        raise NotFoundError("Access Rule", rule_id)
    return rules[0]


def delete_rule(tx: Transaction, user_id: str, rule_id: str) -> None:
    """Delete an access rule.

    Raises:
        NotFoundError: it does not exist.
        ForbiddenError: an application credential uses it.
    """
    get_rule(tx, user_id, rule_id)
    links = application_credential_rules.c
    in_use = select(links.access_rule_id).where(links.access_rule_id == rule_id)
    if tx.connection.execute(in_use).first() is not None:
        raise ForbiddenError
    tx.connection.execute(delete_from(access_rules).where(access_rules.c.id == rule_id))


def _rule(tx: Transaction, user_id: str, rule: Mapping[str, str]) -> str:
    """Return the id of an equal access rule, or create one."""
    if rule.get("id") and not rule.get("path"):
        return str(get_rule(tx, user_id, rule["id"])["id"])
    parts = {name: rule[name] for name in ("service", "method", "path")}
    rules = list_rules(tx, user_id, where(**parts))
    if rules:
        return str(rules[0]["id"])
    rule_id = tx.new_id()
    tx.connection.execute(insert(access_rules).values(id=rule_id, user_id=user_id, **parts))
    return rule_id


def _check_count(tx: Transaction, user_id: str) -> None:
    limit = tx.settings.application_credentials_max
    of_one = select(func.count()).where(application_credentials.c.user_id == user_id)
    if (tx.connection.scalar(of_one) or 0) >= limit:
        raise ForbiddenError(
            f"Unable to create additional application credentials, maximum of {limit} already "
            "exceeded for user."
        )


def _expiry(text: str | None, now_s: float) -> float | None:
    if not text:
        return None
    try:
        expires_s = parse_time(text)
    except ValueError as error:
        raise InvalidError("Timestamp not in expected format.") from error
    if expires_s <= now_s:
        raise InvalidError("The 'expires_at' must not be before now.")
    return expires_s


def _show(tx: Transaction, row: ApplicationCredentialRow) -> ApplicationCredential:
    roles = [ROLES.find(tx, role_id) for role_id in row["role_ids"].split()]
    expires_s = row["expires_s"]
    credential: ApplicationCredential = {
        "id": row["id"],
        "name": row["name"],
        "description": row["description"],
        "user_id": row["user_id"],
        "project_id": row["project_id"],
        "system": None,
        "expires_at": None
        if expires_s is None
        else format_time(expires_s, TimeFormat.MICROSECONDS_NO_ZONE),
        "unrestricted": row["unrestricted"],
        "roles": [
            {"id": role["id"], "name": role["name"], "domain_id": role["domain_id"]}
            for role in roles
            if role is not None
        ],
    }
    names = ("id", "service", "method", "path")
    if rules := rules_of(tx, row["id"]):
        credential["access_rules"] = [dict(zip(names, rule, strict=True)) for rule in rules]
    return credential


def _show_rule(row: Mapping[Any, Any]) -> Json:
    return {name: row[name] for name in ("id", "service", "method", "path")}
