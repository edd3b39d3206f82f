"""What proxies say of a request counts where they are trusted, and nowhere else."""

import pytest
from starlette.requests import Request
from starlette.responses import PlainTextResponse
from starlette.types import Receive, Scope, Send

from atoll.config import Config
from atoll.control.proxies import BehindProxies
from atoll.errors import ConfigError
from atoll.web.call import origin
from tests.atoll.web.asgi_client import ask

PUBLIC = "https://cloud.example.org"


async def tell_origin(scope: Scope, receive: Receive, send: Send) -> None:
    await PlainTextResponse(origin(Request(scope)))(scope, receive, send)


@pytest.mark.parametrize(
    ("headers", "seen"),
    [
        ({}, "http://127.0.0.1:5000"),
        ({"x-forwarded-proto": "https"}, "https://127.0.0.1:5000"),
        (
            {"x-forwarded-proto": "https", "x-forwarded-host": "id.example:8443"},
            "https://id.example:8443",
        ),
        ({"x-forwarded-host": "forged.example, id.example"}, "http://id.example"),
        ({"x-forwarded-host": "[2001:db8::1]:443"}, "http://[2001:db8::1]:443"),
        ({"x-forwarded-proto": "gopher", "x-forwarded-host": "a b"}, "http://127.0.0.1:5000"),
        ({"host": "Cloud.example.org"}, "https://Cloud.example.org"),
        ({"host": "cloud.example.org:81"}, "http://cloud.example.org:81"),
    ],
)
async def test_a_trusted_proxy_is_believed(headers: dict[str, str], seen: str) -> None:
    app = BehindProxies(tell_origin, ("10.0.0.0/8", "127.0.0.1"), PUBLIC)
    assert (await ask(app, "GET", "/", headers=headers)).body.decode() == seen


async def test_nobody_else_is() -> None:
    app = BehindProxies(tell_origin, ("10.0.0.0/8", "::1"), "")
    said = {"x-forwarded-proto": "https", "x-forwarded-host": "forged.example"}
    assert (await ask(app, "GET", "/", headers=said)).body == b"http://127.0.0.1:5000"


@pytest.mark.parametrize(
    "settings",
    [
        {"control.public_url": "cloud.example.org"},
        {"control.public_url": "https://cloud.example.org/identity"},
        {"control.trusted_proxies": ("proxy.example.org",)},
    ],
)
def test_what_makes_no_sense_is_refused(settings: dict[str, object]) -> None:
    with pytest.raises(ConfigError, match="must be"):
        Config().replace("the test", settings)
