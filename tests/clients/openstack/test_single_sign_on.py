"""A real cloud and a real OpenID provider, with `openstack`, boto3 and Chromium as clients."""

import json
import os
import socket
import subprocess
from contextlib import ExitStack, contextmanager
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import urljoin

import boto3
import lxml.html
import pytest
import requests
import trustme
from botocore.exceptions import ClientError

from tests.clients.clients import ROOT
from tests.cloud.running_cloud import wait_for
from tests.dashboard.walking import chromium, real_store

pytestmark = [pytest.mark.long, pytest.mark.server]

INSTALLED = ROOT / "build" / "oidc"
OPENSTACK = ROOT / ".venv-clients" / "openstack" / "bin" / "openstack"
CONFIG = """
[oidc.providers.corp]
issuer = "{issuer}"
ca_file = "{folder}/ca.pem"
client_id = "atoll"
client_secret_file = "{folder}/secret"
audiences = ["cli"]
title = "Example Corp"
rules = [
  {{ claims = {{ groups = "dev" }}, project = "demo", roles = ["member"] }},
  {{ claims = {{ groups = "ops" }}, project = "admin", roles = ["reader"] }},
]
"""


@contextmanager
def run_provider(*arguments):
    script = Path(__file__).with_name("provider.mjs").read_text()
    command = ["node", "--input-type=module", "--eval", script, "provider", *map(str, arguments)]
    with subprocess.Popen(command, cwd=INSTALLED, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert "ready\n" in process.stdout
            yield
        finally:
            process.kill()


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    if not (INSTALLED / "node_modules").is_dir():
        pytest.skip("oidc-provider is not installed; run tools/long/oidc.sh")
    folder, authority = tmp_path_factory.mktemp("sso"), trustme.CA()
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    issuer, pem = f"https://localhost:{port}", folder / "server.pem"
    authority.cert_pem.write_to_path(folder / "ca.pem")
    authority.issue_cert("localhost").private_key_and_cert_chain_pem.write_to_path(pem)
    (folder / "secret").write_text("s3cret +/%\n")
    (folder / "atoll.toml").write_text(CONFIG.format(issuer=issuer, folder=folder))
    flags = ("--config", str(folder / "atoll.toml"))
    with real_store(folder / "data", *flags) as (cloud, url, _), ExitStack() as provider:

        def restart_provider(*groups):
            provider.close()
            provider.enter_context(run_provider(port, pem, f"{url}sso-callback", *groups))

        restart_provider("dev", "ops")
        ca = str(folder / "ca.pem")
        yield SimpleNamespace(cloud=cloud, url=url, issuer=issuer, ca=ca, restart=restart_provider)


def openstack(site, plugin, *arguments):
    environment = {
        "OS_AUTH_URL": site.cloud.credentials()["OS_AUTH_URL"],
        "OS_AUTH_TYPE": plugin,
        "OS_IDENTITY_PROVIDER": "corp",
        "OS_PROTOCOL": "openid",
        "OS_DISCOVERY_ENDPOINT": f"{site.issuer}/.well-known/openid-configuration",
        "OS_PROJECT_NAME": "demo",
        "OS_PROJECT_DOMAIN_NAME": "Default",
        "OS_CACERT": site.ca,
    }
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    return subprocess.Popen([OPENSTACK, *arguments], env=environment, text=True, **pipes)


def output_of(process):
    output, errors = process.communicate(timeout=60)
    assert process.returncode == 0, errors
    return output


def robot_token(site):
    form = {"grant_type": "client_credentials"}
    response = requests.post(
        f"{site.issuer}/token", form, auth=("robot", "robot"), verify=site.ca, timeout=30
    )
    return response.json()["access_token"]


def confirm_device(site, url):
    """Submit the provider's forms, as the user would."""
    with requests.Session() as browser:
        page = browser.get(url, verify=site.ca)
        for _ in range(3):
            (form,) = lxml.html.fromstring(page.text).forms
            target = urljoin(page.url, form.action)
            page = browser.post(target, dict(form.form_values()), verify=site.ca)
    assert "Confirmed" in page.text


def test_a_program_signs_in_with_client_credentials(site):
    client = ("--os-client-id", "robot", "--os-client-secret", "robot")
    create = openstack(site, "v3oidcclientcredentials", *client, "container", "create", "builds")
    output_of(create)
    token = ("--os-access-token", robot_token(site))
    assert "builds" in output_of(openstack(site, "v3oidcaccesstoken", *token, "container", "list"))


def test_a_person_signs_in_with_the_device_flow(site):
    options = ("--os-client-id", "cli", "--os-access-token-type", "id_token")
    with openstack(site, "v3oidcdeviceauthz", *options, "token", "issue", "-fjson") as process:
        try:
            prompt = next(line for line in process.stderr if "please go to" in line)
            confirm_device(site, prompt.split()[-1])
            assert json.loads(output_of(process))["project_id"] == "demo"
        finally:
            process.kill()


def test_boto3_assumes_a_role_with_a_token_file(site, tmp_path, monkeypatch):
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("AWS_ENDPOINT_URL", f"http://127.0.0.1:{site.cloud.port}")
    keys = site.cloud.credentials()
    owner = boto3.Session(
        keys["AWS_ACCESS_KEY_ID"], keys["AWS_SECRET_ACCESS_KEY"], None, "us-east-1"
    )
    iam = owner.client("iam")
    provider = iam.create_open_id_connect_provider(Url=site.issuer, ClientIDList=["cli"])
    statement = {
        "Effect": "Allow",
        "Action": "sts:AssumeRoleWithWebIdentity",
        "Principal": {"Federated": provider["OpenIDConnectProviderArn"]},
        "Condition": {"StringEquals": {f"{site.issuer.removeprefix('https://')}:sub": "robot"}},
    }
    trust = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    role = iam.create_role(RoleName="ci", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    iam.attach_role_policy(RoleName="ci", PolicyArn="arn:aws:iam::aws:policy/AmazonS3FullAccess")
    (tmp_path / "token").write_text(robot_token(site))
    monkeypatch.setenv("AWS_ROLE_ARN", role)
    monkeypatch.setenv("AWS_WEB_IDENTITY_TOKEN_FILE", str(tmp_path / "token"))

    job = boto3.Session(region_name="us-east-1")
    job.client("s3").create_bucket(Bucket="artifacts")
    job.client("s3").put_object(Bucket="artifacts", Key="log", Body=b"built")
    assert job.get_credentials().method == "assume-role-with-web-identity"
    assert owner.client("s3").get_object(Bucket="artifacts", Key="log")["Body"].read() == b"built"
    forged = robot_token(site)[:-8] + "A" * 8
    with pytest.raises(ClientError, match="InvalidIdentityToken"):
        owner.client("sts").assume_role_with_web_identity(
            RoleArn=role, RoleSessionName="job", WebIdentityToken=forged
        )


def projects_in_dashboard(site, browser):
    """Sign in with a new browser profile; return the page of projects, or None if that fails."""
    with browser.new_context(ignore_https_errors=True) as context:
        page = context.new_page()
        page.goto(f"{site.url}projects")
        page.get_by_role("link", name="Sign in with Example Corp").click()
        page.get_by_role("button", name="Continue as alice").click()
        page.wait_for_url(f"{site.url}**")
        return page.inner_text("main") if page.url == f"{site.url}projects" else None


@pytest.mark.browser
def test_the_dashboard_follows_new_keys_and_groups(site):
    with chromium() as browser:
        assert {"admin", "demo"} <= set(projects_in_dashboard(site, browser).split())
        site.restart("dev")
        # A new key is refused until the cloud may fetch keys again.
        words = wait_for(lambda: projects_in_dashboard(site, browser)).split()
        assert "demo" in words
        assert "admin" not in words
