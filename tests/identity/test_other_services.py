"""A service beside identity, as the tests of each one open it."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from atoll.errors import RefusedError
from atoll.object_store import ObjectStore
from atoll.web import ServiceContext
from identity.facade import Identity
from tests.atoll.library.api import SERVICE as LIBRARY
from tests.atoll.library.api import Library, open_library
from tests.identity.identity_cloud import open_cloud


async def test_a_service_knows_those_before_it_and_the_store(tmp_path: Path) -> None:
    stores: list[ObjectStore] = []

    @asynccontextmanager
    async def open_knowing(context: ServiceContext) -> AsyncIterator[Library]:
        assert context.service(Identity).roster
        with pytest.raises(RefusedError, match="a service needs Library, which does not run"):
            context.service(Library)
        stores.append(context.store)
        async with open_library(context) as library:
            yield library

    async with open_cloud(tmp_path, library=replace(LIBRARY, open=open_knowing)) as cloud:
        project = await cloud.admin.make("/v3/projects", "project", name="doomed")
        for account in (stores[0].project(project["id"]), stores[0].service("library")):
            await account.write("covers", "emma", one(b"blue"))
        await cloud.admin.do("DELETE", f"/v3/projects/{project['id']}")
        assert await cloud.engine.account(f"AUTH_{project['id']}") is None
        assert len(await stores[0].service("library").list("covers")) == 1
        assert (await cloud.admin_of("library").get("/v1/books")) == {"books": []}


async def one(data: bytes) -> AsyncIterator[bytes]:
    yield data
