"""`mc admin accesskey` and `user svcacct`: a service account is a further access key of a user."""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from storage.minio.call import AdminCall
from storage.minio.errors import AdminError, invalid, no_such
from storage.minio.key_limits import read_changes
from storage.s3.iam.call import date
from storage.s3.iam.errors import exceeded, exists
from storage.s3.iam.limits import MINIO_KEYS_MAX
from storage.s3.iam.model import Key, User
from storage.s3.iam.names import KEY_ID_FORM
from storage.s3.iam.store import KeyLimits
from storage.s3.iam.users import set_keys
from storage.s3.provision_settings import SECRET_RULE, is_valid_secret

_STATUSES: Final = {"on": "Active", "enabled": "Active", "off": "Inactive", "disabled": "Inactive"}
_LIST_TYPES: Final = ("all", "svcacc-only", "sts-only", "users-only")


def put_key(call: AdminCall, owner: str, key_id: str, secret: str, limits: KeyLimits) -> None:
    """Give an IAM user a key with a chosen id and secret, or replace that key's secret."""
    user = call.require("CreateAccessKey", UserName=owner, AccessKeyId=key_id).any_user()
    if not KEY_ID_FORM.fullmatch(key_id):
        raise invalid("The access key must be 3 to 128 letters, digits or characters of _+.@-")
    if not is_valid_secret(secret):
        raise invalid(f"The secret key {SECRET_RULE}.")
    others = tuple(key for key in user.keys if key.id != key_id)
    if others != user.keys:
        call.require("UpdateAccessKey", UserName=owner, AccessKeyId=key_id)
    elif any(key.id == key_id for _, key in call.iam.directory.held_keys()):
        raise exists("access key", key_id)
    elif len(others) >= MINIO_KEYS_MAX:
        raise exceeded("AccessKeysPerUser", MINIO_KEYS_MAX)
    else:
        call.claimed[key_id] = limits
    sealed = call.iam.sealer.seal(secret.encode(), key_id.encode())
    is_active = all(key.is_active for key in user.keys if key.id == key_id)
    set_keys(call.iam, user, (*others, Key(key_id, sealed, call.iam.now_s, is_active)))


def add(call: AdminCall) -> object:
    """Create a service account."""
    key_id = call.value("accessKey", "") or call.new_key[0]
    secret = call.value("secretKey", "") or call.new_key[1]
    limits = read_changes(call, "policy", "expiration", "name", "description").apply(KeyLimits())
    put_key(call, _parent(call, call.value("targetUser", "")).name, key_id, secret, limits)
    if key_id not in call.claimed:
        raise exists("access key", key_id)
    expiration = date(limits.expires_s)
    return {"credentials": {"accessKey": key_id, "secretKey": secret, "expiration": expiration}}


def edit(call: AdminCall) -> None:
    """Change the fields of a service account that the request has, and keep the others."""
    user, key = _requested(call)
    names = {"UserName": user.name, "AccessKeyId": key.id}
    call.require("UpdateAccessKey", **names)
    changes = read_changes(call, "newPolicy", "newExpiration", "newName", "newDescription")
    if changes.affects_rights:  # lifting a key's limits is as good as creating an unlimited key
        call.require("CreateAccessKey", **names)
    if not changes.is_empty:
        call.edited[key.id] = changes.apply
    if secret := call.value("newSecretKey", ""):
        put_key(call, user.name, key.id, secret, KeyLimits())
    if status := call.value("newStatus", ""):
        if status not in _STATUSES:
            raise invalid('The status must be "on" or "off".')
        call.run("UpdateAccessKey", **names, Status=_STATUSES[status])


def remove(call: AdminCall) -> None:
    """Delete a service account."""
    user, key = _requested(call)
    call.run("DeleteAccessKey", UserName=user.name, AccessKeyId=key.id)


def show(call: AdminCall) -> object:
    """Return a service account."""
    view = _view(call, *_requested(call))
    view |= {"userType": "Service Account", "userProvider": "builtin"}
    return view


def list_all(call: AdminCall) -> object:
    """Return a user's service accounts."""
    return {"accounts": _views(call, _parent(call, call.query.text("user")))}


def list_by_user(call: AdminCall) -> object:
    """Return the service accounts of several users. Sessions are not stored, so none is listed."""
    list_type = call.query.text("listType")
    if list_type not in _LIST_TYPES:
        raise invalid(f"The listType must be one of {', '.join(_LIST_TYPES)}.")
    users = _listed_users(call)
    if list_type == "users-only":
        return {_parent_name(call, user): {} for user in users}
    if list_type == "sts-only":
        return {}
    return {
        _parent_name(call, user): {"serviceAccounts": views}
        for user in users
        if (views := _views(call, user)) or list_type == "all"
    }


def _listed_users(call: AdminCall) -> list[User]:
    if call.query.text("all") == "true":
        call.require("ListUsers")
        everybody = (*call.iam.fixed.values(), *call.iam.directory.users.values())
        return [call.require("ListAccessKeys", UserName=user.name).any_user() for user in everybody]
    users = []
    for name in [value for field, value in call.query.pairs if field == "users"] or [""]:
        with suppress(AdminError):  # MinIO omits unknown users
            users.append(_parent(call, name))
    return users


def _views(call: AdminCall, user: User) -> list[dict[str, object]]:
    return [_view(call, user, key) for key in user.keys if not _is_password(call, user, key)]


def _is_password(call: AdminCall, user: User, key: Key) -> bool:
    """Return whether a key is the one that `mc admin user add` sets, and no service account."""
    return call.iam_name(key.id) == user.name


def _view(call: AdminCall, user: User, key: Key) -> dict[str, object]:
    view: dict[str, object] = {
        "accessKey": key.id,
        "parentUser": _parent_name(call, user),
        "accountStatus": "on" if key.is_active else "off",
    }
    call.key_views[key.id] = view
    return view


def _parent_name(call: AdminCall, user: User) -> str:
    """Return the name by which `_parent` finds a user."""
    return next(iter(call.iam.fixed_keys.get(user.name.lower(), ())), "") or call.minio_name(user)


def _parent(call: AdminCall, name: str) -> User:
    """Return a user; by default the caller. Those of `users.toml` go by their access key."""
    fixed = (user for user, keys in call.iam.fixed_keys.items() if name in keys)
    name = next(fixed, "") or (call.user(name).name if name else call.iam.caller_name)
    return call.require("ListAccessKeys", UserName=name).any_user()


def _requested(call: AdminCall) -> tuple[User, Key]:
    key_id = call.query.text("accessKey")
    for name, key in call.iam.directory.held_keys():
        if key.id == key_id:
            user = call.require("ListAccessKeys", UserName=name).any_user()
            if not _is_password(call, user, key):
                return user, key
    raise no_such("service account", key_id)
