"""A store in memory with both APIs, an import source, a replica bucket and a sync destination."""

from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from random import Random
from types import SimpleNamespace

import trio

from storage.auth.static_users import StaticUsers
from storage.s3.configuration import Configurations
from storage.s3.encryption.by_default import EncryptionByDefault
from storage.swift.app import SwiftApp
from storage.swift.settings import SwiftSettings
from storage.swift.sync.realms import Realms
from tests.storage.importer.migration import Migration, migration
from tests.storage.s3.replication import replication_steps
from tests.storage.swift import test_swift_sync
from tests.storage.swift.swift_harness import SECRET, USERS, Client

ACCOUNT, BUCKET, SEGMENTS = "AUTH_test", "photos", "segments"
KEY = "404error.html"
"""Named so that it can be the error page of a Swift website."""
DATA = Random(0).randbytes(3000)
POLICIES = ("hot=3", "warm=2,class=STANDARD_IA", "cold=ec:2+1,class=GLACIER", "coded=ec:2+1")


@dataclass
class Stage:
    """Clients of the store, and what they must know about the object under test."""

    migration: Migration
    realms: Realms
    swift: Client
    other_swift: Client
    data: bytes = DATA
    customer_key: dict = field(default_factory=dict)

    def __post_init__(self):
        self.api, self.bucket = self.migration.target, self.migration.new
        self.s3, self.store = self.bucket.client, self.api.memory.store

    async def container(self, name=BUCKET):
        return await self.store.container(ACCOUNT, name)


def ok(answer):
    assert answer.status < 300, (answer.status, answer.body)
    return answer


@asynccontextmanager
async def open_stage(folder):
    (folder / "realms").write_text(test_swift_sync.REALMS)
    realms = Realms.load(folder / "realms", "//realm1/here")
    store = {"devices": 3, "replicas": 3, "policies": POLICIES}
    async with (
        migration(settings=replication_steps.SETTINGS, **store) as both,
        trio.open_nursery() as nursery,
    ):
        memory = both.target.memory
        users = StaticUsers(USERS, SECRET, memory.world.clock)
        encryption = EncryptionByDefault(Configurations(memory.store), both.keyring, memory.world)
        app = SwiftApp(
            memory.store, users, SwiftSettings(), memory.world, encryption=encryption, realms=realms
        )
        clients = [
            Client(app, (await users.authenticate(user.name, user.key)).token, user.account)
            for user in (USERS["test:tester"], USERS["test2:tester2"])
        ]
        nursery.start_soon(replication_steps.serve, both.target)
        swift = SimpleNamespace(memory=memory, anonymous=Client(app))
        nursery.start_soon(test_swift_sync.serve, swift, set())
        stage = Stage(both, realms, *clients)
        for name in (SEGMENTS, "copies"):
            await stage.s3.call("CreateBucket", Bucket=name)
        yield stage
        nursery.cancel_scope.cancel()
