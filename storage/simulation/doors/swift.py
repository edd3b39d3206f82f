"""A simulated client of the Swift front door: turns calls for an engine into requests."""

from __future__ import annotations

import json
from collections.abc import Mapping
from urllib.parse import quote, urlencode

from atoll.world import World
from storage.auth.static_users import StaticUsers
from storage.auth.users_file import User
from storage.model.listing import Query
from storage.proxy.store import Store
from storage.simulation.doors.exchange import (
    ACCOUNT,
    HOST,
    KEY,
    SECRET,
    Answer,
    Door,
    Hash,
    Listed,
    SizedBody,
    exchange,
)
from storage.swift.app import SwiftApp
from storage.swift.metadata import OBJECT_PREFIX
from storage.swift.settings import SwiftSettings

USER = User("sim:client", KEY, ACCOUNT, frozenset(["admin"]))


class SwiftDoor(Door):
    """The Swift front door of a process.

    Args:
        store: the store that is served.
    """

    metadata_prefix = OBJECT_PREFIX

    def __init__(self, store: Store, world: World) -> None:
        self._users = StaticUsers({USER.name: USER}, SECRET, world.clock)
        self._app = SwiftApp(store, self._users, SwiftSettings(), world)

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
        body: SizedBody | None = None,
        query: str = "",
    ) -> Answer:
        """Send a request, with a fresh token."""
        grant = await self._users.authenticate(USER.name, KEY)
        token = "" if grant is None else grant.token
        named = {"host": HOST, "x-auth-token": token, **(headers or {})}
        return await exchange(self._app, method, path, query, named, body)
