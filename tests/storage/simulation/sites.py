"""A simulated cluster with S3 on each node. Only its links take time, so time counts trips."""

from dataclasses import dataclass
from types import SimpleNamespace

import trio

from atoll.world.simulated import simulated_world
from storage.auth.access_keys import AccessKeys
from storage.proxy.multipart.multipart import Multipart, MultipartSettings
from storage.s3.app import S3App
from storage.s3.encryption.keyring import Keyring
from storage.s3.iam.principals import Principals
from storage.s3.iam.store import DirectoryStore
from storage.s3.settings import S3Settings
from storage.simulation.cluster import Cluster, Shape
from storage.simulation.doors.exchange import SECRET
from storage.simulation.faults import FaultInjector
from storage.simulation.seeded import run_seeded
from tests.storage.s3.s3_harness import REGION, S3, USERS, Client

OWNER = USERS[0]._replace(access_key="OWNER", secret_key="secret")
BUCKET = {"Bucket": "bucket"}


class Site:
    """The S3 API of one node."""

    def __init__(self, node):
        self.node, self.store = node, node.store
        world, users = node.store.world, {OWNER.name: OWNER}
        self.keys = AccessKeys(self.store, users, SECRET, world)
        self.directories = DirectoryStore(self.store)
        self.principals = Principals(self.keys, users, self.directories, SECRET, world)
        limits = MultipartSettings(part_size_bytes_min=1)
        multipart = Multipart(world, node.clock, self.store, limits)
        keyring = Keyring([SECRET], {})
        app = S3App(self.store, multipart, self.principals, S3Settings(), world, keyring=keyring)
        self.s3 = S3(app, SimpleNamespace(world=world), None, REGION, None)
        self.owner = Client(self.s3, OWNER.access_key, OWNER.secret_key)


@dataclass
class Links:
    round_trip_s: float = 0.0

    async def change(self, round_trip_s):
        """Wait until the nodes have measured a new delay. Before that, they hedge their reads."""
        self.round_trip_s = round_trip_s
        await trio.sleep(15)

    def delay_s(self, source, target):
        return 0.0 if source is target else self.round_trip_s / 2


def run_sites(work, nodes=3):
    """Call `work(sites, links)` in a cluster that has a bucket."""

    async def main():
        random, links = simulated_world(0).random, Links()
        faults = FaultInjector(random, nodes, lambda *_: None)
        cluster = Cluster(Shape(nodes, 1, 3, 1), random, faults)
        cluster.internet.delay_s = links.delay_s
        async with trio.open_nursery() as nursery:
            nursery.start_soon(cluster.run)
            await trio.sleep(3)
            sites = [Site(worker.node) for worker in cluster.workers]
            with trio.fail_after(300):
                await sites[0].owner.call("CreateBucket", **BUCKET)
                result = await work(sites, links)
            nursery.cancel_scope.cancel()
        return result

    return run_seeded(0, main)
