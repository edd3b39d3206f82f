"""The Helm chart: it matches deploy/kubernetes, and a real API server accepts it."""

import json
import subprocess

import pytest
import yaml

from tests.cloud.volume_commands import run
from tests.storage.csi.driver import PROGRAMS, ROOT
from tests.storage.csi.kubernetes import Kubernetes

HELM = PROGRAMS / "conda/bin/helm"
CHART, MANIFESTS = ROOT / "deploy/helm/atoll-csi", ROOT / "deploy/kubernetes"
VALUES = {
    "image": {"repository": "localhost/csi", "tag": 2, "pullPolicy": "Never"},
    "imagePullSecrets": [{"name": "pull"}],
    "existingSecret": "credentials",
    "kubeletDir": "/srv/kubelet",
    "storageClasses": [
        {"name": "secret", "default": True, "parameters": {"encrypted": "true"}},
        {"name": "kept", "reclaimPolicy": "Retain", "mountOptions": ["noatime"]},
    ],
    "controller": {"nodeSelector": {"role": "control"}, "tolerations": [{"operator": "Exists"}]},
    "sidecars": {"registry": "localhost"},
    "connector": {"updateStrategy": "RollingUpdate", "dnsPolicy": "ClusterFirstWithHostNet"},
}
pytestmark = [
    pytest.mark.long,
    pytest.mark.sandbox,
    pytest.mark.skipif(not HELM.exists(), reason="Helm is not installed"),
]


def resources(text):
    return {(r["kind"], r["metadata"]["name"]): r for r in yaml.safe_load_all(text) if r}


def test_the_defaults_are_the_manifests():
    run(HELM, "lint", "--strict", CHART)
    expected = resources(run(HELM.with_name("kubectl"), "kustomize", MANIFESTS))
    expected |= resources((MANIFESTS / "snapshot-class.yaml").read_text())
    del expected["Namespace", "atoll-csi"]
    text = run(HELM, "template", CHART, "-n=atoll-csi", "--set=snapshotClass=atoll")
    assert resources(text.replace("imagePullPolicy: IfNotPresent", "")) == expected


@pytest.mark.parametrize(
    "value",
    ["kubeletDirectory=/a", "kubeletDir=a", "controller.replicas=0", "connector.updateStrategy=x"],
)
def test_the_schema_refuses(value):
    done = subprocess.run([HELM, "template", CHART, f"--set={value}"], capture_output=True)
    assert done.returncode
    assert b"schema" in done.stderr


def test_the_api_server_accepts_an_installation_and_an_upgrade(tmp_path):
    (values := tmp_path / "values.json").write_text(json.dumps(VALUES))
    helm = (HELM, f"--kubeconfig={tmp_path}/kubeconfig", "-n=volumes")
    with Kubernetes(tmp_path) as cluster:
        cluster.start_api()
        run(*helm, "install", "--create-namespace", "csi", CHART)
        run(*helm, "upgrade", "csi", CHART, f"--values={values}")
        text = run(*helm, "get", "manifest", "csi")
        cluster.kubectl("apply", "--dry-run=server", "--validate=strict", "-f-", stdin=text)
        for default in ("/var/lib/kubelet", "registry.example", '"atoll"', "OnDelete"):
            assert default not in text
        assert [c["reclaimPolicy"] for c in cluster.get("storageclasses")] == ["Retain", "Delete"]
        account = "--as=system:serviceaccount:volumes:controller"
        cluster.kubectl("auth", "can-i", account, "patch", "volumeattachments")
        cluster.kubectl("auth", "can-i", account, "create", "leases", "-n=volumes")
        run(*helm, "uninstall", "csi")
        assert not cluster.get("csidrivers")
