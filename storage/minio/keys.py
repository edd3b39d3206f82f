"""`mc admin user svcacct`: MinIO's service accounts are further access keys of a user."""

from __future__ import annotations

import json
from datetime import datetime
from typing import Any, Final

from storage.minio.call import AdminCall
from storage.minio.errors import invalid, no_such
from storage.minio.policies import built_in
from storage.s3.iam.call import date
from storage.s3.iam.documents import read_document
from storage.s3.iam.errors import exceeded, exists
from storage.s3.iam.limits import MANAGED_POLICY_SIZE_MAX
from storage.s3.iam.model import Key, User
from storage.s3.iam.names import KEY_ID_FORM
from storage.s3.iam.parameters import Parameters
from storage.s3.iam.store import KeyLimits
from storage.s3.iam.users import set_keys
from storage.s3.policy.minio_dialect import translate_policy
from storage.s3.provision_settings import SECRET_RULE, is_valid_secret

KEYS_MAX: Final = 100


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
    elif len(others) >= KEYS_MAX:
        raise exceeded("AccessKeysPerUser", KEYS_MAX)
    else:
        call.claimed[key_id] = limits
    sealed = call.iam.sealer.seal(secret.encode(), key_id.encode())
    set_keys(call.iam, user, (*others, Key(key_id, sealed, call.iam.now_s)))


def add(call: AdminCall) -> object:
    """Create a service account."""
    key_id = call.value("accessKey", "") or call.new_key[0]
    secret = call.value("secretKey", "") or call.new_key[1]
    limits = _limits(call)
    put_key(call, _parent(call, call.value("targetUser", "")).name, key_id, secret, limits)
    if key_id not in call.claimed:
        raise exists("access key", key_id)
    expiration = date(limits.expires_s)
    return {"credentials": {"accessKey": key_id, "secretKey": secret, "expiration": expiration}}


def remove(call: AdminCall) -> None:
    """Delete a service account."""
    user, key = _requested(call)
    call.run("DeleteAccessKey", UserName=user.name, AccessKeyId=key.id)


def show(call: AdminCall) -> object:
    """Return a service account."""
    return _view(call, *_requested(call))


def list_all(call: AdminCall) -> object:
    """Return a user's service accounts."""
    user = _parent(call, call.query.text("user"))
    keys = [key for key in user.keys if key.id != call.minio_name(user)]
    return {"accounts": [_view(call, user, key) for key in keys]}


def _view(call: AdminCall, user: User, key: Key) -> dict[str, object]:
    view: dict[str, object] = {
        "accessKey": key.id,
        "parentUser": next(iter(call.iam.fixed_keys.get(user.name.lower(), ())), None)
        or call.minio_name(user),
        "accountStatus": "on" if key.is_active else "off",
    }
    call.key_views[key.id] = view
    return view


def limits_view(limits: KeyLimits) -> dict[str, object]:
    """Return the fields of a service account that are not in the directory."""
    return {
        "impliedPolicy": not limits.policy,
        "policy": limits.policy or json.dumps({"Version": "2012-10-17", "Statement": []}),
        "expiration": date(limits.expires_s),
    }


def _parent(call: AdminCall, name: str) -> User:
    """Return a user; by default the caller. Those of `users.toml` go by their access key."""
    fixed = (user for user, keys in call.iam.fixed_keys.items() if name in keys)
    name = next(fixed, "") or (call.user(name).name if name else call.iam.caller_name)
    return call.require("ListAccessKeys", UserName=name).any_user()


def _requested(call: AdminCall) -> tuple[User, Key]:
    key_id = call.query.text("accessKey")
    for name, key in call.iam.directory.held_keys():
        if key.id == key_id and call.iam_name(key_id).lower() != name:
            return call.require("ListAccessKeys", UserName=name).any_user(), key
    raise no_such("service account", key_id)


def _limits(call: AdminCall) -> KeyLimits:
    expiration, document = call.value("expiration", ""), call.value("policy", dict[str, Any]())
    try:
        expires_s = max(0, int(datetime.fromisoformat(expiration).timestamp())) if expiration else 0
    except ValueError:
        raise invalid("The expiration must be a time such as 2030-01-31T00:00:00Z.") from None
    if 0 < expires_s <= call.iam.now_s:
        raise invalid("The expiration must be in the future.")
    if not document:  # without a policy, a key could get a session that outlives it
        return KeyLimits(built_in("readwrite") if expires_s else "", expires_s)
    parameters = Parameters([("Policy", translate_policy(document))])
    return KeyLimits(read_document(parameters, "Policy", MANAGED_POLICY_SIZE_MAX), expires_s)
