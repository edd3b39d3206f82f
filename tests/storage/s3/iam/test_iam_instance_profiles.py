"""Instance profiles: their life, iam:PassRole, and the format that older nodes cannot read."""

import pytest

from atoll.features import FixedFeatures
from storage.model.features import INSTANCE_PROFILES
from storage.s3.iam.directory_format import decode, encode
from storage.s3.iam.model import Directory, InstanceProfile
from tests.storage.s3.iam.iam_harness import IamFault, iam_of, make_user, policy, trust

PAIR = {"InstanceProfileName": "web", "RoleName": "app"}


async def code_of(iam, operation, **parameters):
    with pytest.raises(IamFault) as fault:
        await iam.call(operation, **parameters)
    return fault.value.code


async def create_both(admin):
    document = trust({"Service": "ec2.amazonaws.com"})
    await admin.call("CreateRole", RoleName="app", AssumeRolePolicyDocument=document)
    await admin.call("CreateInstanceProfile", InstanceProfileName="web", Path="/team/")


async def test_a_profile_has_one_role_and_neither_is_deleted_while_it_does(admin):
    await create_both(admin)
    await admin.call("AddRoleToInstanceProfile", **PAIR)
    tags = [{"Key": "tier", "Value": "front"}]
    await admin.call("TagInstanceProfile", InstanceProfileName="web", Tags=tags)
    profile = (await admin.call("GetInstanceProfile", InstanceProfileName="WEB"))["InstanceProfile"]
    assert profile["Arn"].endswith(":instance-profile/team/web")
    assert ([role["RoleName"] for role in profile["Roles"]], profile["Tags"]) == (["app"], tags)
    listed = await admin.call("ListInstanceProfilesForRole", RoleName="app")
    assert [entry["Arn"] for entry in listed["InstanceProfiles"]] == [profile["Arn"]]
    assert await code_of(admin, "AddRoleToInstanceProfile", **PAIR) == "LimitExceeded"
    assert await code_of(admin, "DeleteRole", RoleName="app") == "DeleteConflict"
    assert (
        await code_of(admin, "DeleteInstanceProfile", InstanceProfileName="web") == "DeleteConflict"
    )
    await admin.call("RemoveRoleFromInstanceProfile", **PAIR)
    await admin.call("DeleteRole", RoleName="app")
    await admin.call("DeleteInstanceProfile", InstanceProfileName="web")
    assert (await admin.call("ListInstanceProfiles"))["InstanceProfiles"] == []


async def test_adding_a_role_needs_pass_role(admin):
    await create_both(admin)
    adds = policy("Allow", "iam:AddRoleToInstanceProfile")
    to_ec2 = {"StringEquals": {"iam:PassedToService": "ec2.amazonaws.com"}}
    passes = policy("Allow", "iam:PassRole", "arn:aws:iam::*:role/app", Condition=to_ec2)
    without = iam_of(await make_user(admin, "without", adds))
    assert await code_of(without, "AddRoleToInstanceProfile", **PAIR) == "AccessDenied"
    await iam_of(await make_user(admin, "with", adds, passes)).call(
        "AddRoleToInstanceProfile", **PAIR
    )


async def test_the_first_profile_waits_for_the_upgrade_of_all_nodes(s3, admin, capfd):
    s3.memory.store.features = FixedFeatures(without=[INSTANCE_PROFILES])
    code = await code_of(admin, "CreateInstanceProfile", InstanceProfileName="web")
    assert code == "ServiceUnavailable"
    assert "request failed" not in capfd.readouterr().err


def test_only_a_directory_with_profiles_has_version_4():
    profile = InstanceProfile("w", "AIPA", "/", 1, {}, "r")
    stored = b"ATIAM\x04\x97\x90\x90\x90\x90\x90\x90\x91\x96\xa1w\xa4AIPA\xa1/\x01\x80\xa1r"
    assert encode(Directory(instance_profiles={"w": profile})) == stored
    assert decode(stored).instance_profiles == {"w": profile}
    assert encode(Directory())[5] == 2
