"""A key that is taken from the cluster's file once would not follow `atoll cluster rotate-keys`."""

import re

from tests.project.source_tree import LAYERS, ROOT

READERS = {
    "atoll/cluster.py",
    "atoll/crypto/cluster_secret.py",
    "storage/fleet/key_rotation.py",
    "storage/node/join_token.py",
    "storage/node/joining.py",
    "storage/node/rotation_steps.py",
    # The security model lists their keys as unchanged.
    "metering/cli/offline.py",
    "metering/declaration.py",
}


def test_keys_follow_rotations():
    paths = (path for layer in LAYERS for path in (ROOT / layer).rglob("*.py"))
    direct = re.compile(r"\.token_secret\b|\bsecret_of\([\w.]+, ")
    readers = {str(path.relative_to(ROOT)) for path in paths if direct.search(path.read_text())}
    assert readers == READERS, "use node.secret, or atoll.crypto.cluster_secret.ClusterSecret"
