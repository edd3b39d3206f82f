"""Three nodes in a real Kubernetes: upgrades, and pods that fail."""

import json

import pytest
import requests

from tests.cloud.running_cloud import wait_for
from tests.helm.cluster import PATIENCE_S, needs_helm, needs_image
from tests.helm.objects import Objects, client

pytestmark = [pytest.mark.long, pytest.mark.sandbox, needs_helm, needs_image]
VALUES = {
    "replicas": 3,
    "antiAffinity": "preferred",
    "buckets": [{"name": "photos"}],
    "settings": {"server": {"workers": 1}},
}


@pytest.fixture(scope="module")
def objects(cluster):
    cluster.deploy({"replicas": 3})  # a mistake: the default needs three machines
    wait_for(lambda: len(cluster.get("pods")) == 3, PATIENCE_S)
    cluster.deploy(VALUES | {"buckets": []})
    cluster.kubectl("delete", "pods", "-l=app.kubernetes.io/component=store")  # the manual's remedy
    cluster.deploy(VALUES, "--wait")
    objects = Objects(client(cluster.url(), "admin", cluster.secret()["secretKey"]))
    objects.add(20)
    wait_for_copies(cluster)
    return objects


def wait_for_copies(cluster):
    cluster.wait_until_ready(3)
    wait_for(lambda: cluster.atoll(0, "health", check=False).startswith("OK"), PATIENCE_S)


def probes_that_found_missing_copies(cluster, pod):
    events = cluster.get("events", f"--field-selector=involvedObject.name=atoll-{pod}")
    return sum(event["count"] for event in events if "lack a copy" in event["message"])


def test_every_pod_serves_the_console(cluster, objects):
    for pod in range(3):
        address = cluster.read(f"pod/atoll-{pod}")["status"]["podIP"]
        assert requests.get(f"http://{address}:9001/dashboard/", timeout=60).status_code == 200


def test_an_upgrade_waits_for_all_copies(cluster, objects):
    old = cluster.ready_pods()
    for pod in old:
        cluster.atoll(pod, "keeper", "pause")
    before = probes_that_found_missing_copies(cluster, 2)

    def is_upgraded():
        ready = cluster.ready_pods()
        assert len(ready) >= 2
        return len(ready.items() - old.items()) == 3

    with objects.writing():
        cluster.deploy(VALUES | {"podAnnotations": {"revision": "2"}})
        wait_for(lambda: probes_that_found_missing_copies(cluster, 2) >= before + 2, PATIENCE_S)
        assert cluster.ready_pods() == {0: old[0], 1: old[1]}
        assert cluster.read("pdb/atoll")["status"]["disruptionsAllowed"] == 0
        for pod in (2, 1, 0):
            cluster.atoll(pod, "keeper", "resume")
        wait_for(is_upgraded, PATIENCE_S)
    objects.check()


def test_a_full_restart_in_which_the_first_node_loses_its_volume(cluster, objects):
    # Without a free volume, the first pod cannot return.
    for volume in cluster.get("pv"):
        if volume["status"]["phase"] == "Available":
            cluster.kubectl("delete", "pv", volume["metadata"]["name"])
    cluster.kubectl("delete", "pvc/data1-atoll-0", "--wait=false")
    cluster.kubectl("delete", "pods", "-l=app.kubernetes.io/component=store")
    wait_for(cluster.ready_pods, PATIENCE_S)
    assert "would lose the quorum" in cluster.deploy(VALUES, fails=True)
    objects.add(5)
    objects.check()

    cluster.add_volumes("spare")
    # The scheduler can miss that a volume has become available, and retries only after 5 min.
    wait_for(lambda: cluster.read("pv/spare")["status"]["phase"] != "Pending")
    cluster.kubectl("delete", "pods", "--field-selector=spec.nodeName=")
    wait_for_copies(cluster)
    counts = json.loads(cluster.atoll(0, "fsck", "--json"))
    assert counts["failures_from_loss"].keys() == {"3"}
    objects.check()
