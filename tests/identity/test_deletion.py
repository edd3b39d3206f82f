"""A project is deleted wholly: its roles and keys, and its containers, whatever dies in between."""

from dataclasses import replace
from pathlib import Path

import pytest
import trio

from identity.service import projects, removal
from identity.service.deletion import DELETE_PROJECT, DeletionContext
from identity.service.transaction import Transaction
from tests.atoll.library.api import SERVICE as LIBRARY
from tests.atoll.saga.saga_trial import try_saga
from tests.identity.identity_cloud import IdentityCloud, open_cloud

PROJECT_ID = "ab" * 16


def make(tx: Transaction) -> None:
    """Make the project again."""
    projects.create(tx, {"id": PROJECT_ID, "name": "doomed", "domain_id": "default"})


async def test_deleting_a_project(cloud: IdentityCloud, tmp_path: Path) -> None:
    identity, held = cloud.identity, set[str]()

    async def purge(project_id: str) -> None:
        held.discard(project_id)

    async def begin() -> DeletionContext:
        if PROJECT_ID in await names():
            await identity.write(removal.delete_project, PROJECT_ID)
        await identity.write(make)
        held.update((PROJECT_ID, "another"))
        return DeletionContext(identity, purge)

    async def names() -> set[str]:
        return {one["id"] for one in await identity.read(projects.list_all)}

    async def look(_estate: DeletionContext) -> object:
        return PROJECT_ID in await names(), frozenset(held)

    facts = {"id": PROJECT_ID, "project_ids": [PROJECT_ID]}
    await try_saga(DELETE_PROJECT, facts, begin=begin, look=look, folder=tmp_path / "trial")


@pytest.mark.timing
async def test_nobody_waits_for_a_service_that_takes_long(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The project is gone at once, and the saga goes on until the service is done."""
    monkeypatch.setattr("identity.service.deletion.PATIENCE_S", 0.5)
    purged, is_slow = list[str](), True

    async def purge(_library: object, project_id: str) -> None:
        if is_slow:
            await trio.sleep_forever()
        purged.append(project_id)

    async with open_cloud(tmp_path, library=replace(LIBRARY, purge=purge)) as cloud:
        project = await cloud.admin.make("/v3/projects", "project", name="doomed")
        await cloud.admin.do("DELETE", f"/v3/projects/{project['id']}")
        assert (await cloud.admin.ask("GET", f"/v3/projects/{project['id']}")).status == 404
        is_slow = False
        await cloud.identity.sagas.run_once()
        assert purged == [project["id"]]
