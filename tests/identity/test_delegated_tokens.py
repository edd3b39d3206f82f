"""A delegated token cannot obtain more rights than its trust or application credential gives."""

import json
from unittest.mock import patch

import pytest

from identity.protocol import Delegation
from identity.service.access_keys import credential_id
from tests.identity.identity_cloud import Person
from tests.identity.test_identity_login import ann_in_work, member_of

TRUSTS = "/v3/OS-TRUST/trusts"


@pytest.fixture
async def ann(cloud):
    """A member of the projects `work` and `other`, with a token for `work`."""
    user, work = await ann_in_work(cloud)
    other = await cloud.admin.make("/v3/projects", "project", name="other")
    await member_of(cloud, other["id"], user["id"])
    person = await cloud.person("ann", "first", {"project": {"id": work["id"]}})
    return person, user["id"], work["id"], other["id"]


def trust_fields(user_id, project_id):
    return {
        "trustor_user_id": user_id,
        "trustee_user_id": user_id,
        "project_id": project_id,
        "impersonation": True,
        "allow_redelegation": True,
        "roles": [{"name": "member"}],
    }


async def delegate(cloud, ann, kind):
    """Return a client with some of Ann's rights in `work`."""
    person, user_id, work, _ = ann
    if kind == "trust":
        trust = await person.make(TRUSTS, "trust", **trust_fields(user_id, work))
        scope = {"OS-TRUST:trust": {"id": trust["id"]}}
        answer = await cloud.log_in(scope, token={"id": person.token})
        return Person(cloud.app, answer.headers["x-subject-token"])
    path = f"/v3/users/{user_id}/application_credentials"
    created = await person.make(path, "application_credential", name="robot")
    if kind == "stack":
        delegation = Delegation(user_id, work, application_credential_id=created["id"])
        return Person(cloud.app, cloud.identity.issue_token(delegation))
    login = {"id": created["id"], "secret": created["secret"]}
    answer = await cloud.log_in(application_credential=login)
    return Person(cloud.app, answer.headers["x-subject-token"])


@pytest.mark.parametrize("kind", ["application credential", "trust", "stack"])
async def test_a_delegated_token_reaches_only_its_own_keys(cloud, ann, kind):
    person, user_id, work, other = ann
    path = f"/v3/users/{user_id}/credentials/OS-EC2"

    async def create_key(client, project_id):
        return (await client.do("POST", path, {"tenant_id": project_id}, 201)).json["credential"]

    foreign = [await create_key(person, project_id) for project_id in (work, other)]
    totp = await person.make(
        "/v3/credentials", "credential", type="totp", user_id=user_id, blob="A"
    )
    robot = await delegate(cloud, ann, kind)
    own = await create_key(robot, work)

    assert (await robot.get(path))["credentials"] == [own]
    await robot.do("GET", "/v3/credentials", status=403)
    await robot.do("GET", f"/v3/credentials/{totp['id']}", status=403)
    for key in foreign:
        await robot.do("GET", f"/v3/credentials/{credential_id(key['access'])}", status=403)
        await robot.do("GET", f"{path}/{key['access']}", status=403)
        await robot.do("DELETE", f"{path}/{key['access']}", status=403)
    rescoped = await cloud.log_in({"project": {"id": other}}, token={"id": robot.token})
    assert rescoped.status == 403

    assert len((await person.get(path))["credentials"]) == 3
    assert (await robot.get(f"{path}/{own['access']}"))["credential"] == own
    await robot.do("DELETE", f"{path}/{own['access']}")


async def test_a_trust_is_redelegated_only_within_its_project(cloud, ann):
    _, user_id, work, other = ann
    robot = await delegate(cloud, ann, "trust")
    await robot.do("POST", TRUSTS, {"trust": trust_fields(user_id, other)}, 403)
    await robot.do("POST", TRUSTS, {"trust": trust_fields(user_id, work)}, 201)


async def test_a_key_that_an_older_release_accepted_stays_usable(cloud, ann):
    person, user_id, work, _ = ann
    blob = json.dumps({"access": "A" * 20, "secret": "s", "note": float("nan")})
    body = {"credential": {"type": "ec2", "user_id": user_id, "project_id": work, "blob": blob}}
    await person.do("POST", "/v3/credentials", body, 400)
    with patch("identity.service.access_keys.parse_json", lambda text, _: json.loads(text)):
        await person.do("POST", "/v3/credentials", body, 201)
    assert len((await person.get(f"/v3/users/{user_id}/credentials/OS-EC2"))["credentials"]) == 1
    await cloud.admin.do("DELETE", f"/v3/users/{user_id}")
