"""A data folder whose secret a test rotates, step by step."""

import os
from dataclasses import replace
from itertools import count
from types import SimpleNamespace

from atoll.cluster import create_cluster, update_cluster, write_cluster
from atoll.crypto.cluster_secret import REREAD_S, ClusterSecret
from atoll.world import real_world
from storage.node.rotation_steps import next_step

WORLD = real_world()
FIRST = replace(create_cluster(WORLD), uses_tls=True)


def advance(cluster, steps=1):
    for _ in range(steps):
        cluster = next_step(cluster, os.urandom(32).hex())
    return cluster


STAGED = advance(FIRST)
SWITCHED = advance(STAGED)
RETIRED = advance(SWITCHED)


def rotate_secret(data, monkeypatch):
    """Replace the secret of services that run in this process."""
    monkeypatch.setattr("atoll.crypto.cluster_secret.REREAD_S", 0)
    update_cluster(WORLD.disk, data, lambda cluster: advance(cluster, 3))


class KeyFolder:
    """Its `secret` notices each change at once."""

    def __init__(self, data):
        data.mkdir(exist_ok=True)
        write_cluster(WORLD.disk, data, FIRST)
        clock = SimpleNamespace(monotonic_s=count(step=REREAD_S).__next__)
        self.data, self.secret = data, ClusterSecret(data, replace(WORLD, clock=clock))

    def enter(self, cluster):
        update_cluster(WORLD.disk, self.data, lambda _: cluster)
