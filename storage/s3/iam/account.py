"""Operations that return facts about a whole account, as pure functions of a call."""

from __future__ import annotations

from storage.s3.iam import limits
from storage.s3.iam.call import Call, Fields, date
from storage.s3.iam.errors import no_such


def get_account_summary(call: Call) -> Fields:
    """GetAccountSummary: how many there are, and may be."""
    directory = call.directory
    counts = {
        "Users": len(directory.users) + len(call.fixed),
        "UsersQuota": limits.USERS_MAX,
        "Groups": len(directory.groups),
        "GroupsQuota": limits.GROUPS_MAX,
        "Roles": len(directory.roles),
        "RolesQuota": limits.ROLES_MAX,
        "InstanceProfiles": len(directory.instance_profiles),
        "InstanceProfilesQuota": limits.INSTANCE_PROFILES_MAX,
        "Policies": len(directory.policies),
        "PoliciesQuota": limits.POLICIES_MAX,
        "PolicySizeQuota": call.managed_policy_size_max,
        "UserPolicySizeQuota": limits.INLINE_SIZE_MAX["user"],
        "GroupPolicySizeQuota": limits.INLINE_SIZE_MAX["group"],
        "GroupsPerUserQuota": limits.GROUPS_OF_USER_MAX,
        "AttachedPoliciesPerUserQuota": limits.ATTACHED_MAX,
        "AttachedPoliciesPerGroupQuota": limits.ATTACHED_MAX,
        "AttachedPoliciesPerRoleQuota": limits.ATTACHED_MAX,
        "VersionsPerPolicyQuota": limits.POLICY_VERSIONS_MAX,
        "AccessKeysPerUserQuota": call.keys_max,
    }
    return [("SummaryMap", [("entry", [("key", k), ("value", v)]) for k, v in counts.items()])]


def get_access_key_last_used(call: Call) -> Fields:
    """GetAccessKeyLastUsed."""
    key_id = call.parameters.name("AccessKeyId", 128)
    owners = {key.id: name for name, key in call.directory.held_keys()}
    owners |= {id_: name for name, ids in call.fixed_keys.items() for id_ in ids}
    name = owners.get(key_id, "")
    user = call.directory.users.get(name) or call.fixed.get(name)
    if user is None:
        raise no_such("access key", key_id)
    used: Fields = [("ServiceName", "N/A"), ("Region", "N/A")]
    if use := call.key_uses.get(key_id):
        used = [
            ("LastUsedDate", date(use.at_s)),
            ("ServiceName", use.service),
            ("Region", call.region),
        ]
    return [("UserName", user.name), ("AccessKeyLastUsed", used)]
