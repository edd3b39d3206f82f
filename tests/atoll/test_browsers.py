"""`/` leads a browser to the dashboard, on both ports, and nobody else."""

import pytest
from starlette.responses import PlainTextResponse

from atoll.control.gateway import Gateway
from storage.processes.front import Front
from tests.atoll.web.asgi_client import ask

API = PlainTextResponse("api")
HTML = {"accept": "text/html,application/xhtml+xml,*/*;q=0.8"}


def store(dashboard_url="http://cloud:5000/dashboard/", bucket=""):
    return Front(API, API, lambda _: bucket, bytes, dashboard_url=dashboard_url)


def services(*names):
    class AnyPort(dict):
        def get(self, *_):
            return "identity"

    return Gateway(dict.fromkeys(("identity", *names), API), AnyPort())


@pytest.mark.parametrize("app", [store(), services("dashboard")])
async def test_only_a_browser_is_redirected(app):
    answer = await ask(app, "GET", "/", headers=HTML)
    assert answer.status == 302
    assert answer.headers["location"].endswith("dashboard/")
    for method, path, headers in (
        ("GET", "/", {"accept": "*/*"}),
        ("GET", "/", {**HTML, "authorization": "AWS4-HMAC-SHA256 x"}),
        ("GET", "/", {**HTML, "x-auth-token": "x"}),
        ("GET", "/", {**HTML, "user-agent": "Java/17"}),
        ("GET", "/?X-Amz-Signature=x", HTML),
        ("GET", "/photos", HTML),
        ("POST", "/", HTML),
    ):
        assert (await ask(app, method, path, headers=headers)).status == 200


@pytest.mark.parametrize("app", [store(""), store(bucket="photos"), services()])
async def test_not_without_a_dashboard_nor_at_a_bucket(app):
    assert (await ask(app, "GET", "/", headers={**HTML, "host": "photos.s3"})).status == 200
