"""`mc admin user` and `group`: a user is an IAM user who has an access key of the same name."""

from __future__ import annotations

from storage.importer.identities import DENY_ALL, DISABLED_POLICY
from storage.minio.call import AdminCall
from storage.minio.errors import invalid
from storage.minio.keys import put_key
from storage.minio.policies import attached_names, detach_all
from storage.s3.iam.model import User
from storage.s3.iam.store import KeyLimits


def add(call: AdminCall) -> None:
    """Create a user, or change the secret of an existing one."""
    name = call.query.text("accessKey")
    iam_name = call.iam_name(name)
    if not any(user.name == iam_name for user in call.iam.directory.users.values()):
        call.run("CreateUser", UserName=iam_name)
    put_key(call, iam_name, name, call.value("secretKey", ""), KeyLimits())
    _set_status(call, name, call.value("status", "") or "enabled")


def set_status(call: AdminCall) -> None:
    """Enable or disable a user."""
    _set_status(call, call.query.text("accessKey"), call.query.text("status"))


def _set_status(call: AdminCall, name: str, status: str) -> None:
    """Set the status of the user's key. A policy stops the user's other keys and sessions."""
    if status not in ("enabled", "disabled"):
        raise invalid('The status must be "enabled" or "disabled".')
    user, is_enabled = call.user(name), status == "enabled"
    policy = {"UserName": user.name, "PolicyName": DISABLED_POLICY}
    if not is_enabled:
        call.run("PutUserPolicy", **policy, PolicyDocument=DENY_ALL)
    elif DISABLED_POLICY in user.inline:
        call.run("DeleteUserPolicy", **policy)
    if any(key.id == name and key.is_active != is_enabled for key in user.keys):
        key_status = "Active" if is_enabled else "Inactive"
        call.run("UpdateAccessKey", UserName=user.name, AccessKeyId=name, Status=key_status)


def remove(call: AdminCall) -> None:
    """Delete a user, with keys, policies and memberships."""
    user = call.user(call.query.text("accessKey"))
    detach_all(call, user)
    for key in user.keys:
        call.run("DeleteAccessKey", UserName=user.name, AccessKeyId=key.id)
    for group in call.iam.directory.groups_of(user):
        call.run("RemoveUserFromGroup", UserName=user.name, GroupName=group.name)
    call.run("DeleteUser", UserName=user.name)


def show(call: AdminCall) -> object:
    """Return a user."""
    return _view(call, call.user(call.query.text("accessKey")))


def list_all(call: AdminCall) -> object:
    """Return all users by name."""
    call.require("ListUsers")
    return {call.minio_name(user): _view(call, user) for user in call.iam.directory.users.values()}


def _view(call: AdminCall, user: User) -> object:
    return {
        "status": "disabled" if DISABLED_POLICY in user.inline else "enabled",
        "policyName": ",".join(attached_names(user)),
        "memberOf": [group.name for group in call.iam.directory.groups_of(user)],
    }


def update_group(call: AdminCall) -> None:
    """Add members to a group, which may be new; remove members; or delete an empty group."""
    name, members = call.value("group", ""), call.names("members")
    is_removal = call.value("isRemove", False)
    if not (is_removal or any(one.name == name for one in call.iam.directory.groups.values())):
        call.run("CreateGroup", GroupName=name)
    group = call.group(name)
    for member in members:
        action = "RemoveUserFromGroup" if is_removal else "AddUserToGroup"
        call.run(action, GroupName=name, UserName=call.user(member).name)
    if is_removal and not members:
        detach_all(call, group)
        call.run("DeleteGroup", GroupName=name)


def show_group(call: AdminCall) -> object:
    """Return a group."""
    group, users = call.group(call.query.text("group")), call.iam.directory.users.values()
    return {
        "name": group.name,
        "status": "enabled",
        "members": [call.minio_name(user) for user in users if user.id in group.members],
        "policy": ",".join(attached_names(group)),
    }


def list_groups(call: AdminCall) -> object:
    """Return the names of all groups."""
    call.require("ListGroups")
    return sorted(group.name for group in call.iam.directory.groups.values())
