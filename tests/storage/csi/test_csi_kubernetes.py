"""The manifests in a real Kubernetes. The test stands in for the attacher sidecar."""

import json
import sys
from pathlib import Path

import pytest
import yaml

from tests.cloud.running_cloud import wait_for
from tests.cloud.volume_commands import volume
from tests.storage.csi.driver import FILES, ROOT, call, needs_programs, running_store
from tests.storage.csi.kubernetes import IMAGE, Kubernetes

pytestmark = [pytest.mark.long, pytest.mark.sandbox, needs_programs]
MANIFESTS = ROOT / "deploy/kubernetes"
CONTROLLER = "/run/controller/csi.sock"
PATIENCE_S = 180


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Kubernetes(tmp_path_factory.mktemp("kubernetes")) as cluster:
        cluster.start_api()
        yield cluster


def test_the_api_server_accepts_the_manifests(cluster):
    cluster.kubectl("apply", "--validate=strict", "--warnings-as-errors", "-k", MANIFESTS)
    account = "--as=system:serviceaccount:atoll-csi:controller"
    cluster.kubectl("auth", "can-i", account, "patch", "volumeattachments", "--subresource=status")
    cluster.kubectl("auth", "can-i", account, "create", "leases", "-n=atoll-csi")


def without_images(resource):
    """Have a workload run this machine's programs, on its network, and without sidecars."""
    if pod := resource.get("spec", {}).get("template", {}).get("spec"):
        container = pod["containers"][0] | {"image": IMAGE}
        pod |= {"containers": [container], "hostNetwork": True}
        container["env"].append({"name": "PATH", "value": f"{sys.prefix}/bin:/usr/sbin:/usr/bin"})
        for entries in (pod["volumes"], container["volumeMounts"]):  # /usr is read-only there
            entries[:] = [entry for entry in entries if entry["name"] != "modules"]
        for number, path in enumerate({"/usr", str(ROOT), sys.prefix, sys.base_prefix}):
            name = f"host{number}"
            pod["volumes"].append({"name": name, "hostPath": {"path": path}})
            container["volumeMounts"].append({"name": name, "mountPath": path, "readOnly": True})
        if resource["kind"] == "Deployment":
            resource["spec"]["replicas"] = 1
            pod["volumes"][0] = {"name": "socket", "hostPath": {"path": "/run/controller"}}
    return resource


def start_pod(cluster, name, script):
    """Run a script as an ordinary user; return a function that reads the words that it printed."""
    mounts = [{"name": "data", "mountPath": "/data"}]
    command = ["/busybox", "sh", "-ec", script]
    spec = {
        "hostNetwork": True,
        "restartPolicy": "Never",
        "terminationGracePeriodSeconds": 1,
        "securityContext": {"runAsUser": 1000, "fsGroup": 1000},
        "containers": [{"name": "c", "image": IMAGE, "command": command, "volumeMounts": mounts}],
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}],
    }
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
    cluster.kubectl("apply", "-f-", stdin=json.dumps(pod))
    (attachment,) = wait_for(lambda: cluster.get("volumeattachments"), PATIENCE_S)
    node_id = cluster.get("csinodes")[0]["spec"]["drivers"][0]["nodeID"]
    call(
        CONTROLLER,
        "ControllerPublishVolume",
        volume_id="data",
        node_id=node_id,
        volume_capability=FILES,
    )
    status = ("--subresource=status", "-p", '{"status": {"attached": true}}')
    cluster.kubectl("patch", "volumeattachment", attachment["metadata"]["name"], *status)
    (log,) = wait_for(lambda: [*Path("/var/log/pods").glob(f"default_{name}_*/c/*")], PATIENCE_S)
    return lambda: [line.split()[-1] for line in log.read_text().splitlines()]


def delete_pod(cluster, name):
    cluster.kubectl("delete", "pod", name)
    wait_for(lambda: not cluster.get("volumeattachments"), PATIENCE_S)
    assert not list(Path("/run/atoll-csi").glob("boot-*/*"))
    call(CONTROLLER, "ControllerUnpublishVolume", volume_id="data")


def test_a_pod_keeps_writing_while_the_driver_is_replaced(cluster, tmp_path):
    resources = map(without_images, yaml.safe_load_all(cluster.kubectl("kustomize", MANIFESTS)))
    cluster.kubectl("apply", "-f-", stdin=yaml.safe_dump_all(resources))
    with running_store(tmp_path, "--tls") as store:
        volume(store, "--pool", "k8s", "create", "data", "--size", "1G", "--encrypted")
        cluster.kubectl(
            *("-n=atoll-csi", "create", "secret", "generic", "atoll"),
            f"--from-literal=endpoint=https://127.0.0.1:{store.port}",
            f"--from-file={tmp_path}/token",
            f"--from-file={store.folder.root}/tls/authority.pem",
        )
        cluster.kubectl("apply", "-f", MANIFESTS / "static-volume.yaml")
        cluster.start_node()
        wait_for(lambda: any(n["spec"]["drivers"] for n in cluster.get("csinodes")), PATIENCE_S)
        # The scheduler can miss a binding that races with its first attempt, and retries in 5 min.
        wait_for(lambda: cluster.get("pvc")[0]["status"]["phase"] == "Bound", PATIENCE_S)
        step = "echo $n >>/data/log; sync /data/log; echo $n; sleep 0.2"
        written = start_pod(cluster, "writer", f"for n in $(seq 9999); do {step}; done")
        wait_for(written)
        cluster.kubectl("-n=atoll-csi", "delete", "pod", "-l", "app=atoll-csi-node")
        count = len(written()) + 10
        wait_for(lambda: len(written()) >= count)
        delete_pod(cluster, "writer")
        read = start_pod(cluster, "reader", "cat /data/log; sleep 9999")
        wait_for(lambda: read()[:count] == [str(n + 1) for n in range(count)])
        delete_pod(cluster, "reader")
