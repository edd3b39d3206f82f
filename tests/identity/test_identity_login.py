"""Logging in: methods, scopes, and what a token is worth after changes."""

import json
from base64 import b32encode
from collections.abc import Callable
from typing import Any

import pytest
import trio

from identity.credentials.totp import _code
from tests.identity.identity_cloud import IdentityCloud, Person

DEFAULT = {"id": "default"}


async def member_of(
    cloud: IdentityCloud, project_id: str, user_id: str, role: str = "member"
) -> str:
    """Give a role in a project; return its id."""
    (found,) = (await cloud.admin.get(f"/v3/roles?name={role}"))["roles"]
    await cloud.admin.do("PUT", f"/v3/projects/{project_id}/users/{user_id}/roles/{found['id']}")
    return str(found["id"])


async def ann_in_work(cloud: IdentityCloud) -> tuple[Any, Any]:
    """Make a user "ann" who is a member of a project "work"."""
    project = await cloud.admin.make("/v3/projects", "project", name="work")
    user = await cloud.admin.make("/v3/users", "user", name="ann", password="first")
    await member_of(cloud, project["id"], user["id"])
    return user, project


async def test_scopes(any_cloud: IdentityCloud) -> None:
    cloud = any_cloud
    user, project = await ann_in_work(cloud)
    login = {"user": {"id": user["id"], "password": "first"}}
    by_name = {"project": {"name": "work", "domain": {"name": "Default"}}}
    scopes = {"project": (by_name, {"project": {"id": project["id"]}}), "none": (None, "unscoped")}
    for scope in scopes["project"]:
        token = (await cloud.log_in(scope, password=login)).json["token"]
        assert token["project"] == {
            "id": project["id"],
            "name": "work",
            "domain": {"id": "default", "name": "Default"},
        }
        assert {role["name"] for role in token["roles"]} == {"member", "reader"}
        store = next(one for one in token["catalog"] if one["type"] == "object-store")
        assert store["endpoints"][0]["url"].endswith(f"/v1/AUTH_{project['id']}")
    for scope in scopes["none"]:
        token = (await cloud.log_in(scope, password=login)).json["token"]
        assert not token.keys() & {"project", "domain", "roles", "catalog"}
    for scope in ({"domain": DEFAULT}, {"system": {"all": True}}, {"project": {"id": "none"}}):
        assert (await cloud.log_in(scope, password=login)).status == 401
    system = await cloud.person("admin", cloud.passwords.admin, {"system": {"all": True}})
    shown = await system.ask("GET", "/v3/auth/tokens", headers={"X-Subject-Token": system.token})
    assert shown.json["token"]["system"] == {"all": True}


async def test_the_usual_project_is_the_scope_while_it_can_be(cloud: IdentityCloud) -> None:
    user, project = await ann_in_work(cloud)
    await cloud.admin.do(
        "PATCH", f"/v3/users/{user['id']}", {"user": {"default_project_id": project["id"]}}, 200
    )
    login = {"user": {"id": user["id"], "password": "first"}}
    assert (await cloud.log_in(password=login)).json["token"]["project"]["name"] == "work"
    off = {"project": {"enabled": False}}
    await cloud.admin.do("PATCH", f"/v3/projects/{project['id']}", off, 200)
    answer = await cloud.log_in(password=login)
    assert (answer.status, "project" in answer.json["token"]) == (201, False)


@pytest.mark.parametrize(
    "user",
    [
        {"name": "ann", "domain": DEFAULT, "password": "wrong"},
        {"name": "bob", "domain": DEFAULT, "password": "first"},
        {"name": "ann", "domain": {"id": "none"}, "password": "first"},
        {"id": "nobody", "password": "first"},
    ],
)
async def test_whatever_is_wrong_the_answer_is_the_same(cloud: IdentityCloud, user: Any) -> None:
    await ann_in_work(cloud)
    answer = await cloud.log_in(password={"user": user})
    assert answer.json == {
        "error": {
            "code": 401,
            "message": "The request you have made requires authentication.",
            "title": "Unauthorized",
        }
    }


