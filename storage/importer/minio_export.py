"""Reads MinIO's IAM export, the archive of `mc admin cluster iam export`. No I/O."""

from __future__ import annotations

import json
import zlib
from dataclasses import dataclass, field
from datetime import datetime
from io import BytesIO
from typing import Any, Final
from zipfile import BadZipFile, ZipFile

from atoll.errors import OperatorError
from storage.s3.iam.limits import MINIO_POLICY_SIZE_MAX
from storage.s3.policy import POLICY_BYTES_MAX, Kind, PolicyError, parse_new_policy
from storage.s3.policy.minio_dialect import as_list, own_keys_denial, s3_statement

FILE_BYTES_MAX: Final = 32 * 1024 * 1024
ROOT_POLICY: Final = "minio-root"


def _document(statements: list[dict[str, Any]]) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": statements}) if statements else ""


def _for_all(effect: str) -> dict[str, Any]:
    return {"Effect": effect, "Action": "s3:*", "Resource": "*"}


def _everything(effect: str) -> str:
    return _document([_for_all(effect)])


@dataclass(frozen=True, slots=True)
class ExportedKey:
    """An access key: that of a user, or a service account.

    Attributes:
        policy: restricts the key to less than its user may do; empty if it has the same rights.
        expires_s: in seconds since 1970; 0 for never.
    """

    user: str
    secret: str = field(repr=False)
    is_active: bool = True
    policy: str = ""
    expires_s: int = 0


@dataclass(slots=True)
class IamExport:
    """What can be carried over from an export, and a sentence for everything else.

    Attributes:
        policies: documents by name.
        users: the names of each one's policies.
        groups: the same for groups.
        members: the users of each group.
        keys: by access key id.
        disabled: the names of the users who are disabled.
    """

    policies: dict[str, str] = field(default_factory=dict)
    users: dict[str, list[str]] = field(default_factory=dict)
    groups: dict[str, list[str]] = field(default_factory=dict)
    members: dict[str, list[str]] = field(default_factory=dict)
    keys: dict[str, ExportedKey] = field(default_factory=dict)
    omissions: list[str] = field(default_factory=list)
    disabled: set[str] = field(default_factory=set)


def read_export(archive: bytes, requester: tuple[str, str] | None = None) -> IamExport:
    """Return the content of an export.

    Args:
        requester: the access key and secret for which MinIO has just written the export. If it
            does not contain that key, the key is the root user's.

    Raises:
        OperatorError: it is not an export, or is damaged.
    """
    try:
        with ZipFile(BytesIO(archive)) as files:
            return _read(files, requester)
    except (BadZipFile, zlib.error, EOFError, NotImplementedError, RuntimeError, OSError) as error:
        raise OperatorError(f"the IAM export is not a valid ZIP archive: {error}") from error
    except (KeyError, TypeError, ValueError, AttributeError, OverflowError) as error:
        kind = type(error).__name__  # the error's text could contain a secret
        raise OperatorError(f"the IAM export does not have MinIO's format ({kind})") from error


def _file(files: ZipFile, name: str) -> dict[str, Any]:
    path = f"iam-assets/{name}.json"
    if path not in files.namelist():
        raise OperatorError(f"the IAM export has no {path}")
    with files.open(path) as file:
        data = file.read(FILE_BYTES_MAX + 1)
    if len(data) > FILE_BYTES_MAX:
        raise OperatorError(f"{path} in the IAM export is larger than {FILE_BYTES_MAX} bytes")
    try:
        return dict(json.loads(data) or {})
    except json.JSONDecodeError as error:
        place = f"line {error.lineno}: {error.msg}"
        raise OperatorError(f"{path} in the IAM export is not JSON: {place}") from error


