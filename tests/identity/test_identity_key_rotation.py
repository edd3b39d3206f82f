"""What identity replaces when the cluster's secret is retired."""

from atoll.crypto import cluster_secret
from atoll.crypto.cluster_secret import Versions
from identity.bootstrap import first_passwords
from identity.service.key_rotation import KeyRotation
from identity.service.operators import restore_admin
from tests.identity.identity_cloud import open_cloud
from tests.rotation import RETIRED, SWITCHED, KeyFolder


async def test_tokens_and_initial_passwords_end_once(tmp_path, monkeypatch):
    async def run_duty():
        await KeyRotation(cloud.identity, folder.secret, first_passwords).run_once()

    async def is_valid(person):
        return (await person.ask("GET", "/v3/auth/projects")).status == 200

    monkeypatch.setattr(cluster_secret, "REREAD_S", 0)
    folder = KeyFolder(tmp_path)
    async with open_cloud(tmp_path) as cloud:
        await cloud.identity.write(restore_admin, "chosen")
        admin = await cloud.person("admin", "chosen")
        folder.enter(SWITCHED)
        await run_duty()
        assert await is_valid(admin)
        assert cloud.identity.tokens.has_retired_keys(Versions.of(RETIRED))

        folder.enter(RETIRED)
        await run_duty()
        assert not await is_valid(admin)
        assert not cloud.identity.tokens.has_retired_keys(Versions.of(RETIRED))
        old = {"name": "demo", "domain": {"id": "default"}, "password": cloud.passwords.demo}
        assert (await cloud.log_in(password={"user": old})).status == 401
        await cloud.person("demo", first_passwords(folder.secret).demo)
        admin = await cloud.person("admin", "chosen")
        await run_duty()  # as after a restart
        assert await is_valid(admin)