async def test_tokens_end_with_what_they_stand_on(cloud: IdentityCloud) -> None:
    user, project = await ann_in_work(cloud)
    scope = {"project": {"id": project["id"]}}
    user_path, project_path = f"/v3/users/{user['id']}", f"/v3/projects/{project['id']}"
    role_id = await member_of(cloud, project["id"], user["id"])
    grant = f"{project_path}/users/{user['id']}/roles/{role_id}"
    off = {"enabled": False}
    for method, path, body, undo in (
        ("PATCH", project_path, {"project": off}, {"project": {"enabled": True}}),
        ("DELETE", grant, None, None),
        ("PATCH", user_path, {"user": off}, {"user": {"enabled": True}}),
        ("PATCH", user_path, {"user": {"password": "first"}}, None),
    ):
        cloud.clock.ahead_s += 2  # tokens know full seconds
        ann = await cloud.person("ann", "first", scope)
        assert await cloud.workers.identify(ann.token) is not None
        await cloud.admin.do(method, path, body, 200 if body else 204)
        assert (await ann.ask("GET", "/v3/auth/projects")).status == 401, path
        assert await cloud.workers.identify(ann.token) is None
        if undo:
            await cloud.admin.do("PATCH", path, undo, 200)
        elif method == "DELETE":
            await cloud.admin.do("PUT", grant)


async def test_a_token_for_a_token(cloud: IdentityCloud) -> None:
    user, project = await ann_in_work(cloud)
    first = await cloud.log_in(password={"user": {"id": user["id"], "password": "first"}})
    cloud.clock.ahead_s = 60
    scope = {"project": {"id": project["id"]}}
    old = {"id": first.headers["x-subject-token"]}
    second = await cloud.log_in(scope, token=old)
    token = second.json["token"]
    assert token["methods"] == ["password", "token"]
    assert token["expires_at"] == first.json["token"]["expires_at"]
    assert token["audit_ids"][1:] == first.json["token"]["audit_ids"]
    headers = {"X-Subject-Token": old["id"]}
    assert (
        await Person(cloud.app, old["id"]).ask("DELETE", "/v3/auth/tokens", headers=headers)
    ).status == 204
    ann = Person(cloud.app, second.headers["x-subject-token"])
    assert (await ann.ask("GET", "/v3/auth/projects")).status == 401, "it went with the first"
    cloud.clock.ahead_s = 0
    assert (await cloud.log_in(scope, token=old)).status == 404


async def test_tokens_expire(cloud: IdentityCloud) -> None:
    seen = {"X-Subject-Token": cloud.admin.token}
    demo = {"project": {"name": "demo", "domain": DEFAULT}}
    cloud.clock.ahead_s = 3601
    assert (await cloud.admin.ask("GET", "/v3/projects")).status == 401
    assert await cloud.workers.identify(cloud.admin.token) is None
    assert (await cloud.person("demo", cloud.passwords.demo, demo)).token
    admin = await cloud.person("admin", cloud.passwords.admin, {"system": {"all": True}})
    assert (await admin.ask("GET", "/v3/auth/tokens", headers=seen)).status == 404
    late = await admin.ask("GET", "/v3/auth/tokens?allow_expired=1", headers=seen)
    assert late.status == 200