def _read(files: ZipFile, requester: tuple[str, str] | None) -> IamExport:
    export = IamExport()
    for name, document in _file(files, "policies").items():
        if text := _policy(f"policy {name}", document, export.omissions, MINIO_POLICY_SIZE_MAX):
            export.policies[name] = text
    mappings, accounts = _file(files, "user_mappings"), _file(files, "svcaccts")
    for name, user in _file(files, "users").items():
        export.users[name] = _attached(export, mappings.pop(name, None))
        export.keys[name] = ExportedKey(
            name, _text(user["secretKey"]), _is_enabled(f"user {name!r}", user)
        )
    export.disabled = {name for name, key in export.keys.items() if not key.is_active}
    if requester is not None and requester[0] not in {*export.users, *accounts}:
        export.policies[ROOT_POLICY] = _everything("Allow")
        export.users[requester[0]] = [ROOT_POLICY]
        export.keys[requester[0]] = ExportedKey(*requester)
    group_mappings = _file(files, "group_mappings")
    for name, group in _file(files, "groups").items():
        attached = _attached(export, group_mappings.pop(name, None))
        export.groups[name] = attached if _is_enabled(f"group {name!r}", group) else []
        export.members[name] = [user for user in group["members"] or () if user in export.users]
    for name, account in accounts.items():
        _add_service_account(export, name, account)
    external = [*mappings, *group_mappings]
    if "iam-assets/stsuser_mappings.json" in files.namelist():
        external += _file(files, "stsuser_mappings")
    export.omissions += [f"the policies of {name}, who signs in elsewhere" for name in external]
    return export


def _is_enabled(subject: str, entry: dict[str, Any]) -> bool:
    """Read a status. Guessing would lock a user out, or drop the denials of a group."""
    if entry.get("status") not in ("enabled", "on", "disabled", "off"):
        raise OperatorError(f'{subject} in the IAM export needs the status "enabled" or "disabled"')
    return entry["status"] in ("enabled", "on")


def _text(value: object) -> str:
    if not isinstance(value, str) or not value.encode():
        raise TypeError
    return value


def _attached(export: IamExport, mapping: dict[str, Any] | None) -> list[str]:
    names = [] if mapping is None else mapping["policy"].split(",")
    return [name.strip() for name in names if name.strip() in export.policies]


def _add_service_account(export: IamExport, name: str, account: dict[str, Any]) -> None:
    parent = export.keys.get(account["parent"])
    if parent is None or parent.user != account["parent"]:
        export.omissions.append(
            f"access key {name}: its user {account['parent']} is not in the export"
        )
        return
    policy, expiration = "", account.get("expiration")
    if (account.get("sessionPolicy") or {}).get("Statement"):
        policy = _policy(
            f"the policy of access key {name}", account["sessionPolicy"], export.omissions
        )
        policy = policy or _everything("Deny")
    expires_s = max(int(datetime.fromisoformat(expiration).timestamp()), 0) if expiration else 0
    if expires_s and not policy:
        policy = _everything("Allow")  # a key with a policy cannot get a session that outlives it
    is_active = _is_enabled(f"access key {name!r}", account) and parent.is_active
    secret = _text(account["secretKey"])
    export.keys[name] = ExportedKey(parent.user, secret, is_active, policy, expires_s)


def _policy(
    subject: str,
    document: dict[str, Any],
    omissions: list[str],
    size_bytes_max: int = POLICY_BYTES_MAX,
) -> str:
    """Return a document that means here what it means at MinIO; empty if nothing is left of it."""
    statements = as_list(document["Statement"])
    translated = [(s3_statement(statement), _key_denial(statement)) for statement in statements]
    if (None, None) in translated:
        omissions.append(f"{subject}: its statements about the administration of MinIO")
    kept = [in_order(statement) for statement, _ in translated if statement is not None]
    denials = [in_order(denial) for _, denial in translated if denial is not None]
    text = _document(kept + denials)
    try:
        if text:
            parse_new_policy(text, Kind.IDENTITY, size_bytes_max=size_bytes_max)
    except PolicyError as error:
        denies = any(statement.get("Effect") == "Deny" for statement in kept)
        result = "denies everything" if denies else "allows nothing"
        omissions.append(f"{subject}: {error}; here it {result}")
        return _document([_for_all("Deny"), *denials] if denies else denials)
    return text


def _key_denial(statement: dict[str, Any]) -> dict[str, Any] | None:
    """Return `own_keys_denial`. If its condition is unknown here, it applies always."""
    denial = own_keys_denial(statement)
    if denial is not None:
        try:
            parse_new_policy(_document([denial]), Kind.IDENTITY)
        except PolicyError:
            del denial["Condition"]
    return denial


def in_order(value: Any) -> Any:
    """Sort the keys and the lists of strings in a policy; MinIO shuffles them for each answer."""
    if isinstance(value, dict):
        return {key: in_order(value[key]) for key in sorted(value)}
    if isinstance(value, list):
        is_set = all(isinstance(item, str) for item in value)
        return sorted(value) if is_set else list(map(in_order, value))
    return value
