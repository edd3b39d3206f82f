"""Collects the policies that apply to a user or role, without I/O."""

from __future__ import annotations

from collections.abc import Iterable

from storage.s3.iam import builtin
from storage.s3.iam.model import Bearer, Directory, Group, ManagedPolicy, Role, User
from storage.s3.iam.names import Arn, own_arn, read_arn


def find_policy(directory: Directory, account: str, arn: str) -> ManagedPolicy | None:
    """Return a managed policy: the account's own, or one of AWS.

    Args:
        directory: the account's directory.
        account: the account's name.
        arn: the policy's ARN, with the account's name or id.
    """
    arn = own_arn(account, arn)
    if arn in builtin.POLICIES:
        return builtin.POLICIES[arn]
    parts = read_arn(arn)
    found = None if parts is None else directory.policies.get(parts.name.lower())
    if found is None or str(Arn(account, "policy", found.path, found.name)) != arn:
        return None
    return found


def policies_of_user(directory: Directory, account: str, user: User) -> tuple[str, ...]:
    """Return the policy documents that apply to a user: the user's own and those of groups."""
    return _documents(directory, account, [user, *directory.groups_of(user)])


def policy_titles(directory: Directory, account: str, user_id: str) -> dict[str, str]:
    """Return a phrase that names each policy of a user, by its document."""
    user = next((one for one in directory.users.values() if one.id == user_id), None)
    bearers: list[User | Group] = [] if user is None else [*directory.groups_of(user), user]
    titles = {}
    for bearer in bearers:
        owner = f"{'user' if bearer is user else 'group'} {bearer.name}"
        managed = filter(None, (find_policy(directory, account, arn) for arn in bearer.attached))
        for name, text in (*bearer.inline.items(), *((one.name, one.text) for one in managed)):
            titles[text] = f"the policy {name} of {owner}"
    return titles


def policies_of_role(directory: Directory, account: str, role: Role) -> tuple[str, ...]:
    """Return the policy documents that apply to a role."""
    return _documents(directory, account, [role])


def texts_of(directory: Directory, account: str, arns: Iterable[str]) -> tuple[str, ...]:
    """Return the documents of managed policies. Deleted policies are skipped."""
    found = (find_policy(directory, account, arn) for arn in arns)
    return tuple(policy.text for policy in found if policy is not None)


def _documents(directory: Directory, account: str, bearers: Iterable[Bearer]) -> tuple[str, ...]:
    texts: list[str] = []
    for bearer in bearers:
        texts += bearer.inline.values()
        texts += texts_of(directory, account, bearer.attached)
    return tuple(dict.fromkeys(texts))
