"""Forms for a bucket's lifecycle rules and unfinished uploads."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final
from urllib.parse import unquote_plus

from atoll.aws.xml import Content, Element, content_of
from atoll.web import HttpError
from dashboard.confirmations import confirm
from dashboard.page_context import Act, PageContext, View
from dashboard.store.s3 import leaves

EXPIRIES: Final[Mapping[str, tuple[str, str]]] = {
    "Days": ("Expiration", "Objects"),
    "NoncurrentDays": ("NoncurrentVersionExpiration", "Older versions"),
    "DaysAfterInitiation": ("AbortIncompleteMultipartUpload", "Unfinished uploads"),
}
"""For each lifecycle element that counts days: its parent element, and a label for what expires."""
TRANSITIONS: Final = {"Days": "Transition", "NoncurrentDays": "NoncurrentVersionTransition"}


def describe_rule(rule: Element) -> dict[str, object]:
    """Return the fields of a lifecycle rule; those of its transitions have the same names."""
    fields: dict[str, object] = {}
    transitions = []
    for child in rule:
        if child.name.endswith("Transition"):
            transitions.append(leaves(child))
        else:
            fields |= leaves(child) if child.children else {child.name: child.text}
    return {**fields, "transitions": transitions}


async def _add_rule(context: PageContext) -> View | str:
    what, prefix, days = (
        context.text("what"),
        context.text("prefix"),
        context.number("days", 1, 36_500),
    )
    if what not in EXPIRIES:
        raise HttpError(400, "Choose what the rule deletes.")
    around, label = EXPIRIES[what]
    if not context.text("sure"):
        where = f"whose names begin with {prefix}" if prefix else "in the whole bucket"
        text = f"{label} {where} are deleted after {days} days, including existing ones."
        return confirm(["this rule"], "rule", text, "Add")
    return await _append(context, around, [(what, days)])


async def _add_transition(context: PageContext) -> str:
    what, days = context.text("what"), context.number("days", 0, 36_500)
    if what not in TRANSITIONS:
        raise HttpError(400, "Choose what the rule moves.")
    return await _append(
        context, TRANSITIONS[what], [(what, days), ("StorageClass", context.text("storage_class"))]
    )


async def _append(context: PageContext, action: str, fields: Content) -> str:
    rule: Content = [
        ("Filter", [("Prefix", context.text("prefix"))]),
        ("Status", "Enabled"),
        (action, fields),
    ]
    await context.bucket.set_rules([*map(content_of, await context.bucket.rules()), rule])
    return "Rule added"


async def _remove_rule(context: PageContext) -> str:
    others = (
        one for one in await context.bucket.rules() if one.value("ID") != context.text("rule")
    )
    await context.bucket.set_rules([content_of(one) for one in others])
    return "Rule removed"


async def _discard(context: PageContext) -> str:
    for one in await context.bucket.uploads():
        if one["UploadId"] == context.text("upload"):
            await context.bucket.request(
                "DELETE", unquote_plus(one["Key"]), uploadId=one["UploadId"]
            )
    return "Upload aborted"


ACTIONS: Final[Mapping[str, Act]] = {
    "add_rule": _add_rule,
    "add_transition": _add_transition,
    "remove_rule": _remove_rule,
    "discard": _discard,
}
