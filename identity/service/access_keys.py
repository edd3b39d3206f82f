"""Users' credentials. Those of type "ec2" are access keys, which sign requests.

A credential's content is encrypted and bound to its id. As in Keystone, the id of an access key's
credential is the hash of the access key.
"""

from __future__ import annotations

import json
from hashlib import sha256
from typing import Any

from sqlalchemy import ColumnElement, delete, func, insert, select, update
from sqlalchemy.exc import IntegrityError

from atoll.json_input import parse_json
from atoll.json_types import Json
from atoll.listing import Page
from atoll.sql.integrity import is_duplicate
from atoll.sql.paging import narrowed
from identity.errors import ForbiddenError, InvalidError, NotFoundError, duplicate, expected
from identity.model.delegation import CredentialRow, credentials
from identity.protocol import AccessKey
from identity.roster.entries import EntryKind
from identity.service import projects
from identity.service.records import Credential
from identity.service.transaction import Transaction
from storage.auth.keys import (
    ACCESS_KEY_FORM,
    ACCESS_KEY_RANDOM_BYTES,
    SECRET_KEY_RANDOM_BYTES,
    new_access_key,
    new_secret_key,
)

EC2 = "ec2"


def credential_id(access: str) -> str:
    """Return the id of the credential that holds an access key."""
    return sha256(access.encode()).hexdigest()


def create(tx: Transaction, ref: Json) -> Credential:
    """Create a credential.

    Raises:
        InvalidError: the content is not a valid access key.
        ForbiddenError: the user has too many.
        NotFoundError: the project does not exist.
        ConflictError: the access key already exists.
    """
    new = {"project_id": None, **ref}
    _check_count(tx, new["user_id"])
    if new["type"] == EC2:
        access = _parse_key(new["blob"])["access"]
        if not new["project_id"]:
            raise expected("project_id", "credential")
        new["id"] = credential_id(access)
        tx.stale.add(EntryKind.KEY + access)
    else:
        new["id"] = tx.new_id()
    if new["project_id"]:
        projects.get(tx, new["project_id"])
    try:
        tx.connection.execute(insert(credentials).values(_values(tx, new)))
    except IntegrityError as error:
        if not is_duplicate(error):
            raise
        raise duplicate("credential", new["id"]) from error
    return get(tx, new["id"])


def get(tx: Transaction, resource_id: str) -> Credential:
    """Return a credential.

    Raises:
        NotFoundError: it does not exist.
    """
    records = find(tx, credentials.c.id == resource_id)
    if not records:
        raise NotFoundError("credential", resource_id)
    return records[0]


def list_all(tx: Transaction, page: Page) -> list[Credential]:
    """Return a page of credentials with their decrypted content.

    Raises:
        InvalidError: no credential has the marker's id.
    """
    query = narrowed(tx.connection, select(credentials), credentials, page).limit(page.limit)
    return [_decrypt(tx, row) for row in tx.rows(query, CredentialRow)]


def find(tx: Transaction, condition: ColumnElement[bool]) -> list[Credential]:
    """Return the credentials whose rows match a condition, with their decrypted content."""
    statement = select(credentials).where(condition).order_by(credentials.c.id)
    return [_decrypt(tx, row) for row in tx.rows(statement, CredentialRow)]


def change(tx: Transaction, resource_id: str, changes: Json) -> Credential:
    """Change a credential.

    Raises:
        NotFoundError: it does not exist.
        InvalidError: the content is not a valid access key.
    """
    old = get(tx, resource_id)
    new: Json = {**old, **changes}
    if new["type"] == EC2:
        tx.stale.add(EntryKind.KEY + _parse_key(new["blob"])["access"])
    if old["type"] == EC2:
        tx.stale.add(EntryKind.KEY + _key(old).access)
    is_row = credentials.c.id == resource_id
    tx.connection.execute(update(credentials).where(is_row).values(_values(tx, new)))
    return get(tx, resource_id)


def remove(tx: Transaction, resource_id: str) -> None:
    """Delete a credential; requests signed with it are refused from now on.

    Raises:
        NotFoundError: it does not exist.
    """
    get(tx, resource_id)
    condition = credentials.c.id == resource_id
    tx.stale.update(key_entries(tx, condition))
    tx.connection.execute(delete(credentials).where(condition))


def key_entries(tx: Transaction, condition: ColumnElement[bool]) -> set[str]:
    """Return the keys of the roster's entries for the access keys that match a condition."""
    records = find(tx, condition & (credentials.c.type == EC2))
    return {EntryKind.KEY + _key(one).access for one in records}


def create_key(
    tx: Transaction, user_id: str, project_id: str, delegation_id: str = ""
) -> AccessKey:
    """Create an access key for a user in a project.

    Raises:
        NotFoundError: the project does not exist.
        ForbiddenError: the user has too many.
    """
    access = new_access_key(tx.random.randbytes(ACCESS_KEY_RANDOM_BYTES))
    secret = new_secret_key(tx.random.randbytes(SECRET_KEY_RANDOM_BYTES))
    return add_key(tx, AccessKey(access, secret, user_id, project_id, delegation_id))


def add_key(tx: Transaction, key: AccessKey) -> AccessKey:
    """Store an access key; raises the errors of `create`."""
    blob = {"access": key.access, "secret": key.secret, "trust_id": key.delegation_id or None}
    create(
        tx,
        {
            "type": EC2,
            "user_id": key.user_id,
            "project_id": key.project_id,
            "blob": json.dumps(blob),
        },
    )
    return key


def get_key(tx: Transaction, access: str) -> AccessKey:
    """Return an access key.

    Raises:
        NotFoundError: it does not exist.
    """
    records = find(tx, credentials.c.id == credential_id(access))
    if not records or records[0]["type"] != EC2 or _key(records[0]).access != access:
        raise NotFoundError("credential", access)
    return _key(records[0])


def keys_of(tx: Transaction, user_id: str) -> list[AccessKey]:
    """Return the access keys of a user."""
    condition = (credentials.c.user_id == user_id) & (credentials.c.type == EC2)
    return [_key(one) for one in find(tx, condition)]


def _key(ref: Credential) -> AccessKey:
    blob = json.loads(ref["blob"])  # older releases stored blobs that `parse_json` refuses
    delegation_id = blob.get("trust_id") or blob.get("app_cred_id") or ""
    return AccessKey(
        blob["access"], blob["secret"], ref["user_id"], ref["project_id"] or "", delegation_id
    )


def _parse_key(text: str) -> dict[str, Any]:
    """Parse the content of an access key's credential in a request.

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


def _check_count(tx: Transaction, user_id: str) -> None:
    limit = tx.settings.credentials_max
    of_user = select(func.count()).where(credentials.c.user_id == user_id)
    if (tx.connection.scalar(of_user) or 0) >= limit:
        raise ForbiddenError(
            f"Unable to create additional credentials, maximum of {limit} already exceeded for "
            "user."
        )


def _values(tx: Transaction, ref: Json) -> dict[str, Any]:
    own = ("id", "type", "user_id", "project_id")
    extra = {name: ref[name] for name in ref if name not in (*own, "blob", "links")}
    sealed = tx.sealer.seal(ref["blob"].encode(), ref["id"].encode())
    return {**{name: ref[name] for name in own}, "sealed_blob": sealed, "extra": extra}


def _decrypt(tx: Transaction, row: CredentialRow) -> Credential:
    return {
        **row["extra"],
        "id": row["id"],
        "type": row["type"],
        "user_id": row["user_id"],
        "project_id": row["project_id"],
        "blob": tx.sealer.open(row["sealed_blob"], row["id"].encode()).decode(),
    }
