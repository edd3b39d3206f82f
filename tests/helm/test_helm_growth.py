"""One node with HTTPS, two disks and existing secrets grows to three, in a real Kubernetes."""

import pytest
import trustme

from tests.helm.cluster import needs_helm, needs_image
from tests.helm.objects import Objects, client

pytestmark = [pytest.mark.long, pytest.mark.sandbox, needs_helm, needs_image]
KEYS = {
    "accessKey": "operator",
    "secretKey": "correct-horse",
    "clusterSecret": "battery-staple" * 2,
}
VALUES = {
    "antiAffinity": "preferred",
    "persistence": {"disks": 2},
    "auth": {"existingSecret": "keys"},
    "tls": {"existingSecret": "tls"},
    "buckets": [{"name": "photos"}],
    "settings": {"server": {"workers": 1}},
}
SERVICE_ADDRESSES = [f"10.0.0.{number}" for number in range(256)]


def test_one_node_grows_to_three(cluster, tmp_path):
    authority = trustme.CA()
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    certificate = authority.issue_cert("atoll.default.svc", *SERVICE_ADDRESSES)
    files = {
        "ca.crt": authority.cert_pem.bytes().decode(),
        "tls.crt": certificate.cert_chain_pems[0].bytes().decode(),
        "tls.key": certificate.private_key_pem.bytes().decode(),
    }
    cluster.create("Secret", "tls", stringData=files)
    cluster.create("Secret", "keys", stringData=KEYS)
    cluster.deploy(VALUES, "--wait")
    url, verify = cluster.url().replace("http", "https"), str(tmp_path / "ca.pem")
    objects = Objects(client(url, KEYS["accessKey"], KEYS["secretKey"], verify=verify))
    objects.add(20)

    first = cluster.ready_pods()[0]
    with objects.writing():
        cluster.deploy(VALUES | {"replicas": 3}, "--wait")
    assert cluster.ready_pods()[0] != first
    cluster.kubectl("cordon", "node1")
    cluster.kubectl("delete", "pod/atoll-0")
    objects.add(5)
    objects.check()
