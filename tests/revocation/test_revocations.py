"""Each revocation stops the credentials that depend on it, in every API and on every node.

All other credentials must go on working. docs/design/security-model.md has the same table.
"""

import time

import pytest
import trio

from atoll.cluster import secret_of
from atoll.times import format_time
from atoll.world import real_world
from identity.bootstrap import first_passwords
from tests.cloud.running_cloud import wait_for
from tests.cloud.test_cloud_audit import check_listing
from tests.cluster.test_cluster_joining import FLAGS, PATIENCE_S, free_address, nodes
from tests.compute.aws_iam import deny, document
from tests.revocation.site import (
    FORM,
    REALMS,
    Node,
    Site,
    new_provider,
    query,
    request,
    site_in_process,
)
from tests.revocation.tenant import DELEGATION_S, Tenant

__all__ = ["nodes"]

DELAY_S = 2
"""The documented time after which a revocation applies on every node."""
OFF = {"enabled": False}


def delete_domain(t):
    t.keystone("PATCH", f"/domains/{t.domain}", domain=OFF)
    t.keystone("DELETE", f"/domains/{t.domain}")


def enable_again(t):
    t.keystone("PATCH", f"/projects/{t.project}", project=OFF)
    outcomes(t)
    t.keystone("PATCH", f"/projects/{t.project}", project={"enabled": True})


def sign_out(t):
    headers = {**FORM, "cookie": t.cookie, "sec-fetch-site": "same-origin"}
    request(t.node.control, "POST", "/dashboard/sign-out", headers)


def change_iam_key(action, **more):
    return lambda t: t.iam(action, UserName="bob", AccessKeyId=t.iam_key[0], **more)


def replace_iam_user(t):
    change_iam_key("DeleteAccessKey")(t)
    t.iam("DeleteUserPolicy", UserName="bob", PolicyName="p")
    t.iam("DeleteUser", UserName="bob")
    t.iam("CreateUser", UserName="bob")


def delete_role(t):
    t.iam("DeleteRolePolicy", RoleName="job", PolicyName="p")
    t.iam("DeleteRole", RoleName="job")


def revoke_sessions(t):
    older = deny("*", DateLessThan={"aws:TokenIssueTime": format_time(time.time() + 2)})
    t.iam("PutRolePolicy", RoleName="job", PolicyName="revoke", PolicyDocument=document(older))
    for credential in t.credentials.values():  # as at AWS, no policy denies GetCallerIdentity
        credential.probes.pop("storage STS", None)


def keystone(method, path, **body):
    return lambda t: t.keystone(method, path.format(t=t), **body)


# Name → the revocation, and what it takes away.
REVOCATIONS = {
    "project disabled": (keystone("PATCH", "/projects/{t.project}", project=OFF), "project"),
    "project enabled again": (enable_again,),
    "project deleted": (keystone("DELETE", "/projects/{t.project}"), "project"),
    "domain disabled": (keystone("PATCH", "/domains/{t.domain}", domain=OFF), "project"),
    "domain deleted": (delete_domain, "project"),
    "user disabled": (keystone("PATCH", "/users/{t.user}", user=OFF), "user"),
    "user deleted": (keystone("DELETE", "/users/{t.user}"), "user"),
    "role unassigned": (keystone("DELETE", "{t.grant}"), "user"),
    "password changed": (
        keystone("PATCH", "/users/{t.user}", user={"password": "another password"}),
        "password",
    ),
    "token revoked": (
        lambda t: t.keystone("DELETE", "/auth/tokens", headers={"x-subject-token": t.token}),
        "token of password",
    ),
    "signed out": (sign_out, "dashboard session"),
    "EC2 credential deleted": (
        keystone("DELETE", "/users/{t.user}/credentials/OS-EC2/{t.key[0]}"),
        "key of password",
    ),
    "application credential deleted": (keystone("DELETE", "{t.application}"), "application"),
    "trust deleted": (keystone("DELETE", "/OS-TRUST/trusts/{t.trust}"), "trust"),
    "trustee disabled": (keystone("PATCH", "/users/{t.trustee}", user=OFF), "trust"),
    "delegations expired": (lambda t: t.site.skip_time(DELEGATION_S + 1), "application", "trust"),
    "IAM key inactive": (change_iam_key("UpdateAccessKey", Status="Inactive"), "IAM key"),
    "IAM key deleted": (change_iam_key("DeleteAccessKey"), "IAM key"),
    "IAM user replaced": (replace_iam_user, "IAM user"),
    "role deleted": (delete_role, "role"),
    "role's sessions revoked": (revoke_sessions, "role's sessions"),
    "provider deleted": (
        lambda t: t.iam("DeleteOpenIDConnectProvider", OpenIDConnectProviderArn=t.provider),
        "web identity",
    ),
    "temporary URL key changed": (
        lambda t: t.configure_bucket("x-container-meta-temp-url-key", "new"),
        "temporary URL key",
    ),
    "sync key changed": (lambda t: t.configure_bucket("x-container-sync-key", "new"), "sync key"),
    "file user removed": (lambda t: t.site.set_users(""), "file user"),
    "file secrets changed": (
        lambda t: t.site.set_users(t.file_entry.replace("enough", "new")),
        "file secrets",
    ),
}


