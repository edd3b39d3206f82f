"""The session of commands: credentials, the service catalog, token renewal and errors."""

import json

import pytest

from atoll.client.session import CloudError, Session
from atoll.errors import OperatorError
from atoll.http.client import HttpAnswer, HttpClient
from atoll.world import real_world

URL = "http://127.0.0.1:1"
PASSWORD = {
    "OS_AUTH_URL": f"{URL}/v3/",
    "OS_USERNAME": "ann",
    "OS_PASSWORD": "secret",
    "OS_PROJECT_NAME": "shop",
}
ENDPOINTS = [
    {"interface": interface, "region": region, "url": f"{URL}/{region}/{interface}/"}
    for region in ("east", "west")
    for interface in ("internal", "public")
]
TOKEN = {"project": {"id": "p1"}, "catalog": [{"type": "image", "endpoints": ENDPOINTS}]}


class Cloud:
    """Issues tokens, and accepts only the newest."""

    def __init__(self):
        self.logins, self.token, self.response = [], "", (200, b'{"images": []}')

    async def request(self, _method, target, headers, body, _size_bytes):
        if target == "/v3/auth/tokens":
            self.logins.append(json.loads(b"".join([chunk async for chunk in body]))["auth"])
            self.token = f"t{len(self.logins)}"
            document = json.dumps({"token": TOKEN}).encode()
            return HttpAnswer(201, {"x-subject-token": self.token}, document)
        status, document = self.response
        return HttpAnswer(
            status if dict(headers)["X-Auth-Token"] == self.token else 401, {}, document
        )


@pytest.fixture
def cloud(monkeypatch):
    cloud = Cloud()
    monkeypatch.setattr(HttpClient, "request", cloud.request)
    return cloud


async def logged_in(**variables):
    session = Session(real_world(), PASSWORD | variables)
    await session.log_in()
    return session


async def test_a_password_names_user_and_project_in_their_domains(cloud):
    await logged_in(OS_USER_DOMAIN_NAME="staff", OS_PROJECT_ID="")
    user = {"name": "ann", "domain": {"name": "staff"}, "password": "secret"}
    assert cloud.logins[0]["identity"]["password"] == {"user": user}
    assert cloud.logins[0]["scope"] == {"project": {"name": "shop", "domain": {"id": "default"}}}


async def test_an_application_credential_needs_no_scope(cloud):
    await logged_in(OS_APPLICATION_CREDENTIAL_ID="c1", OS_APPLICATION_CREDENTIAL_SECRET="s")
    method = "application_credential"
    assert cloud.logins == [
        {"identity": {"methods": [method], method: {"id": "c1", "secret": "s"}}}
    ]


@pytest.mark.parametrize("name", PASSWORD)
def test_a_missing_variable_is_named(name):
    with pytest.raises(OperatorError, match=f"{name} is not set"):
        Session(real_world(), PASSWORD | {name: ""})


@pytest.mark.usefixtures("cloud")
async def test_region_and_interface_select_the_endpoint():
    assert (await logged_in()).endpoint("image") == f"{URL}/east/public"
    session = await logged_in(OS_REGION_NAME="west", OS_INTERFACE="internal")
    assert session.endpoint("image") == f"{URL}/west/internal"
    with pytest.raises(OperatorError, match="has no compute service"):
        session.endpoint("compute")


async def test_an_expired_token_is_renewed(cloud):
    session, cloud.token = await logged_in(), "another"
    assert await session.request("GET", f"{URL}/v2/images") == {"images": []}
    assert len(cloud.logins) == 2


@pytest.mark.parametrize(
    ("status", "body", "message"),
    [
        (404, b'{"itemNotFound": {"message": "No such server."}}', "^No such server.$"),
        (401, b'{"error": {"message": "Still refused."}}', "^Still refused.$"),
        (502, b"Bad\r\ngateway\r\n", "^Bad gateway$"),
        (500, b"", "status 500"),
        (200, b"<html>", "is not JSON"),
    ],
)
async def test_a_failure_is_one_line_with_its_status(cloud, status, body, message):
    session, cloud.response = await logged_in(), (status, body)
    with pytest.raises(CloudError, match=message) as caught:
        await session.request("GET", f"{URL}/v2/images")
    assert caught.value.status == status
