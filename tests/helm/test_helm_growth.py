"""One node with HTTPS, two disks and existing secrets grows and shrinks, in a real Kubernetes."""

import pytest
import requests
import trustme

from tests.cloud.running_cloud import wait_for
from tests.helm.cluster import PATIENCE_S, needs_helm, needs_image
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


def check_console(cluster, verify):
    url = cluster.url(9001).replace("http", "https") + "/dashboard"
    options = {"verify": verify, "timeout": 90}
    with requests.Session() as browser:
        # The Service may send each new connection to another pod.
        browser.headers.update({"Sec-Fetch-Site": "same-origin", "Connection": "close"})
        wait_for(lambda: browser.get(f"{url}/sign-in", **options).ok, PATIENCE_S)
        form = {"user": KEYS["accessKey"], "password": KEYS["secretKey"]}
        browser.post(f"{url}/sign-in", form, **options).raise_for_status()
        for _ in range(8):
            assert "photos" in browser.get(f"{url}/objects", **options).text


def test_one_node_grows_to_four_and_shrinks_to_three(cluster, tmp_path):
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
    check_console(cluster, verify)

    first = cluster.ready_pods()[0]
    with objects.writing():
        cluster.deploy(VALUES | {"replicas": 4}, "--wait")
        assert cluster.ready_pods()[0] != first
    check_console(cluster, verify)

    cluster.atoll(0, "node", "remove", "atoll-3")
    cluster.deploy(VALUES | {"replicas": 3, "confirmScaleDownTo": 3}, "--wait")
    cluster.kubectl("cordon", "node1")
    cluster.kubectl("delete", "pod/atoll-0")
    objects.add(5)
    objects.check()
