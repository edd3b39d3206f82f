"""IAM's managed policies."""

from __future__ import annotations

from urllib.parse import unquote

from starlette.responses import Response

from atoll.web import HttpError
from dashboard.confirmations import confirm
from dashboard.formatting import pretty_json
from dashboard.page_context import PageContext, View
from dashboard.pages.iam.users import next_page
from dashboard.routing import page


async def list_iam_policies(context: PageContext) -> View:
    """Show the project's managed policies, and the built-in ones that are in use."""
    iam = context.iam
    listing = await iam.call("ListPolicies", Scope="Local", Marker=context.query.get("after", ""))
    built_in = await iam.all("ListPolicies", "Policies", Scope="AWS", OnlyAttached="true")
    return View(
        "access/policies.html",
        built_in=built_in,
        next=next_page(listing),
        policies=listing["Policies"],
    )


async def _create(context: PageContext) -> Response:
    created = await context.iam.call(
        "CreatePolicy",
        PolicyName=context.text("name").strip(),
        PolicyDocument=context.text("document"),
    )
    return context.redirect("access", "policy", arn=created["Policy"]["Arn"], done="Policy created")


async def _old_versions(context: PageContext, arn: str) -> list[str]:
    """Return the ids of the versions that are not in force, the oldest first."""
    versions = await context.iam.all("ListPolicyVersions", "Versions", PolicyArn=arn)
    return [one["VersionId"] for one in versions if one["IsDefaultVersion"] != "true"]


async def _delete(context: PageContext) -> View | str:
    iam, arns = context.iam, context.form.getlist("policy")
    if arns and not context.text("sure"):
        return confirm(
            [one.rpartition("/")[2] for one in arns],
            "document",
            "All versions of the policy are deleted. This can't be undone.",
        )

    async def delete(arn: str) -> None:
        policy = (await iam.call("GetPolicy", PolicyArn=arn))["Policy"]
        if policy["AttachmentCount"] != "0":  # IAM would refuse only after the versions are gone
            raise HttpError(409, f"The policy {policy['PolicyName']} is in use. Detach it first.")
        for version in await _old_versions(context, arn):
            await iam.call("DeletePolicyVersion", PolicyArn=arn, VersionId=version)
        await iam.call("DeletePolicy", PolicyArn=arn)

    await context.for_each(arns, delete)
    return "Deleted" if arns else ""


async def show_iam_policy(context: PageContext) -> View:
    """Show a managed policy's document, and who has it."""
    iam, arn = context.iam, context.query.get("arn", "")
    policy = (await iam.call("GetPolicy", PolicyArn=arn))["Policy"]
    version = await iam.call(
        "GetPolicyVersion", PolicyArn=arn, VersionId=policy["DefaultVersionId"]
    )
    return View(
        "access/policy.html",
        document=pretty_json(unquote(version["PolicyVersion"]["Document"])),
        entities=await iam.call("ListEntitiesForPolicy", PolicyArn=arn),
        policy=policy,
    )


async def _save(context: PageContext) -> View | str:
    iam, arn = context.iam, context.query.get("arn", "")
    params = {"PolicyArn": arn, "PolicyDocument": context.text("document"), "SetAsDefault": "true"}
    try:
        await iam.call("CreatePolicyVersion", **params)
    except HttpError as error:  # IAM checks the document first, so a bad one costs no version
        if "VersionsPerPolicy" not in str(error):
            raise
        oldest = (await _old_versions(context, arn))[0]
        if not context.text("sure"):
            text = "The policy has as many versions as IAM allows. To save, delete the oldest."
            return confirm([f"version {oldest}"], "version", text)
        await iam.call("DeletePolicyVersion", PolicyArn=arn, VersionId=oldest)
        await iam.call("CreatePolicyVersion", **params)
    return "Policy saved"


ROUTES = (
    *page("/access/policies", list_iam_policies, create=_create, delete=_delete),
    *page("/access/policy", show_iam_policy, save=_save),
)
