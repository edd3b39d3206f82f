"""A stolen node knows the secret between the sites, so a rotation of the keys must revoke it."""

from dataclasses import replace

import pytest

from storage.importer.source import SourceError
from storage.sites.site import Site
from tests.rotation import RETIRED, SWITCHED, KeyFolder
from tests.storage.sites import two_sites

pytestmark = pytest.mark.slow


async def test_a_rotation_revokes_tokens_and_the_standby(tmp_path, monkeypatch, autojump_clock):
    folder = KeyFolder(tmp_path)
    monkeypatch.setattr(
        two_sites, "Site", lambda *fields: replace(Site(*fields), secret=folder.secret)
    )
    async with two_sites.two_sites() as (a, b):
        await a.call("CreateBucket")
        await a.put("before")
        await b.follow(a)
        token = await a.operations.invite(())
        folder.enter(SWITCHED)
        assert await b.differences() == []
        folder.enter(RETIRED)
        with pytest.raises(SourceError, match="needs a new token"):
            await b.differences()
        with pytest.raises(SourceError, match="token is wrong"):
            await b.examine(a, token)
        await a.put("after")
        await b.follow(a)
        assert await b.versions(10) == await a.versions(10)
