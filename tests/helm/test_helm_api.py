"""The chart's values and checks, with Helm and a real API server but without pods."""

import json

import pytest
import yaml

from atoll.up.flags import parse_assignment
from tests.helm.cluster import CHART, ChartCluster, needs_helm
from tests.storage.csi.driver import ROOT

pytestmark = [pytest.mark.long, pytest.mark.sandbox, needs_helm]
EVERYTHING = {
    "replicas": 4,
    "persistence": {"disks": 2, "storageClass": "fast"},
    "auth": {"existingSecret": "keys"},
    "buckets": [{"name": "photos"}],
    "users": [{"name": "writer", "policies": ["readwrite"]}],
    "tls": {"existingSecret": "tls"},
    "service": {"type": "NodePort", "annotations": {"a": "b"}},
    "ingress": {
        "enabled": True,
        "className": "proxy",
        "host": "s3.example.org",
        "consoleHost": "console.example.org",
        "tlsSecret": "public",
    },
    "metrics": {"enabled": True},
    "settings": {"log": {"file_size_bytes_max": 2**30}, "s3": {"domains": ["example.org"]}},
    "extraEnv": [{"name": "A", "value": "b"}],
    "extraVolumes": [{"name": "extra", "emptyDir": {}}],
    "extraVolumeMounts": [{"name": "extra", "mountPath": "/extra"}],
    "imagePullSecrets": [{"name": "pull"}],
    "tolerations": [{"operator": "Exists"}],
    "priorityClassName": "high",
    **{name: {"a": "b"} for name in ("nodeSelector", "podLabels", "podAnnotations")},
}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with ChartCluster(tmp_path_factory.mktemp("kubernetes")) as cluster:
        cluster.start_api()
        yield cluster


def render(cluster, values, name="atoll"):
    return cluster.helm("template", name, CHART, "--values=-", stdin=json.dumps(values))


@pytest.mark.parametrize("values", [{}, {"replicas": 3, "antiAffinity": "preferred"}, EVERYTHING])
@pytest.mark.parametrize("name", ["atoll", "long." + "x" * 48])
def test_the_linter_and_the_api_server_accept_the_chart(cluster, values, name):
    cluster.helm("lint", "--strict", CHART, "--values=-", stdin=json.dumps(values))
    flags = ("--dry-run=server", "--validate=strict", "--warnings-as-errors")
    cluster.kubectl("apply", *flags, "-f-", stdin=render(cluster, values, name))


def test_arguments(cluster):
    text = render(cluster, EVERYTHING)
    assert "https://atoll-{0...3}.atoll-nodes.default.svc.cluster.local/data{1...2}" in text
    assert f"--set=log.file_size_bytes_max={2**30}" in text  # Helm reads numbers as floats


@pytest.mark.parametrize("value", [{"a:b": "http://c/?d&e"}, [{"a": [1, False]}], {}, 0, "$(A)$$"])
def test_settings_reach_the_store_unchanged(cluster, value):
    resources = yaml.safe_load_all(render(cluster, {"settings": {"s3": {"name": value}}}))
    (spec,) = [one["spec"] for one in resources if one["kind"] == "StatefulSet"]
    flag = spec["template"]["spec"]["containers"][0]["args"][-1]
    expanded = flag.removeprefix("--set=").replace("$$", "$")  # as the kubelet does
    assert parse_assignment(expanded) == ("s3.name", value)


def test_the_packaged_chart_has_the_alert_rules(cluster):
    cluster.helm("package", CHART)
    flags = (f"--set=metrics.{name}=true" for name in ("enabled", "serviceMonitor", "rules"))
    text = cluster.helm("template", *cluster.folder.glob("*.tgz"), *flags)
    specs = {resource["kind"]: resource.get("spec") for resource in yaml.safe_load_all(text)}
    rules = yaml.safe_load((ROOT / "atoll/metrics/alerts.yml").read_text())
    assert specs["PrometheusRule"] == rules
    assert specs["ServiceMonitor"]["endpoints"][0]["path"] == "/-/metrics"


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"replica": 3}, "'replica' not allowed"),
        ({"replicas": 0}, "/replicas"),
        ({"replicas": 5, "confirmScaleDownTo": 3}, "remove confirmScaleDownTo"),
        ({"replicas": 2}, "at least 3"),
        ({"auth": {"secretKey": "short"}}, "/auth/secretKey"),
        ({"auth": {"secretKey": "long enough", "existingSecret": "keys"}}, "either"),
        ({"buckets": [{"name": "my photos"}]}, "/buckets/0/name"),
        ({"policies": {"read all": {"Statement": []}}}, "read all"),
        ({"ingress": {"enabled": True}}, "ingress.host"),
        ({"metrics": {"serviceMonitor": True}}, "metrics.enabled"),
    ],
)
def test_bad_values_are_refused(cluster, values, message):
    assert message in cluster.deploy(values, fails=True)


def test_values_must_fit_existing_volumes(cluster):
    cluster.deploy({"replicas": 4})
    secret = cluster.secret()
    (claim,) = cluster.read("statefulset/atoll")["spec"]["volumeClaimTemplates"]
    for number in range(4):  # as the controller manager would
        claim["metadata"]["name"] = f"data1-atoll-{number}"
        claim["metadata"]["labels"] = {"app.kubernetes.io/instance": "atoll"}
        cluster.kubectl("create", "-f-", stdin=json.dumps(claim))
    assert "atoll node remove" in cluster.deploy({"replicas": 3}, fails=True)
    cluster.deploy({"replicas": 3, "confirmScaleDownTo": 3}, "--no-hooks")
    assert cluster.secret() == secret
    cluster.helm("uninstall", "atoll")
    assert "atoll node remove" in cluster.deploy({"confirmScaleDownTo": 3}, fails=True)
    more_disks = {"replicas": 4, "persistence": {"disks": 2}}
    assert "disks must remain 1" in cluster.deploy(more_disks, fails=True)
    renamed = {"replicas": 4, "fullnameOverride": "other"}
    assert "would start an empty store" in cluster.deploy(renamed, fails=True)