async def test_application_credentials(cloud: IdentityCloud) -> None:
    user, project = await ann_in_work(cloud)
    ann = await cloud.person("ann", "first", {"project": {"id": project["id"]}})
    path = f"/v3/users/{user['id']}/application_credentials"
    rules = [{"service": "identity", "method": verb, "path": "/v3/**"} for verb in ("GET", "POST")]
    made = await ann.make(
        path, "application_credential", name="job", roles=[{"name": "reader"}], access_rules=rules
    )
    assert "secret" not in (await ann.get(f"{path}/{made['id']}"))["application_credential"]
    for wanted in (
        {"id": made["id"]},
        {"name": "job", "user": {"name": "ann", "domain": DEFAULT}},
    ):
        answer = await cloud.log_in(application_credential={**wanted, "secret": made["secret"]})
        token = answer.json["token"]
        assert [role["name"] for role in token["roles"]] == ["reader"]
        assert token["application_credential"]["access_rules"][0]["path"] == "/v3/**"
        wrong = await cloud.log_in(application_credential={**wanted, "secret": "x"})
        assert wrong.status == 401
    job = Person(cloud.app, answer.headers["x-subject-token"])
    body = {"application_credential": {"name": "more"}}
    assert (await job.ask("POST", path, body)).status == 403, "what is handed on stays there"
    assert (await cloud.log_in(token={"id": job.token})).status == 403
    too_much = {"application_credential": {"name": "big", "roles": [{"name": "admin"}]}}
    assert (await ann.ask("POST", path, too_much)).status == 400
    await ann.do("DELETE", f"{path}/{made['id']}")
    assert (await job.ask("GET", "/v3/auth/projects")).status == 401


async def test_an_unrestricted_application_credential_looks_after_others(
    cloud: IdentityCloud,
) -> None:
    """It makes them and takes them away again, as `tofu apply` and `tofu destroy` do."""
    user, project = await ann_in_work(cloud)
    ann = await cloud.person("ann", "first", {"project": {"id": project["id"]}})
    of_user = f"/v3/users/{user['id']}"
    path, rules = f"{of_user}/application_credentials", f"{of_user}/access_rules"
    rule = {"service": "identity", "method": "GET", "path": "/v3/**"}
    await ann.make(path, "application_credential", name="other", access_rules=[rule])
    for is_unrestricted, status in ((False, 403), (True, 204)):
        name = f"job {is_unrestricted}"
        made = await ann.make(
            path, "application_credential", name=name, unrestricted=is_unrestricted
        )
        known = {"id": made["id"], "secret": made["secret"]}
        answer = await cloud.log_in(application_credential=known)
        job = Person(cloud.app, answer.headers["x-subject-token"])
        (other,) = (await job.get(f"{path}?name=other"))["application_credentials"]
        (kept,) = (await job.get(rules))["access_rules"]
        assert (await job.ask("DELETE", f"{path}/{other['id']}")).status == status
        assert (await job.ask("DELETE", f"{rules}/{kept['id']}")).status == status
    assert (await ann.get(rules))["access_rules"] == []


async def test_trusts(cloud: IdentityCloud) -> None:
    user, project = await ann_in_work(cloud)
    bob = await cloud.admin.make("/v3/users", "user", name="bob", password="bob")
    ann = await cloud.person("ann", "first", {"project": {"id": project["id"]}})
    path = "/v3/OS-TRUST/trusts"
    wanted = {
        "trustor_user_id": user["id"],
        "trustee_user_id": bob["id"],
        "project_id": project["id"],
        "roles": [{"name": "reader"}],
    }
    for impersonation in (True, False):
        trust = await ann.make(
            path, "trust", impersonation=impersonation, remaining_uses=1, **wanted
        )
        login = {"user": {"id": bob["id"], "password": "bob"}}
        scope = {"OS-TRUST:trust": {"id": trust["id"]}}
        answer = await cloud.log_in(scope, password=login)
        token = answer.json["token"]
        assert token["user"]["name"] == ("ann" if impersonation else "bob")
        assert [role["name"] for role in token["roles"]] == ["reader"]
        assert (await cloud.log_in(scope, password=login)).status == 401, "it is used up"
    wanted["roles"] = [{"name": "admin"}]
    assert (await ann.ask("POST", path, {"trust": {"impersonation": True, **wanted}})).status == 404
    trust = await ann.make(
        path, "trust", impersonation=True, **{**wanted, "roles": [{"name": "reader"}]}
    )
    answer = await cloud.log_in({"OS-TRUST:trust": {"id": trust["id"]}}, password=login)
    as_ann = Person(cloud.app, answer.headers["x-subject-token"])
    more = {"trust": {"impersonation": True, **wanted, "roles": [{"name": "reader"}]}}
    assert (await as_ann.ask("POST", path, more)).status == 403, "it may not be handed on"
    await ann.do("DELETE", f"{path}/{trust['id']}")
    assert (await as_ann.ask("GET", "/v3/auth/projects")).status == 401
    assert (await ann.ask("GET", f"{path}/{trust['id']}")).status == 404