def outcome(response):
    if response.status < 300:
        return "works"
    is_refused = response.status in (401, 403) or b"InvalidToken" in response.body
    is_refused |= b"InvalidIdentityToken" in response.body or b"AccessDenied" in response.body
    is_refused |= "sign-in" in response.headers.get("location", "")
    return "refused" if is_refused else f"{response.status} {response.body[:200]}"


def outcomes(tenant, names=None):
    return {
        (name, api, number): outcome(probe(node))
        for name in (tenant.credentials if names is None else names)
        for api, probe in tenant.credentials[name].probes.items()
        for number, node in enumerate(tenant.site.nodes)
    }


def check(site, revocation):
    revoke, *taken = REVOCATIONS[revocation]
    tenant = Tenant(site)
    if revocation not in ("project deleted", "domain deleted"):  # the file would keep the account
        tenant.add_file_user()
    stopped = [name for name, one in tenant.credentials.items() if one.needs & set(taken)]

    def expect(expected, names, when):
        cells = outcomes(tenant, names).items()
        wrong = [f"{cell}: {result}" for cell, result in cells if result != expected]
        assert not wrong, "\n".join([f"{when} {revocation}:", *wrong])

    time.sleep(site.delay_s)
    expect("works", stopped, "before")  # this also fills the caches
    revoke(tenant)
    time.sleep(site.delay_s)
    expect("refused", stopped, "after")
    expect("works", tenant.credentials.keys() - stopped, "after")


@pytest.mark.slow
async def test_a_disabled_project_loses_the_store(tmp_path):
    async with site_in_process(tmp_path, ("identity", "admin", "dashboard")) as site:
        await trio.to_thread.run_sync(check, site, "project disabled")


@pytest.mark.long
@pytest.mark.parametrize("revocation", REVOCATIONS)
async def test_a_revocation_applies_to_the_next_request(tmp_path, revocation):
    async with site_in_process(tmp_path) as site:
        await trio.to_thread.run_sync(check, site, revocation)


@pytest.mark.long
async def test_iam_goes_with_its_project_although_the_file_keeps_the_account(tmp_path):
    def delete(site):
        tenant = Tenant(site)
        tenant.add_file_user()
        tenant.keystone("DELETE", f"/projects/{tenant.project}")
        assert set(outcomes(tenant, ["IAM key", "role session"]).values()) == {"refused"}
        assert set(outcomes(tenant, ["file password"]).values()) == {"works"}

    async with site_in_process(tmp_path, ("identity", "admin", "dashboard")) as site:
        await trio.to_thread.run_sync(delete, site)


@pytest.mark.slow
async def test_a_member_gets_no_key_of_a_user_with_rights_in_all_accounts(tmp_path):
    def create_keys(site):
        tenant, roles = Tenant(site), ("admin", "reseller_admin", "reseller_reader")
        site.set_users(
            "".join(
                f'[[user]]\nname = "{tenant.project}:{role}"\nkey = "long-secret"\n'
                f'roles = ["admin", "{role}"]\naccess_key = "{role}"\nsecret_key = "{"s" * 40}"\n'
                for role in roles
            )
        )
        for key, statuses in (
            (tenant.key, [200, 403, 403]),
            (("reseller_admin", "s" * 40), [200, 200, 200]),
        ):
            assert statuses == [
                query(key, "iam", "CreateAccessKey", tenant.node, UserName=role.upper()).status
                for role in roles
            ]

    async with site_in_process(tmp_path, ("identity", "admin", "dashboard")) as site:
        await trio.to_thread.run_sync(create_keys, site)


def start_cluster(first, second, provider, realms):
    services = ("identity", "image", "admin", "dashboard")
    flags = (*FLAGS[:2], "--services", ",".join(services), "--set", "identity.password_cost_log2=4")
    flags += ("--set", f"swift.sync_realms_file={realms}")

    def start(node):
        with node.folder.config_file.open("a") as file:
            file.write(f'\n[oidc.providers.corp]\nissuer = "{provider.issuer}"\n')
        control = free_address()
        node.start(*flags, "--set", f"control.listen={control}")
        return Node(f"{node.host}:{node.port}", control)

    created = first.atoll("cluster", "init", "--address", free_address(), "--name", "first")
    addresses = [start(first)]
    own = ("--address", free_address(), "--name", "second", "--devices", "0", "--no-compute")
    joined = second.atoll("node", "join", created.stdout.split()[-1], *own, patience_s=PATIENCE_S)
    assert joined.returncode == 0, joined.stderr
    addresses.append(start(second))
    wait_for(lambda: second.role("follower")["status"].get("revision", 0) > 0, PATIENCE_S)
    secret = secret_of(first.folder.root, real_world())
    return Site(
        addresses,
        frozenset(services),
        first_passwords(secret).admin,
        secret,
        provider,
        [first.storage.users, second.storage.users],
        lambda: [node.atoll("reload").check_returncode() for node in (first, second)],
        DELAY_S,
    )


@pytest.mark.long
async def test_a_revocation_reaches_every_node_in_time(nodes, tmp_path, nursery):
    provider, realms = new_provider(), tmp_path / "realms.conf"
    realms.write_text(REALMS)
    await nursery.start(provider.serve)
    site = await trio.to_thread.run_sync(start_cluster, *nodes[:2], provider, realms)
    await trio.to_thread.run_sync(check_listing, site)
    for revocation in REVOCATIONS:
        if revocation != "delegations expired":  # real clocks do not jump
            await trio.to_thread.run_sync(check, site, revocation)
    assert nodes[0].surprises() + nodes[1].surprises() == []
