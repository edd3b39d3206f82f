"""Health warns of a node's certificate, and names it as the cause once it has expired."""

import json

import pytest

from tests.atoll.test_certificate_expiry import authority, leaf
from tests.cloud.running_cloud import wait_for
from tests.cluster.test_cluster_joining import FLAGS, PATIENCE_S, free_address, nodes

__all__ = ["nodes"]


def messages(node, check):
    reasons = json.loads(node.atoll("health", "--json").stdout)["reasons"]
    return " ".join(reason["message"] for reason in reasons if reason["check"] == check)


@pytest.mark.long
def test_an_expiring_and_then_expired_certificate(nodes, tmp_path):
    first, second, _ = nodes
    signer = authority(900)
    (tmp_path / "ca.pem").write_bytes(signer.public_pem)
    for node, days in ((first, 90), (second, 9)):
        node.folder.root.mkdir()
        (own := node.folder.root / "own.pem").write_bytes(leaf(days, signer))
        node.folder.config_file.write_text(
            f'[nodes]\ntls_certificate = "{own}"\ntls_key = "{own}"\n'
            f'tls_authority = "{tmp_path}/ca.pem"\n'
        )
    token = first.atoll("cluster", "init", "--address", free_address()).stdout.split()[-1]
    first.start(*FLAGS)
    flags = ("--address", free_address(), "--no-standby", "--no-compute")
    joined = second.atoll("node", "join", token, *flags, patience_s=PATIENCE_S)
    assert joined.returncode == 0, joined.stderr
    second.start(*FLAGS)
    assert "in 9 days" in wait_for(lambda: messages(first, "certificate_expiring"))
    findings = json.loads(first.atoll("doctor", "--production", "--json").stdout)
    assert "in 9 days" in next(one["detail"] for one in findings if one["check"] == "certificates")

    own.write_bytes(leaf(-1, signer))
    wait_for(lambda: messages(second, "certificate_expired"))
    assert "its certificate has expired" in messages(first, "node_down")
    assert "refuses this node's certificate" in messages(second, "node_down")
