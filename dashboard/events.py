"""Describes audit records as the overview shows them: who did what, and to which resource."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, NamedTuple
from urllib.parse import parse_qs, unquote

from dashboard.formatting import words
from dashboard.urls import address

_BUCKET = re.compile(r"arn:aws:s3:::(?P<s3>.+)|/v1/[^/?]+/(?P<swift>[^/?]+).*", re.DOTALL)
_SETTING = re.compile(r"(Put|Delete)(?: bucket)? (?!bucket$)(.+?)(?: configuration)?")
_IAM_NAMES = ("UserName", "GroupName", "RoleName", "PolicyName", "InstanceProfileName")


class Event(NamedTuple):
    """A change. `to` is the page of its subject, if it has one."""

    action: str
    subject: str
    to: str
    author: str


def describe(
    record: Mapping[str, Any], users: Mapping[str, str], servers: Mapping[str, str]
) -> Event:
    """Return the event of an audit record, given the names of users and servers by id."""
    operation, target = record["operation"], record["target"]
    service, action = operation.partition(":")[0], words(operation)
    subject = to = ""
    if service in ("s3", "swift") and (match := _BUCKET.fullmatch(target)):
        subject, action = match["s3"] or unquote(match["swift"]), _bucket_action(action, target)
        to = "" if action == "Delete bucket" else address("objects", subject)
    elif service == "iam":
        params = parse_qs(target)
        subject = next((params[name][0] for name in _IAM_NAMES if name in params), "")
    elif server_id := next((one for one in target.split("/") if one in servers), ""):
        subject, to = servers[server_id], address("servers", server_id)
    return Event(action, subject, to, users.get(record["user_id"]) or _author(record))


def _bucket_action(action: str, target: str) -> str:
    """Reword an API's name for a change: "Put bucket policy" is "Change policy"."""
    if match := _SETTING.fullmatch(action := action.replace("container", "bucket")):
        return f"{'Change' if match[1] == 'Put' else 'Remove'} {match[2]}"
    if action != "Update bucket":
        return action
    settings = {"x-versions-enabled": "versioning", "-read=": "access", "-quota-": "quota"}
    headers = target.partition("?")[2]
    return "Change " + next(
        (name for part, name in settings.items() if part in headers), "settings"
    )


def _author(record: Mapping[str, Any]) -> str:
    """Return a user's name. The store records "ACCOUNT:NAME", an ARN, or "PROJECT:ID"."""
    name: str = record.get("user_name", "").rpartition(":")[2]
    return name if name and name != record["user_id"] else "another user"
