"""Users' credentials. Those of type "ec2" are access keys, which sign requests.

A credential's content is encrypted and bound to its id. As in Keystone, the id of an access key's
credential is the hash of the access key.
"""

from __future__ import annotations

import json
from hashlib import sha256
from typing import Any, NamedTuple

from sqlalchemy import ColumnElement, delete, func, insert, select, update
from sqlalchemy.exc import IntegrityError

from atoll.json_input import parse_json
from atoll.listing import Page
from atoll.sql.integrity import is_duplicate
from atoll.sql.paging import read_page
from identity.errors import ForbiddenError, InvalidError, MissingError, duplicate, expected
from identity.model.delegation import credentials
from identity.query import Ref
from identity.roster.entries import Kind as Letter
from identity.service import projects
from identity.service.work import Work
from storage.auth.keys import (
    ACCESS_KEY_FORM,
    ACCESS_KEY_RANDOM_BYTES,
    SECRET_KEY_RANDOM_BYTES,
    new_access_key,
    new_secret_key,
)

EC2 = "ec2"


class Key(NamedTuple):
    """An access key.

    Attributes:
        access: the id of the key.
        secret: the secret that signs requests.
        user_id: the user whose key it is.
        project_id: the project that it is for.
        delegation_id: the trust or application credential with which it was created, if any.
    """

    access: str
    secret: str
    user_id: str
    project_id: str
    delegation_id: str = ""


def credential_id(access: str) -> str:
    """Return the id of the credential that holds an access key."""
    return sha256(access.encode()).hexdigest()


def create(work: Work, ref: Ref) -> Ref:
    """Create a credential.

    Raises:
        InvalidError: the content is not a valid access key.
        ForbiddenError: the user has too many.
        MissingError: the project does not exist.
        ConflictError: the access key already exists.
    """
    new = {"project_id": None, **ref}
    _check_count(work, new["user_id"])
    if new["type"] == EC2:
        access = _read_key(new["blob"])["access"]
        if not new["project_id"]:
            raise expected("project_id", "credential")
        new["id"] = credential_id(access)
        work.stale.add(Letter.KEY + access)
    else:
        new["id"] = work.new_id()
    if new["project_id"]:
        projects.get(work, new["project_id"])
    try:
        work.connection.execute(insert(credentials).values(_values(work, new)))
    except IntegrityError as error:
        if not is_duplicate(error):
            raise
        raise duplicate("credential", new["id"]) from error
    return get(work, new["id"])


def get(work: Work, resource_id: str) -> Ref:
    """Return a credential.

    Raises:
        MissingError: there is none.
    """
    found = find(work, credentials.c.id == resource_id)
    if not found:
        raise MissingError("credential", resource_id)
    return found[0]


def list_all(work: Work, page: Page) -> list[Ref]:
    """Return a page of credentials with their decrypted content.

    Raises:
        InvalidError: no credential has the marker's id.
    """
    rows = read_page(work.connection, select(credentials), credentials, page).entries
    return [_ref(work, row) for row in rows]


def find(work: Work, condition: ColumnElement[bool]) -> list[Ref]:
    """Return the credentials whose rows match a condition, with their decrypted content."""
    statement = select(credentials).where(condition).order_by(credentials.c.id)
    return [_ref(work, row._mapping) for row in work.connection.execute(statement)]


def change(work: Work, resource_id: str, changes: Ref) -> Ref:
    """Change a credential.

    Raises:
        MissingError: there is none.
        InvalidError: the content is not a valid access key.
    """
    old = get(work, resource_id)
    new = {**old, **changes}
    if new["type"] == EC2:
        work.stale.add(Letter.KEY + _read_key(new["blob"])["access"])
    if old["type"] == EC2:
        work.stale.add(Letter.KEY + _read_key(old["blob"])["access"])
    is_it = credentials.c.id == resource_id
    work.connection.execute(update(credentials).where(is_it).values(_values(work, new)))
    return get(work, resource_id)


