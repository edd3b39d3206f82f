"""Access rules of application credentials: patterns as keystonemiddleware reads them."""

import pytest

from identity.rbac.access_rules import permits
from storage.auth.authenticator import Use
from tests.identity.identity_cloud import IdentityCloud, Person

SCOPE = {"project": {"id": "demo"}}


@pytest.mark.parametrize(
    ("pattern", "path", "fits"),
    [
        ("/v1/a", "/v1/a", True),
        ("/v1/a", "/v1/a/b", False),
        ("/v1/*", "/v1/a", True),
        ("/v1/*", "/v1/a/b", False),
        ("/v1/{account}/c", "/v1/a/c", True),
        ("/v1/**", "/v1/a/b", True),
        ("/v1/**/c", "/v1/a/b/c", True),
        ("/v1/a.c", "/v1/abc", False),
    ],
)
def test_patterns(pattern: str, path: str, fits: bool) -> None:
    rules = [("id", "compute", "GET", pattern)]
    assert permits(rules, "compute", "GET", path) == fits
    assert not permits(rules, "compute", "POST", path)
    assert not permits(rules, "volume", "GET", path)


async def test_a_token_is_good_for_what_its_rules_say(cloud: IdentityCloud) -> None:
    demo = await cloud.person("demo", cloud.passwords.demo, SCOPE)
    (one,) = (await cloud.admin.get("/v3/users?name=demo"))["users"]
    rules = [
        {"service": "object-store", "method": "GET", "path": "/v1/AUTH_demo/**"},
        {"service": "identity", "method": "GET", "path": "/v3/auth/projects"},
    ]
    path = f"/v3/users/{one['id']}/application_credentials"
    made = await demo.make(path, "application_credential", name="job", access_rules=rules)
    known = {"id": made["id"], "secret": made["secret"]}
    answer = await cloud.log_in(application_credential=known)
    job = Person(cloud.app, answer.headers["x-subject-token"])
    assert (await job.ask("GET", "/v3/auth/projects")).status == 200
    assert (await job.ask("GET", "/v3/projects/demo")).status == 401
    for use, is_good in (
        (Use("GET", "/v1/AUTH_demo/c/o"), True),
        (Use("PUT", "/v1/AUTH_demo/c/o"), False),
        (Use("GET", "/v1/AUTH_other/c"), False),
        (Use(), False),
    ):
        assert (await cloud.workers.identify(job.token, use) is not None) == is_good, use
    subject = {"X-Subject-Token": job.token}
    assert (await cloud.admin.ask("GET", "/v3/auth/tokens", headers=subject)).status == 404
    subject["OpenStack-Identity-Access-Rules"] = "1.0"
    assert (await cloud.admin.ask("GET", "/v3/auth/tokens", headers=subject)).status == 200
