"""Trusts: a user (the trustor) lets another user (the trustee) use some rights in a project."""

from __future__ import annotations

from sqlalchemy import ColumnElement, insert, select, true, update

from atoll.json_types import Json
from atoll.times import TimeFormat, format_time, parse_time
from identity.errors import ForbiddenError, InvalidError, NotFoundError, UnknownCallerError
from identity.model.delegation import TrustRow, trusts
from identity.rbac.roles import PROJECT
from identity.roster.entries import EntryKind
from identity.service import users
from identity.service.records import Trust
from identity.service.role_assignments import roles_on
from identity.service.role_names import named_roles
from identity.service.tables import ROLES
from identity.service.transaction import Transaction

_OWN_FIELDS = frozenset(trusts.c.keys()) | {"roles", "expires_at", "allow_redelegation"}


def create(tx: Transaction, ref: Json, source_id: str) -> Trust:
    """Create a trust.

    Args:
        source_id: the trust that is delegated further, if any.

    Raises:
        NotFoundError: the trustee, project or role does not exist, or the trustor does not have the
            role.
        ForbiddenError: the trust that is delegated further does not allow it.
        InvalidError: the attributes are inconsistent.
    """
    users.find(tx, ref["trustee_user_id"])
    role_ids = named_roles(tx, ref.get("roles") or ())
    project_id = ref.get("project_id")
    if project_id and not role_ids:
        raise ForbiddenError
    source = get(tx, source_id) if source_id else None
    owner_id = _first_trustor(tx, source) if source else ref["trustor_user_id"]
    owner_roles = roles_on(tx, owner_id, PROJECT + project_id) if project_id else frozenset()
    for role_id in role_ids:
        if role_id not in owner_roles:
            raise NotFoundError("role", role_id)
    row = {
        "id": tx.new_id(),
        "trustor_user_id": ref["trustor_user_id"],
        "trustee_user_id": ref["trustee_user_id"],
        "project_id": project_id,
        "impersonation": ref["impersonation"],
        "role_ids": " ".join(role_ids),
        "expires_s": _expiry(ref.get("expires_at"), tx.now_s),
        "remaining_uses": ref.get("remaining_uses"),
        "redelegation_count": _depth(tx, ref),
        "extra": {name: ref[name] for name in ref if name not in _OWN_FIELDS},
    }
    if source is not None:
        row |= _redelegated(row, source, ref)
    tx.connection.execute(insert(trusts).values(row))
    tx.stale.add(EntryKind.DELEGATION + row["id"])
    return get(tx, row["id"])


def get(tx: Transaction, trust_id: str) -> Trust:
    """Return a trust.

    Raises:
        NotFoundError: there is none, or it has expired.
    """
    rows = find(tx, trusts.c.id == trust_id)
    if not rows:
        raise NotFoundError("trust", trust_id)
    return rows[0]


def find(tx: Transaction, condition: ColumnElement[bool] | None = None) -> list[Trust]:
    """Return the valid trusts among those whose rows match a condition."""
    query = select(trusts).where(true() if condition is None else condition)
    query = query.where(trusts.c.deleted_s.is_(None)).order_by(trusts.c.id)
    return [
        _show(tx, row)
        for row in tx.rows(query, TrustRow)
        if (row["expires_s"] is None or row["expires_s"] > tx.now_s) and row["remaining_uses"] != 0
    ]


def delete(tx: Transaction, trust_id: str) -> None:
    """Delete a trust, and all trusts that were derived from it.

    Raises:
        NotFoundError: it does not exist.
    """
    get(tx, trust_id)
    waiting = [trust_id]
    while waiting:
        id_ = waiting.pop()
        further = select(trusts.c.id).where(trusts.c.redelegated_trust_id == id_)
        waiting += tx.connection.scalars(further)
        is_row = trusts.c.id == id_
        tx.connection.execute(update(trusts).where(is_row).values(deleted_s=tx.now_s))
        tx.stale.add(EntryKind.DELEGATION + id_)


