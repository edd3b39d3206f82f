"""Two nodes with HTTPS and only identity: each shows its own certificate, and forwards."""

import json
import ssl
from urllib.request import urlopen

import pytest

from atoll.status import failover_view
from identity.roster.folder import IdentityFolder
from tests.cloud.running_cloud import wait_for
from tests.cluster.test_cluster_joining import PATIENCE_S, free_address, nodes

__all__ = ["nodes"]

pytestmark = pytest.mark.long

FLAGS = ("--workers", "1", "--services", "identity", "--tls")


def own_link(node):
    """Return identity's link to itself, and the URL that was requested."""
    cloud = json.loads(IdentityFolder(node.folder.root).clouds.read_text())["clouds"]["atoll"]
    url, tls = cloud["auth"]["auth_url"], ssl.create_default_context(cafile=cloud["cacert"])
    with urlopen(url, context=tls, timeout=60) as response:
        return json.load(response)["version"]["links"][0]["href"].rstrip("/"), url


def test_https_is_forwarded_and_a_node_that_leaves_hands_over(nodes):
    def view(node):
        return failover_view(node.status()["roles"])

    first, second, _ = nodes
    created = first.atoll("cluster", "init", "--address", free_address(), "--name", "first")
    first.start(*FLAGS)
    own = ("--address", free_address(), "--name", "second", "--devices", "0", "--no-compute")
    joined = second.atoll("node", "join", created.stdout.split()[-1], *own, patience_s=PATIENCE_S)
    assert joined.returncode == 0, joined.stderr
    second.start(*FLAGS)
    wait_for(lambda: view(second)["standbys"] == ["second"], PATIENCE_S)
    wait_for(lambda: second.role("follower")["status"].get("revision", 0) > 0)
    link, url = own_link(second)
    assert link == url
    assert url.startswith("https://")

    moved = first.atoll("control", "move", "second")
    assert moved.stdout == "the services run on second\n", moved.stderr
    assert len(set(own_link(first))) == 1
    wait_for(lambda: view(second)["standbys"] == ["first"])
    left = second.atoll("node", "leave", patience_s=PATIENCE_S)
    assert left.returncode == 0, left.stderr
    wait_for(lambda: view(first)["active"] == "first" and not view(first)["standbys"])
    assert len(set(own_link(first))) == 1