def remove(work: Work, resource_id: str) -> None:
    """Delete a credential; requests signed with it are refused from now on.

    Raises:
        MissingError: there is none.
    """
    get(work, resource_id)
    condition = credentials.c.id == resource_id
    work.stale.update(key_entries(work, condition))
    work.connection.execute(delete(credentials).where(condition))


def key_entries(work: Work, condition: ColumnElement[bool]) -> set[str]:
    """Return the keys of the roster's entries for the access keys that match a condition."""
    found = find(work, condition & (credentials.c.type == EC2))
    return {Letter.KEY + _read_key(one["blob"])["access"] for one in found}


def create_key(work: Work, user_id: str, project_id: str, delegation_id: str = "") -> Key:
    """Create an access key for a user in a project.

    Raises:
        MissingError: the project does not exist.
        ForbiddenError: the user has too many.
    """
    access = new_access_key(work.random.randbytes(ACCESS_KEY_RANDOM_BYTES))
    secret = new_secret_key(work.random.randbytes(SECRET_KEY_RANDOM_BYTES))
    return add_key(work, Key(access, secret, user_id, project_id, delegation_id))


def add_key(work: Work, key: Key) -> Key:
    """Store an access key; raises the errors of `create`."""
    blob = {"access": key.access, "secret": key.secret, "trust_id": key.delegation_id or None}
    create(
        work,
        {
            "type": EC2,
            "user_id": key.user_id,
            "project_id": key.project_id,
            "blob": json.dumps(blob),
        },
    )
    return key


def get_key(work: Work, access: str) -> Key:
    """Return an access key.

    Raises:
        MissingError: there is none.
    """
    found = find(work, credentials.c.id == credential_id(access))
    if not found or found[0]["type"] != EC2 or _key(found[0]).access != access:
        raise MissingError("credential", access)
    return _key(found[0])


def keys_of(work: Work, user_id: str) -> list[Key]:
    """Return the access keys of a user."""
    condition = (credentials.c.user_id == user_id) & (credentials.c.type == EC2)
    return [_key(one) for one in find(work, condition)]


def _key(ref: Ref) -> Key:
    blob = _read_key(ref["blob"])
    delegation_id = blob.get("trust_id") or blob.get("app_cred_id") or ""
    return Key(blob["access"], blob["secret"], ref["user_id"], ref["project_id"], delegation_id)


def _read_key(text: str) -> dict[str, Any]:
    """Return the parsed content of an access key's credential.

    Raises:
        InvalidError: the content is not an access key.
    """
    try:
        blob = parse_json(text, "it")
    except InvalidError as error:
        raise InvalidError(f"Invalid blob in credential: {error}") from error
    is_key = isinstance(blob, dict) and isinstance(blob.get("secret"), str)
    if not is_key or not ACCESS_KEY_FORM.fullmatch(str(blob.get("access"))):
        raise InvalidError("Invalid blob in credential")
    return blob  # type: ignore[no-any-return]


def _check_count(work: Work, user_id: str) -> None:
    limit = work.settings.credentials_max
    of_user = select(func.count()).where(credentials.c.user_id == user_id)
    if (work.connection.scalar(of_user) or 0) >= limit:
        raise ForbiddenError(
            f"Unable to create additional credentials, maximum of {limit} already exceeded for "
            "user."
        )


def _values(work: Work, ref: Ref) -> dict[str, Any]:
    own = ("id", "type", "user_id", "project_id")
    extra = {name: ref[name] for name in ref if name not in (*own, "blob", "links")}
    sealed = work.sealer.seal(ref["blob"].encode(), ref["id"].encode())
    return {**{name: ref[name] for name in own}, "sealed_blob": sealed, "extra": extra}


def _ref(work: Work, row: Any) -> Ref:
    ref = dict(row)
    blob = work.sealer.open(ref.pop("sealed_blob"), ref["id"].encode()).decode()
    return {**ref.pop("extra"), **ref, "blob": blob}
