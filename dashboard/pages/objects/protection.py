"""Forms for a bucket's versioning, Object Lock, encryption, replication and quota."""

from __future__ import annotations

import re
from collections.abc import Mapping
from decimal import Decimal
from typing import Final

from atoll.aws.xml import Content, Element, content_of
from atoll.web import HttpError
from dashboard.confirmations import confirm
from dashboard.formatting import count
from dashboard.page_context import Act, PageContext, View
from dashboard.store.s3 import checksum_of, leaves

QUOTA_BYTES: Final = "x-container-meta-quota-bytes"
QUOTA_COUNT: Final = "x-container-meta-quota-count"
_GIGABYTES: Final = re.compile(r"[0-9]{1,9}|[0-9]{0,9}\.[0-9]{1,9}")
_DEFAULT: Final = "ApplyServerSideEncryptionByDefault"


async def _keep_versions(context: PageContext) -> str:
    is_on = bool(context.text("on"))
    await context.objects.set_versioning(context.bucket.name, is_on=is_on)
    return "Versioning enabled" if is_on else "Versioning suspended"


async def _lock(context: PageContext) -> View | str:
    mode, unit = context.text("mode"), "Years" if context.text("unit") == "Years" else "Days"
    text = "Object Lock and versioning can never be turned off again."
    rule: Content = None
    if mode:
        period = context.number("period", 1, 36_500)
        rule = [("DefaultRetention", [("Mode", mode), (unit, period)])]
        who = (
            "Nobody, not even an operator,"
            if mode == "COMPLIANCE"
            else "Only users who may bypass governance"
        )
        text += f" {who} can delete a new version within {count(period, unit[:-1].lower())}."
    if not context.text("sure"):
        return confirm([context.bucket.name], "bucket", text, "Lock")
    await context.bucket.configure(
        "object-lock", [("ObjectLockEnabled", "Enabled"), ("Rule", rule)]
    )
    return "Object Lock saved"


async def _encrypt(context: PageContext) -> str:
    algorithm, kms_key = context.text("algorithm"), context.text("kms_key").strip()
    if kms_key and algorithm != "aws:kms":
        raise HttpError(400, "Only SSE-KMS takes a key's name. Clear the field, or choose SSE-KMS.")
    stored = (await context.bucket.configuration("encryption")).find("Rule") or ()
    rule = [(one.name, content_of(one)) for one in stored if one.name != _DEFAULT]
    if algorithm:
        rule.append((_DEFAULT, [("SSEAlgorithm", algorithm), ("KMSMasterKeyID", kms_key or None)]))
    await context.bucket.configure("encryption", [("Rule", rule)] if rule else [])
    return "Encryption saved"


def describe_replication(rule: Element) -> dict[str, str]:
    """Return a replication rule's fields, and a `digest` that identifies it even without an ID."""
    statuses = {one.name: one.value("Status") or "" for one in rule if one.children}
    digest = checksum_of(repr(content_of(rule)).encode())
    return {**leaves(rule), **statuses, "Status": rule.value("Status") or "", "digest": digest}


async def _replicate(context: PageContext) -> str:
    stored = await context.bucket.configuration("replication")
    priorities = (int(one.value("Priority") or 0) for one in stored.all("Rule"))
    rule: Content = [
        ("ID", context.dashboard.world.random.randbytes(8).hex()),
        ("Priority", max(priorities, default=0) + 1),
        ("Filter", [("Prefix", context.text("prefix"))]),
        ("Status", "Enabled"),
        (
            "ExistingObjectReplication",
            [("Status", "Enabled" if context.text("existing") else "Disabled")],
        ),
        (
            "DeleteMarkerReplication",
            [("Status", "Enabled" if context.text("deletions") else "Disabled")],
        ),
        ("Destination", [("Bucket", context.text("target").strip())]),
    ]
    elements = [(one.name, content_of(one)) for one in stored] or [("Role", "")]
    await context.bucket.configure("replication", [*elements, ("Rule", rule)])
    return "Replication rule added"


async def _stop_replication(context: PageContext) -> str:
    stored = await context.bucket.configuration("replication")
    rest = [one for one in stored if describe_replication(one)["digest"] != context.text("rule")]
    if len(rest) == len(stored.children):
        raise HttpError(409, "The rule has changed or is gone. Check the rules below.")
    has_rules = any(one.name == "Rule" for one in rest)
    await context.bucket.configure(
        "replication", [(one.name, content_of(one)) for one in rest if has_rules]
    )
    return "Replication rule removed"


def quota_gb(about: Mapping[str, str]) -> str:
    """Return a bucket's quota in GB, exactly; empty if it has none."""
    return f"{Decimal(about[QUOTA_BYTES]) / 10**9:f}" if QUOTA_BYTES in about else ""


async def _set_quota(context: PageContext) -> str:
    size_gb = context.text("size").strip()
    if size_gb and not _GIGABYTES.fullmatch(size_gb):
        raise HttpError(400, f"{size_gb[:50]!r} is not a size. Enter a number of GB, such as 2.5.")
    headers = {
        QUOTA_BYTES: size_gb and str(int(Decimal(size_gb) * 10**9)),
        QUOTA_COUNT: context.text("objects").strip() and str(context.number("objects", 0, 10**15)),
    }
    await context.objects.request("POST", context.bucket.name, headers=headers)
    return "Quota saved"


ACTIONS: Final[Mapping[str, Act]] = {
    "versions": _keep_versions,
    "lock": _lock,
    "encrypt": _encrypt,
    "replicate": _replicate,
    "stop_replication": _stop_replication,
    "quota": _set_quota,
}
