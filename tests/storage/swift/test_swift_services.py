"""Accounts that need a user's token and a service's."""

import pytest

from storage.auth.authenticator import Identity
from storage.auth.users_file import User
from storage.swift.access.services import Services
from storage.swift.settings import SwiftSettings
from tests.storage.swift.swift_harness import Client, Swift, swift_api

IMAGES = User("images:agent", "imaging", "AUTH_images", frozenset(), frozenset(["service"]))
SETTINGS = SwiftSettings(service_prefix="SERVICE")


async def ask(swift: Swift, token: str, service: str, method: str = "PUT") -> int:
    client = Client(swift.app, token, "SERVICE_test")
    headers = {"x_service_token": service} if service else {}
    return (await client(method, "c", **headers)).status


async def test_neither_token_gets_in_alone() -> None:
    async with swift_api(SETTINGS, users=(IMAGES,)) as swift:
        user = swift.clients["test:tester"].token
        other = swift.clients["test2:tester2"].token
        service = swift.clients["images:agent"].token
        for tokens in ((user, ""), (service, ""), (service, service), (user, other)):
            assert await ask(swift, *tokens) == 403
        assert await ask(swift, other, service) == 403
        assert await ask(swift, user, service) == 201
        assert await ask(swift, user, service, "GET") == 204
        assert await ask(swift, user, "AUTH_tknonsense") == 403
        assert (await swift.clients["test:tester"]("HEAD", "c")).status == 404


async def test_a_role_makes_a_service_as_a_group_does() -> None:
    user = Identity("p:ann", "AUTH_p", frozenset(("AUTH_p",)), False, False, 0)
    agent = Identity("q:agent", "AUTH_q", frozenset(), False, False, 0)

    class Tokens:
        async def identify(self, token: str) -> Identity | None:
            return agent._replace(own_groups=frozenset((token,)))

    services = Services(Tokens(), SETTINGS)
    assert "SERVICE_p" in (await services.join(user, b"service")).groups
    assert "SERVICE_p" not in (await services.join(user, b"member")).groups


@pytest.mark.parametrize("service", ["", "x"])
async def test_without_the_setting_there_are_no_such_accounts(swift: Swift, service: str) -> None:
    assert await ask(swift, swift.clients["test:tester"].token, service) == 403
