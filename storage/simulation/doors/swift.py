"""A simulated client of the Swift front door: turns calls for an engine into requests."""

from __future__ import annotations

import json
from collections.abc import Mapping
from urllib.parse import quote, urlencode

from atoll.http import App
from storage.auth.static_users import StaticUsers
from storage.model.listing import Query
from storage.node.node import Node
from storage.proxy.engine import Body
from storage.simulation.doors.exchange import (
    ACCOUNT,
    HOST,
    Answer,
    Door,
    Hash,
    Listed,
    exchange,
)
from storage.simulation.doors.users import USERS, user_of
from storage.swift.metadata import OBJECT_PREFIX


class SwiftDoor(Door):
    """The Swift front door of a process.

    Args:
        app: the application that the process serves.
        node: its node, whose secret signs the tokens.
    """

    metadata_prefix = OBJECT_PREFIX

    def __init__(self, app: App, node: Node) -> None:
        self._app = app
        self._users = StaticUsers(USERS, node.secret, node.store.world.clock)

    async def container(self, account: str, name: str) -> str:
        """Return the path of a container, whether it exists or not."""
        return f"/v1/{account}/{quote(name)}"

    async def list_objects(self, container: str, query: Query) -> list[Listed]:
        """List a container."""
        asked = urlencode({"format": "json", "limit": query.limit, "marker": query.marker})
        answer = await self.send("GET", container, query=asked)
        answer.check(is_read=True)
        return [Listed(one["name"], Hash(one["hash"])) for one in json.loads(answer.body)]

    async def send(
        self,
        method: str,
        path: str,
        headers: Mapping[str, str] | None = None,
        body: Body | None = None,
        query: str = "",
        account: str = ACCOUNT,
    ) -> Answer:
        """Send a request, with a fresh token."""
        user = user_of(account)
        grant = await self._users.authenticate(user.name, user.key)
        token = "" if grant is None else grant.token
        named = {"host": HOST, "x-auth-token": token, **(headers or {})}
        return await exchange(self._app, method, path, query, named, body)