async def test_a_second_factor(cloud: IdentityCloud) -> None:
    user, _ = await ann_in_work(cloud)
    key = b"12345678901234567890"
    blob = b32encode(key).decode()
    await cloud.admin.make(
        "/v3/credentials", "credential", type="totp", user_id=user["id"], blob=blob
    )
    options = {"multi_factor_auth_rules": [["password", "totp"]]}
    await cloud.admin.do("PATCH", f"/v3/users/{user['id']}", {"user": {"options": options}}, 200)
    password = {"user": {"id": user["id"], "password": "first"}}
    half = await cloud.log_in(password=password)
    assert half.status == 401
    assert half.json["receipt"]["methods"] == ["password"]
    assert half.json["required_auth_methods"] == [["password", "totp"]]
    receipt = half.headers["openstack-auth-receipt"]
    assert (await Person(cloud.app, receipt).ask("GET", "/v3/auth/projects")).status == 401
    code = _code(key, int(cloud.identity.now_s()) // 30).decode()
    totp = {"user": {"id": user["id"], "passcode": code}}
    both = await cloud.log_in(password=password, totp=totp)
    assert both.json["token"]["methods"] == ["password", "totp"]
    rest = {"auth": {"identity": {"methods": ["totp"], "totp": totp}}}
    with_receipt = {"openstack-auth-receipt": receipt}
    anybody = Person(cloud.app)
    done = await anybody.ask("POST", "/v3/auth/tokens", rest, with_receipt)
    assert (done.status, done.json["token"]["methods"]) == (201, ["password", "totp"])
    assert (await anybody.ask("POST", "/v3/auth/tokens", rest)).status == 401
    with_token = {"openstack-auth-receipt": done.headers["x-subject-token"]}
    assert (await anybody.ask("POST", "/v3/auth/tokens", rest, with_token)).status == 401
    cloud.clock.ahead_s += cloud.identity.settings.receipt_lifetime_s
    code = _code(key, int(cloud.identity.now_s()) // 30).decode()
    totp["user"]["passcode"] = code
    assert (await anybody.ask("POST", "/v3/auth/tokens", rest, with_receipt)).status == 401


async def test_rules_for_passwords(open_with: Callable[..., Any]) -> None:
    rules = {
        "password_pattern": "^.{4,}$",
        "password_pattern_description": "four letters",
        "password_history": 2,
        "password_expires_days": 10,
        "lockout_failures": 2,
        "lockout_s": 60,
    }
    async with open_with(**rules) as cloud:
        short = await cloud.admin.ask(
            "POST", "/v3/users", {"user": {"name": "ann", "password": "abc"}}
        )
        assert (short.status, "four letters" in short.json["error"]["message"]) == (400, True)
        user = await cloud.admin.make("/v3/users", "user", name="ann", password="first")
        path = f"/v3/users/{user['id']}/password"

        async def change(old: str, new: str) -> int:
            body = {"user": {"original_password": old, "password": new}}
            return int((await Person(cloud.app).ask("POST", path, body)).status)

        assert [await change("first", "second"), await change("second", "first")] == [204, 400]
        assert await change("second", "third") == 204
        login = {"user": {"id": user["id"], "password": "third"}}
        cloud.clock.ahead_s = 11 * 86400
        expired = await cloud.log_in(password=login)
        assert "expired" in expired.json["error"]["message"]
        assert await change("third", "fourth") == 204, "who must change it can"
        login["user"]["password"] = "wrong"
        assert [(await cloud.log_in(password=login)).status for _ in range(2)] == [401, 401]
        login["user"]["password"] = "fourth"
        assert "locked" in (await cloud.log_in(password=login)).json["error"]["message"]
        cloud.clock.ahead_s += 61
        assert (await cloud.log_in(password=login)).status == 201


async def test_guesses_are_limited(open_with: Callable[..., Any]) -> None:
    async with open_with(guesses_per_minute_max=3) as cloud:
        login = {"user": {"name": "admin", "domain": DEFAULT, "password": "guess"}}
        found = [(await cloud.log_in(password=login)).status for _ in range(5)]
        assert found == [401, 401, 401, 429, 429]
        login["user"]["password"] = cloud.passwords.admin
        answer = await cloud.log_in(password=login)
        assert (answer.status, "retry-after" in answer.headers) == (429, True)


async def test_guesses_count_however_a_user_is_named(open_with: Callable[..., Any]) -> None:
    async with open_with(guesses_per_minute_max=1) as cloud:
        (admin,) = (await cloud.admin.get("/v3/users?name=admin"))["users"]
        domains = ({"id": "default", "x": 1}, {"id": "default", "x": 2}, {"name": "Default"})
        names = [{"id": admin["id"]}, *({"name": "admin", "domain": one} for one in domains)]
        logins = [{"user": {**name, "password": "guess"}} for name in names]
        found = [(await cloud.log_in(password=login)).status for login in logins]
        assert found == [401, 429, 429, 429]


async def test_many_guesses_at_once_are_limited_too(open_with: Callable[..., Any]) -> None:
    found = []
    async with open_with(guesses_per_minute_max=1) as cloud:

        async def guess() -> None:
            login = {"user": {"name": "admin", "domain": DEFAULT, "password": "guess"}}
            found.append((await cloud.log_in(password=login)).status)

        async with trio.open_nursery() as nursery:
            for _ in range(9):
                nursery.start_soon(guess)
    assert sorted(found) == [401] + [429] * 8


async def test_access_keys(cloud: IdentityCloud) -> None:
    user, project = await ann_in_work(cloud)
    ann = await cloud.person("ann", "first", {"project": {"id": project["id"]}})
    path = f"/v3/users/{user['id']}/credentials/OS-EC2"
    made = (await ann.do("POST", path, {"tenant_id": project["id"]}, 201)).json["credential"]
    found = await cloud.workers.find(made["access"])
    assert found is not None
    assert found.secret == made["secret"]
    assert found.identity.account == f"AUTH_{project['id']}"
    assert found.identity.account in found.identity.groups
    assert (await ann.get(path))["credentials"][0]["access"] == made["access"]
    kept = (await ann.get("/v3/credentials?type=ec2"))["credentials"]
    assert json.loads(kept[0]["blob"])["secret"] == made["secret"]
    await ann.do("DELETE", f"{path}/{made['access']}")
    assert await cloud.workers.find(made["access"]) is None


async def test_the_audit_knows_who_logged_in(
    cloud: IdentityCloud, capfd: pytest.CaptureFixture[str]
) -> None:
    user = {"name": "admin", "domain": {"id": "default"}, "password": cloud.passwords.admin}
    answer = await cloud.log_in(password={"user": user})
    await cloud.log_in(password={"user": {**user, "password": "wrong"}})
    told = [line for line in capfd.readouterr().err.splitlines() if " audit " in line]
    assert f"user_id={answer.json['token']['user']['id']} " in told[-2]
    assert "status=201" in told[-2]
    assert "status=401" in told[-1]


async def test_a_new_password_is_good_at_once(cloud: IdentityCloud) -> None:
    user = await cloud.admin.make("/v3/users", "user", name="bea", password="first")
    new = {"user": {"password": "second"}}
    await cloud.admin.do("PATCH", f"/v3/users/{user['id']}", new, 200)
    await cloud.person("bea", "second")
