"""A rotation of the cluster's keys ends the dashboard's sessions."""

from starlette.requests import Request
from starlette.responses import Response

from dashboard.session import Session, Sessions
from tests.rotation import RETIRED, SWITCHED, WORLD, KeyFolder


def request(cookie=""):
    headers = [(b"host", b"cloud"), (b"cookie", cookie.encode())]
    return Request({"type": "http", "scheme": "http", "path": "/dashboard/a", "headers": headers})


def test_a_cookie_ends_with_its_secret(tmp_path):
    folder, response = KeyFolder(tmp_path), Response()
    names = dict.fromkeys(("token", "user_id", "user", "project_id", "project"), "x")
    session = Session(expires_s=2**33, roles=[], regions={}, **names)
    sessions = Sessions(folder.secret, WORLD)
    sessions.write(request(), response, session)
    signed_in = request(response.headers["set-cookie"].partition(";")[0])
    folder.enter(SWITCHED)
    assert sessions.read(signed_in) == session
    folder.enter(RETIRED)
    assert sessions.read(signed_in) is None