def get_for_trustee(tx: Transaction, trust_id: str, user_id: str) -> Trust:
    """Return a trust, if a user may get a token for it.

    Raises:
        UnknownCallerError: there is none.
        ForbiddenError: the user is not its trustee.
    """
    try:
        trust = get(tx, trust_id)
    except NotFoundError as error:
        raise UnknownCallerError(str(error)) from error
    if trust["trustee_user_id"] != user_id or not trust["project_id"]:
        raise ForbiddenError
    return trust


def record_use(tx: Transaction, trust_id: str) -> None:
    """Count a use of a trust whose number of uses is limited.

    Raises:
        ForbiddenError: no uses are left.
    """
    left = trusts.c.remaining_uses
    is_open = (trusts.c.id == trust_id) & (left > 0)
    if not tx.connection.execute(
        update(trusts).where(is_open).values(remaining_uses=left - 1)
    ).rowcount:
        raise ForbiddenError


def _show(tx: Transaction, row: TrustRow) -> Trust:
    roles = [ROLES.find(tx, role_id) for role_id in row["role_ids"].split()]
    expires_s = row["expires_s"]
    return {
        **row["extra"],
        "id": row["id"],
        "trustor_user_id": row["trustor_user_id"],
        "trustee_user_id": row["trustee_user_id"],
        "project_id": row["project_id"],
        "impersonation": row["impersonation"],
        "expires_at": None
        if expires_s is None
        else format_time(expires_s, TimeFormat.MICROSECONDS),
        "deleted_at": None,
        "remaining_uses": row["remaining_uses"],
        "redelegated_trust_id": row["redelegated_trust_id"],
        "redelegation_count": row["redelegation_count"],
        "roles": [role for role in roles if role is not None],
    }


def _expiry(text: str | None, now_s: float) -> float | None:
    if text is None:
        return None
    try:
        expires_s = parse_time(text)
    except ValueError as error:
        raise InvalidError(
            "Timestamp not in expected format. The server could not comply with the request since "
            "it is either malformed or otherwise incorrect. The client is assumed to be in error."
        ) from error
    if expires_s <= now_s:
        raise InvalidError(
            "The 'expires_at' must not be before now. The server could not comply with the request "
            "since it is either malformed or otherwise incorrect. The client is assumed to be in "
            "error."
        )
    return expires_s


def _depth(tx: Transaction, ref: Json) -> int:
    """Return how often a new trust may be delegated further."""
    limit, requested = tx.settings.redelegations_max, ref.get("redelegation_count")
    if not ref.get("allow_redelegation") or requested == 0:
        return 0
    if requested is not None and requested > limit:
        raise ForbiddenError
    if ref.get("remaining_uses") is not None:
        raise InvalidError("remaining_uses must not be set if redelegation is allowed")
    return limit if requested is None else int(requested)


def _first_trustor(tx: Transaction, trust: Trust) -> str:
    while trust["redelegated_trust_id"]:
        trust = get(tx, trust["redelegated_trust_id"])
    return trust["trustor_user_id"]


def _redelegated(row: Json, source: Trust, ref: Json) -> Json:
    """Return the attributes that a trust takes over from the one that it is derived from.

    Raises:
        ForbiddenError: it would give more rights than that one.
    """
    left = source["redelegation_count"] - 1
    expires_s = None if source["expires_at"] is None else parse_time(source["expires_at"])
    is_longer = expires_s is not None and (row["expires_s"] or 0) > expires_s
    has_more = not set(row["role_ids"].split()) <= {role["id"] for role in source["roles"]}
    asks_depth = ref.get("redelegation_count") not in (None, 0, left)
    if left < 0 or is_longer or has_more or asks_depth or row["remaining_uses"] is not None:
        raise ForbiddenError
    if row["impersonation"] and not source["impersonation"]:
        raise ForbiddenError
    if row["project_id"] and row["project_id"] != source["project_id"]:
        raise ForbiddenError
    return {
        "redelegated_trust_id": source["id"],
        "redelegation_count": left if ref.get("allow_redelegation") else 0,
        "expires_s": row["expires_s"] or expires_s,
    }
