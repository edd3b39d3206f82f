"""The project's access keys and the user's key pairs, and the check of what a key may do."""

from __future__ import annotations

import json
from typing import Final

from atoll.web import HttpError
from dashboard.confirmations import Deletion, confirm
from dashboard.page_context import PageContext, Resource, View, optional
from dashboard.pages.access import ENDS, KEYS
from dashboard.pages.iam.users import delete_user, list_keys, next_page
from dashboard.pages.objects.links import LINK_KEY_PREFIX
from dashboard.rollback import undoing
from dashboard.routing import page
from dashboard.store.s3 import Bucket
from storage.s3.provision_settings import ProvisionSettings

_READ: Final = (
    "s3:GetBucketLocation",
    "s3:ListBucket",
    "s3:ListBucketVersions",
    "s3:GetObject",
    "s3:GetObjectVersion",
    "s3:GetObjectTagging",
)
_WRITE: Final = (
    "s3:PutObject",
    "s3:PutObjectTagging",
    "s3:AbortMultipartUpload",
    "s3:ListMultipartUploadParts",
    "s3:ListBucketMultipartUploads",
)
RIGHTS: Final = {
    "Read": _READ,
    "Read, write and delete": (*_READ, *_WRITE, "s3:DeleteObject"),
    "Write": ("s3:GetBucketLocation", *_WRITE),
}
"""What a key for one bucket may do. None of them changes the bucket's settings."""
_DELETE_KEY_PAIRS: Final = Deletion(
    "key", KEYS, "Existing servers that have this key still accept it.", noun="key pair"
)


def _credentials(user_id: str) -> tuple[str, ...]:
    return "identity", "users", user_id, "credentials", "OS-EC2"


async def _own_keys(context: PageContext) -> list[Resource]:
    session = context.session
    owner = {"Source": "identity", "UserName": session.user, "UserId": session.user_id}
    return [
        {"AccessKeyId": one["access"], "Status": "Active", **owner}
        for one in await context.all(*_credentials(session.user_id))
        if one["tenant_id"] == session.project_id
    ]


async def show_keys(context: PageContext, new: Resource | None = None) -> View:
    """Show the project's S3 keys and the user's key pairs. A new secret is shown only once."""
    listing = await optional(
        context.iam.call("ListAccountAccessKeys", Marker=context.query.get("after", ""))
    )
    buckets = await optional(context.objects.entries()) if listing else None
    return View(
        "access/keys.html",
        buckets={one["name"]: one["name"] for one in buckets or ()},
        is_complete=listing is not None,
        keys=[one["keypair"] for one in await context.all(*KEYS)],
        link_prefix=LINK_KEY_PREFIX,
        new=new,
        next=next_page(listing or {}),
        rights={label: label for label in RIGHTS},
        root_key=context.dashboard.config[ProvisionSettings].access_key,
        s3_keys=listing["AccessKeys"] if listing else await _own_keys(context),
    )


async def _add_key_pair(context: PageContext) -> View | str:
    key = {"name": context.text("name")}
    if public := context.text("public").strip():
        key["public_key"] = public
    created = (await context.call("POST", *KEYS, body={"keypair": key}))["keypair"]
    return await show_keys(context, created) if "private_key" in created else "Key pair imported"


async def _create_own_key(context: PageContext) -> View:
    body = {"tenant_id": context.session.project_id}
    created = await context.call("POST", *_credentials(context.session.user_id), body=body)
    return await show_keys(context, created["credential"])


async def _create_bucket_key(context: PageContext) -> View:
    iam, name, bucket = context.iam, context.text("name").strip(), context.text("bucket")
    if context.text("rights") not in RIGHTS:
        raise HttpError(400, "Choose what the key may do.")
    if not bucket or not await Bucket(context.dashboard.store, context.session, bucket).is_known():
        raise HttpError(400, f"{bucket[:64]!r} is not a bucket of this project in S3.")
    statement = {
        "Effect": "Allow",
        "Action": RIGHTS[context.text("rights")],
        "Resource": [f"arn:aws:s3:::{bucket}", f"arn:aws:s3:::{bucket}/*"],
    }
    policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    await iam.call("CreateUser", UserName=name)
    async with undoing(lambda: delete_user(iam, name)):
        await iam.call(
            "PutUserPolicy", UserName=name, PolicyName=bucket[:128], PolicyDocument=policy
        )
        key = (await iam.call("CreateAccessKey", UserName=name))["AccessKey"]
    return await show_keys(
        context, {"access": key["AccessKeyId"], "secret": key["SecretAccessKey"]}
    )


async def _delete_keys(context: PageContext) -> View | str:
    ids = context.form.getlist("key")
    if ids and not context.text("sure"):
        return confirm(ids, "key", ENDS)
    listed = await optional(list_keys(context.iam)) or await _own_keys(context)
    keys = {one["AccessKeyId"]: one for one in listed}

    async def delete(key_id: str) -> None:
        key = keys.get(key_id, {})
        if key.get("Source") == "IAM":
            await context.iam.call("DeleteAccessKey", UserName=key["UserName"], AccessKeyId=key_id)
        elif key.get("Source") == "identity":
            await context.call("DELETE", *_credentials(key["UserId"]), key_id)
        else:
            raise HttpError(
                404, f"The key {key_id[:128]} is gone, or only an operator can delete it."
            )

    await context.for_each(ids, delete)
    return "Deleted" if ids else ""


async def show_check(context: PageContext, decision: Resource | None = None) -> View:
    """Show the form that asks the store whether a key may perform an action."""
    from storage.s3.policy.actions import ALL_ACTIONS  # imported late, for a faster start

    keys = [one for one in await list_keys(context.iam) if one["Status"] == "Active"]
    keys.sort(key=lambda one: one["UserName"])
    choices = {one["AccessKeyId"]: f"{one['UserName']} ({one['AccessKeyId']})" for one in keys}
    return View(
        "access/check.html",
        actions=sorted(ALL_ACTIONS),
        decision=decision,
        keys={"-": "Anybody, without a key", **choices},
    )


async def _check(context: PageContext) -> View:
    decision = await context.iam.call(
        "SimulateAccess",
        AccessKeyId="" if context.text("key") == "-" else context.text("key"),
        ActionName=context.text("operation").strip(),
        Resource=context.text("resource"),
        Context=[line for line in context.text("conditions").splitlines() if line.strip()],
    )
    return await show_check(context, decision)


ROUTES = (
    *page(
        "/access",
        show_keys,
        create=_add_key_pair,
        delete=_DELETE_KEY_PAIRS,
        create_s3=_create_own_key,
        create_limited=_create_bucket_key,
        delete_s3=_delete_keys,
    ),
    *page("/access/check", show_check, check=_check),
)
