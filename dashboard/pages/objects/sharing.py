"""Forms for a bucket's access. What they report comes from the store's authorizers."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Final, NamedTuple

from atoll.json_text import indent_json
from atoll.web import HttpError
from dashboard.confirmations import confirm
from dashboard.page_context import Act, PageContext, Resource, View, optional
from dashboard.rollback import undoing
from dashboard.store.s3 import leaves

ANYBODY: Final = ".r:*"
LISTINGS: Final = ".rlistings"
BLOCKS: Final = (
    "BlockPublicAcls",
    "IgnorePublicAcls",
    "BlockPublicPolicy",
    "RestrictPublicBuckets",
)


class Preset(NamedTuple):
    """A statement for everybody. Its Sid is its key in `PRESETS`."""

    label: str
    effect: str
    actions: tuple[str, ...]
    resource: str = "/*"


PRESETS: Final = {
    "PublicRead": Preset("Public downloads", "Allow", ("s3:GetObject",)),
    "PublicFolder": Preset(
        "Public downloads below public/", "Allow", ("s3:GetObject",), "/public/*"
    ),
    "PublicList": Preset("Public listing", "Allow", ("s3:ListBucket",), ""),
    "NoDeletion": Preset("No deletions", "Deny", ("s3:DeleteObject", "s3:DeleteObjectVersion")),
}


async def find_exposure(context: PageContext, name: str = "") -> Resource | None:
    """Return what anybody can do in the page's bucket, or with an object; None if unknown."""
    bucket = context.path["bucket"]
    exposures: Mapping[str, Resource] = await optional(context.iam.exposures([bucket], name)) or {}
    return exposures.get(bucket)


def readers(about: Mapping[str, str]) -> list[str]:
    """Return the entries of a bucket's Swift read ACL, which shows S3's public grants too."""
    return [one for one in about.get("x-container-read", "").split(",") if one]


def private_readers(entries: list[str]) -> list[str]:
    """Return a Swift read ACL without the entries that let everybody read or list."""
    return [one for one in entries if one not in (ANYBODY, LISTINGS)]


def public_url(context: PageContext, exposure: Resource | None, *, has_s3: bool) -> str:
    """Return an address at which a published bucket is served: S3's, if it serves it."""
    from storage.s3.access.explanation import Cause  # imported late: it loads the storage engine

    reasons = [one["Reason"] for one in exposure["Grants"]] if exposure else []
    is_swift_only = not has_s3 or Cause.SWIFT_ADDRESS.value in reasons
    url_of = context.objects.url if is_swift_only else context.objects.s3_url
    return url_of(context.bucket.name)


async def set_header(context: PageContext, header: str, value: str) -> None:
    """Change a bucket's Swift metadata."""
    await context.objects.request("POST", context.bucket.name, headers={header: value})


async def _publish(context: PageContext) -> View | str:
    name = context.bucket.name
    before = readers(await context.objects.about(name))

    async def set_readers(entries: list[str]) -> None:
        await set_header(context, "x-container-read", ",".join(entries))

    if not context.text("on"):
        await set_readers(private_readers(before))
        exposure = await find_exposure(context)
        if exposure and exposure["Grants"]:
            reason = exposure["Grants"][0]["Reason"]
            raise HttpError(409, f"{name} is still public. {reason}")
        return (
            "Bucket made private"
            if exposure and not exposure["Caveats"]
            else "Public links revoked"
        )
    block = await optional(context.bucket.configuration("publicAccessBlock"))
    if block and "true" in map(leaves(block).get, ("BlockPublicAcls", "BlockPublicPolicy")):
        raise HttpError(409, f"{name} was not published. Turn off Block Public Access first.")
    if not context.text("sure"):
        text = "Anybody who knows or guesses the name of an object can read it, without signing in."
        return confirm([name], "bucket", text, "Publish")
    await set_readers([ANYBODY, *(one for one in before if one != ANYBODY)])
    async with undoing(lambda: set_readers(before)):  # or lifting the block would publish it
        if (exposure := await find_exposure(context)) is None:
            raise HttpError(409, f"{name} was not published: its access could not be verified.")
        if ("s3:GetObject", "*") not in (
            (one["Action"], one["Pattern"]) for one in exposure["Grants"]
        ):
            reason = "Block Public Access or its policy forbids anonymous reads"
            raise HttpError(409, f"{name} was not published: {reason}.")
    return "Bucket published"


async def _block(context: PageContext) -> View | str:
    is_on = bool(context.text("on"))
    if not is_on and not context.text("sure"):
        text = "Public grants in the bucket's policy and ACLs take effect immediately."
        return confirm(["Block Public Access"], "setting", text, "Turn off")
    await context.bucket.configure("publicAccessBlock", [(one, True) for one in BLOCKS if is_on])
    return f"Block Public Access turned {'on' if is_on else 'off'}"


async def _set_policy(context: PageContext) -> str:
    try:
        await context.bucket.set_setting("policy", context.text("policy").strip().encode())
    except HttpError as error:
        block = await optional(context.bucket.configuration("publicAccessBlock"))
        if error.status == 403 and block and leaves(block).get("BlockPublicPolicy") == "true":
            raise HttpError(
                403, "Access denied. Block Public Access refuses public policies."
            ) from error
        raise
    return "Policy saved"


async def draft_policy(context: PageContext) -> str:
    """Return the bucket's policy with the chosen preset added."""
    if (sid := context.text("preset")) not in PRESETS:
        raise HttpError(400, "Choose a preset.")
    preset, stored = PRESETS[sid], await context.bucket.setting("policy")
    policy: Resource = json.loads(stored) if stored else {"Version": "2012-10-17", "Statement": []}
    statements = (
        policy["Statement"] if isinstance(policy["Statement"], list) else [policy["Statement"]]
    )
    statement: dict[str, object] = {
        "Sid": sid,
        "Effect": preset.effect,
        "Principal": "*",
        "Action": list(preset.actions),
        "Resource": f"arn:aws:s3:::{context.bucket.name}{preset.resource}",
    }
    if statement not in statements:
        if any(one.get("Sid") == sid for one in statements):
            del statement["Sid"]
        statements.append(statement)
    return indent_json({**policy, "Statement": statements})


ACTIONS: Final[Mapping[str, Act]] = {
    "publish": _publish,
    "block": _block,
    "policy": _set_policy,
}
