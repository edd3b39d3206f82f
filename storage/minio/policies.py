"""`mc admin policy`: MinIO's policies are the account's managed policies."""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Any, Final

from storage.minio.call import AdminCall
from storage.minio.errors import AdminError, invalid, no_such
from storage.s3.iam.call import date, show_arn
from storage.s3.iam.limits import POLICY_VERSIONS_MAX
from storage.s3.iam.model import Group, ManagedPolicy, User
from storage.s3.policy.minio_dialect import translate_policy

_BUILT_IN: Final = {
    "consoleAdmin": ["admin:*", "s3:*"],
    "diagnostics": ["admin:Prometheus", "admin:ServerInfo"],
    "readonly": ["s3:GetBucketLocation", "s3:GetObject"],
    "readwrite": ["s3:*"],
    "writeonly": ["s3:PutObject"],
}
"""The actions of the policies that every MinIO has. Each is created when it is first attached."""


def built_in(name: str) -> str:
    """Return the document of one of MinIO's own policies."""
    if name not in _BUILT_IN:
        raise no_such("policy", name)
    statement = {"Effect": "Allow", "Action": _BUILT_IN[name], "Resource": "*"}
    return translate_policy({"Statement": [statement]})


def attached_names(holder: User | Group) -> list[str]:
    """Return the names of the policies of a user or group."""
    return sorted(arn.rpartition("/")[2] for arn in holder.attached)


def create(call: AdminCall) -> None:
    """Create a policy, or make a document its default version."""
    name, text = call.query.text("name"), translate_policy(call.document)
    policy, arn = _find(call, name)
    if policy is None:
        call.run("CreatePolicy", PolicyName=name, PolicyDocument=text)
    elif policy.text == text:
        call.require("CreatePolicyVersion", PolicyArn=arn)
    else:
        if len(policy.versions) >= POLICY_VERSIONS_MAX:
            call.run("DeletePolicyVersion", PolicyArn=arn, VersionId=_old_versions(policy)[0])
        call.run("CreatePolicyVersion", PolicyArn=arn, PolicyDocument=text, SetAsDefault="true")


def remove(call: AdminCall) -> None:
    """Delete a policy that is not attached."""
    name = call.query.text("name")
    policy, arn = _find(call, name)
    if policy is None:
        raise invalid(f"{name} is built in.") if name in _BUILT_IN else no_such("policy", name)
    for version in _old_versions(policy):
        call.run("DeletePolicyVersion", PolicyArn=arn, VersionId=version)
    call.run("DeletePolicy", PolicyArn=arn)


def show(call: AdminCall) -> object:
    """Return a policy."""
    name = call.query.text("name")
    policy, document = _find(call, name)[0], _document(call, name)
    if call.query.text("v") != "2":
        return document
    times = {"CreateDate": policy.created_s, "UpdateDate": policy.updated_s} if policy else {}
    return {"PolicyName": name, "Policy": document} | {key: date(at) for key, at in times.items()}


def list_all(call: AdminCall) -> object:
    """Return all documents by name."""
    call.require("ListPolicies")
    names = (*_BUILT_IN, *(policy.name for policy in call.iam.directory.policies.values()))
    return {name: _document(call, name) for name in names}


def attach(call: AdminCall) -> object:
    """Attach policies to a user or group."""
    holder = _holder(call, call.value("user", ""), call.value("group", ""))
    return _result(call, "policiesAttached", _attach(call, holder, call.names("policies")))


def detach(call: AdminCall) -> object:
    """Detach policies from a user or group."""
    holder = _holder(call, call.value("user", ""), call.value("group", ""))
    return _result(call, "policiesDetached", _detach(call, holder, call.names("policies")))


def assign(call: AdminCall) -> None:
    """Replace the policies of a user or group, as `mc admin policy set` did until 2023."""
    name, is_group = call.query.text("userOrGroup"), call.query.text("isGroup") == "true"
    holder = call.group(name) if is_group else call.user(name)
    names = [one for one in map(str.strip, call.query.text("policyName").split(",")) if one]
    _detach(call, holder, set(attached_names(holder)) - set(names))
    _attach(call, holder, names)


def detach_all(call: AdminCall, holder: User | Group) -> None:
    """Remove the managed and inline policies of a user or group."""
    _detach(call, holder, attached_names(holder))
    for name in holder.inline:
        _run(call, "Delete", holder, PolicyName=name)


def entities(call: AdminCall) -> object:
    """Return the policies of the requested users and groups, and the holders of policies."""
    call.require("ListEntitiesForPolicy")
    directory = call.iam.directory
    users = {call.minio_name(user): attached_names(user) for user in directory.users.values()}
    groups = {group.name: attached_names(group) for group in directory.groups.values()}
    used = sorted({name for names in (*users.values(), *groups.values()) for name in names})
    requested = [pair for pair in call.query.pairs if pair[0] in ("user", "group", "policy")]
    result: dict[str, object] = {"timestamp": date(call.iam.now_s)}
    for kind, holders in (("user", users), ("group", groups)):
        result[f"{kind}Mappings"] = [
            {kind: name, "policies": names}
            for name, names in holders.items()
            if names and (kind, name) in requested
        ]
    result["policyMappings"] = [
        {
            "policy": policy,
            "users": [name for name in users if policy in users[name]],
            "groups": [name for name in groups if policy in groups[name]],
        }
        for policy in used
        if not requested or ("policy", policy) in requested
    ]
    return result


def _find(call: AdminCall, name: str) -> tuple[ManagedPolicy | None, str]:
    """Return a policy if it exists, and its ARN."""
    policy = call.iam.directory.policies.get(name.lower())
    policy = policy if policy and policy.name == name else None
    arn = call.iam.arn("policy", policy.path if policy else "/", name)
    call.require("GetPolicyVersion", PolicyArn=arn)
    return policy, arn


def _document(call: AdminCall, name: str) -> Any:
    policy, _ = _find(call, name)
    return json.loads(policy.text if policy else built_in(name))


def _old_versions(policy: ManagedPolicy) -> list[str]:
    return [f"v{one.number}" for one in policy.versions if one.number != policy.default]


def _holder(call: AdminCall, user: str, group: str) -> User | Group:
    if bool(user) == bool(group):
        raise invalid("The request must name either a user or a group.")
    return call.user(user) if user else call.group(group)


def _attach(call: AdminCall, holder: User | Group, names: Iterable[str]) -> list[str]:
    added = [name for name in names if name not in attached_names(holder)]
    for name in added:
        policy, arn = _find(call, name)
        if policy is None:
            call.run("CreatePolicy", PolicyName=name, PolicyDocument=built_in(name))
        _run(call, "Attach", holder, PolicyArn=arn)
    return added


def _detach(call: AdminCall, holder: User | Group, names: Iterable[str]) -> list[str]:
    removed = [name for name in names if name in attached_names(holder)]
    for arn in holder.attached:
        if arn.rpartition("/")[2] in removed:
            _run(call, "Detach", holder, PolicyArn=show_arn(arn))
    return removed


def _run(call: AdminCall, verb: str, holder: User | Group, **parameters: str) -> None:
    kind = "User" if isinstance(holder, User) else "Group"
    call.run(f"{verb}{kind}Policy", **{f"{kind}Name": holder.name}, **parameters)


def _result(call: AdminCall, field: str, names: list[str]) -> object:
    if not names:
        message = "The policy change is already in effect."
        raise AdminError(400, "XMinioAdminPolicyChangeAlreadyApplied", message)
    return {field: names, "updatedAt": date(call.iam.now_s)}
