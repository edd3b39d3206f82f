"""A service account's policy, expiry and labels, between MinIO's fields and `KeyLimits`. No I/O."""

from __future__ import annotations

import json
from datetime import datetime
from typing import Any, Final, NamedTuple

from storage.minio.call import AdminCall
from storage.minio.errors import invalid
from storage.s3.iam.call import date
from storage.s3.iam.documents import read_document
from storage.s3.iam.limits import MANAGED_POLICY_SIZE_MAX
from storage.s3.iam.parameters import Parameters
from storage.s3.iam.store import KeyLimits
from storage.s3.policy.minio_dialect import translate_policy

NAME_LENGTH_MAX: Final = 32
DESCRIPTION_LENGTH_MAX: Final = 256
EXPIRES_S_MAX: Final = 253_402_300_799
"""The end of the year 9999. Clients cannot parse a listing that has a later time."""
_UNTIL_EXPIRY: Final = json.dumps(
    {
        "Version": "2012-10-17",
        "Statement": [{"Sid": "UntilExpiry", "Effect": "Allow", "Action": "s3:*", "Resource": "*"}],
    }
)
"""The policy of a key that only has an expiry, so that it gets no key or session that outlives it.

No client's policy equals it, because the translation removes each Sid.
"""


class Changes(NamedTuple):
    """The fields that a request sets. None, and an empty label, keep the present value."""

    policy: str | None
    expires_s: int | None
    name: str
    description: str

    @property
    def affects_rights(self) -> bool:
        """Whether it sets the policy or the expiry."""
        return self.policy is not None or self.expires_s is not None

    @property
    def is_empty(self) -> bool:
        """Whether it sets nothing."""
        return not (self.affects_rights or self.name or self.description)

    def apply(self, limits: KeyLimits) -> KeyLimits:
        """Return the limits after the change."""
        policy = _own_policy(limits) if self.policy is None else self.policy
        expires_s = limits.expires_s if self.expires_s is None else self.expires_s
        return KeyLimits(
            policy or (_UNTIL_EXPIRY if expires_s else ""),
            expires_s,
            self.name or limits.name,
            self.description or limits.description,
        )


def read_changes(call: AdminCall, policy: str, expiry: str, name: str, description: str) -> Changes:
    """Return what a request sets, given the names of its fields; raises AdminError."""
    return Changes(
        _policy(call, policy),
        _expires_s(call, expiry),
        _label(call, name, NAME_LENGTH_MAX),
        _label(call, description, DESCRIPTION_LENGTH_MAX),
    )


def limits_view(limits: KeyLimits) -> dict[str, object]:
    """Return the fields of a service account that are not in the directory."""
    policy = _own_policy(limits)
    return {
        "impliedPolicy": not policy,
        "policy": policy or json.dumps({"Version": "2012-10-17", "Statement": []}),
        "expiration": date(limits.expires_s),
        "name": limits.name,
        "description": limits.description,
    }


def _own_policy(limits: KeyLimits) -> str:
    return "" if limits.policy == _UNTIL_EXPIRY else limits.policy


def _policy(call: AdminCall, field: str) -> str | None:
    if call.document.get(field) is None:
        return None
    document = call.value(field, dict[str, Any]())
    # At MinIO, a policy without statements stands for the user's. A misspelled field must not.
    if document.keys() <= {"Version", "Statement"} and document.get("Statement") in (None, []):
        return ""
    parameters = Parameters([("Policy", translate_policy(document))])
    return read_document(parameters, "Policy", MANAGED_POLICY_SIZE_MAX)


def _expires_s(call: AdminCall, field: str) -> int | None:
    """Return the expiry; 0 for never, which clients write as a time up to 1970."""
    if not (text := call.value(field, "")):
        return None
    try:
        expires_s = max(0, int(datetime.fromisoformat(text).timestamp()))
    except ValueError:
        raise invalid("The expiration must be a time such as 2030-01-31T00:00:00Z.") from None
    if 0 < expires_s <= call.iam.now_s:
        raise invalid("The expiration must be in the future.")
    if expires_s > EXPIRES_S_MAX:
        raise invalid("The expiration must be before the year 10000 in UTC.")
    return expires_s


def _label(call: AdminCall, field: str, length_max: int) -> str:
    text = call.value(field, "")
    if len(text) > length_max or not text.isprintable():
        raise invalid(f"The field {field} must have at most {length_max} printable characters.")
    return text
