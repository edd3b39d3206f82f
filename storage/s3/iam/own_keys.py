"""MinIO's rule that users manage their own access keys without a policy that allows it. No I/O.

A new key has all the rights of its user and need not expire. So the rule must never cover a caller
who has less than that: a key with a policy or an expiry, or a session.
"""

from __future__ import annotations

from typing import Final

from storage.auth.keys import AccessKey
from storage.s3.iam.call import Call

MINIO_SUFFIX: Final = "@minio"
"""Ends the name of a user of MinIO's admin API whose plain name `users.toml` has taken."""
_READS: Final = ("GetUser", "ListAccessKeys", "GetAccessKeyLastUsed")
_WRITES: Final = ("CreateAccessKey", "UpdateAccessKey", "DeleteAccessKey")


def is_self_service(key: AccessKey, call: Call, resource: str) -> bool:
    """Return whether a call is about the caller's own keys, and needs no policy to allow it.

    The caller has already passed `check_session`.
    """
    user = call.directory.users.get(call.caller_name.lower())
    if user is None or user.id != key.id or key.session_policies is not None:
        return False
    if resource != call.arn("user", user.path, user.name):
        return False
    action, key_id = call.parameters.get("Action"), call.parameters.get("AccessKeyId")
    if action in _WRITES:
        # The key that is named like the user is their password, which no other key may take over.
        is_password = key_id in (user.name, user.name.removesuffix(MINIO_SUFFIX))
        return not is_password or key_id == key.access_key
    return action in _READS
