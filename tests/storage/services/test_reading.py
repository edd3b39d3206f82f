"""The master keys of the control process."""

from base64 import b64encode
from types import SimpleNamespace

import pytest

from atoll.world import real_world
from storage.s3.encryption.seal import Mode
from storage.s3.errors import S3Error
from storage.services.opening import Accounts
from tests.rotation import KeyFolder
from tests.storage.memory_store import memory_store


def accounts_of(store, key_file):
    world = real_world()
    node = SimpleNamespace(store=store, secret=bytes(32))

    async def engine():
        return store

    async def running():
        config = SimpleNamespace(value={"s3.kms_key_file": key_file}.get)
        data = KeyFolder(key_file.parent).data
        return SimpleNamespace(node=node, world=world, config=config, data=data)

    return Accounts(engine, running)


async def test_an_import_does_not_encrypt_with_a_key_that_was_disabled(tmp_path):
    file, secret = tmp_path / "keys.toml", b64encode(bytes(32)).decode()
    async with memory_store() as env:
        account = accounts_of(env.store, file).project("p")
        for enabled in ("true", "false"):
            file.write_text(f'[keys.k]\nenabled = {enabled}\nversions.1 = "{secret}"\n')
            await account.list("bucket")
        with pytest.raises(S3Error, match="Disabled"):
            env.store.imports._copier.keyring.newest_version(Mode.KMS, "k")


async def test_metering_loads_neither_keys_nor_the_importer():
    async with memory_store() as env:
        await accounts_of(env.store, None).project("p").usage()
        assert env.store.imports is None
