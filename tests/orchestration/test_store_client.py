"""A stack's requests to the store outlast new token keys, and accept no stale answers."""

from types import SimpleNamespace

from atoll.config import Config
from atoll.http.client import HttpClient
from atoll.http.majority import MAJORITY
from atoll.world import real_world
from orchestration.engine.client import ServiceClient
from orchestration.engine.store import StoreClient


async def test_swift_is_retried_with_a_new_token(monkeypatch):
    async def send(_method, _target, headers):
        status = 201 if headers["x-auth-token"] == "new" else 401
        return SimpleNamespace(status=status, headers={}, body=b"")

    identity, rights = SimpleNamespace(now_s=lambda: 1), SimpleNamespace(project_id="p")
    client = ServiceClient(identity, None, rights, "retired")
    store = StoreClient(real_world(), Config({}), "http://127.0.0.1:1", "r", client)
    monkeypatch.setattr("orchestration.engine.client.token_of", lambda *_: "new")
    monkeypatch.setattr(store, "_send", send)
    assert (await store.swift("PUT", "container")).status == 201


async def test_reads_ask_for_a_majority(monkeypatch):
    strict = {}

    async def request(_client, method, _target, headers, _body):
        strict[method] = MAJORITY in dict(headers)
        return SimpleNamespace(status=204, headers={}, body=b"")

    identity, rights = SimpleNamespace(now_s=lambda: 1), SimpleNamespace(project_id="p")
    client = ServiceClient(identity, None, rights, "token")
    store = StoreClient(real_world(), Config({}), "http://127.0.0.1:1", "r", client)
    monkeypatch.setattr(HttpClient, "request", request)
    for method in ("GET", "HEAD", "PUT"):
        await store.swift(method, "container")
    assert strict == {"GET": True, "HEAD": True, "PUT": False}
