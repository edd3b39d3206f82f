"""A Kubernetes in which the chart can run: pod addresses, Services, DNS, volumes and the image."""

import base64
import json
import subprocess
import threading
from pathlib import Path

import pytest

from tests.cloud.running_cloud import wait_for
from tests.cloud.volume_commands import run
from tests.container.servers import IMAGES, buildah
from tests.storage.csi.driver import PROGRAMS, ROOT
from tests.storage.csi.kubernetes import ADDRESS, Kubernetes

CHART = ROOT / "deploy/helm/atoll"
HELM = PROGRAMS / "conda/bin/helm"
PATIENCE_S = 400
PODS = "198.51.100.0/24"
NETWORK = {
    "cniVersion": "0.3.1",
    "name": "pods",
    "type": "ptp",
    "ipam": {"type": "host-local", "subnet": PODS, "routes": [{"dst": "0.0.0.0/0"}]},
}
# The sysctls below /proc/sys/net belong to the sandbox's own network namespace.
CONNECT = f"""
mount --bind /proc/sys/net /proc/sys/net
mount -o remount,bind,rw /proc/sys/net
ip link add services type bridge
ip link set services up
ip route add 10.0.0.0/24 dev services src {ADDRESS}
echo '{json.dumps(NETWORK)}' >/run/cni/pods.conf
mkdir /run/hosts
"""
needs_helm = pytest.mark.skipif(not HELM.exists(), reason="Helm is not installed")
needs_image = pytest.mark.skipif(
    not (IMAGES / "storage").exists(), reason="the image is not installed; see tools/long/image.sh"
)


class ChartCluster(Kubernetes):
    """Its namespace `default` admits only pods that meet the restricted security standard."""

    def start_api(self):
        super().start_api()
        wait_for(lambda: self.kubectl("get", "namespace/default", check=False))
        labels = (f"pod-security.kubernetes.io/{mode}=restricted" for mode in ("enforce", "warn"))
        self.kubectl("label", "namespace/default", *labels)

    def start(self):
        self.start_api()
        self.start_node(
            clusterDNS=[ADDRESS],
            clusterDomain="cluster.local",
            podLogsDir=str(self.folder / "pods"),
            authentication={"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
            authorization={"mode": "AlwaysAllow"},
        )
        run("sh", "-ec", CONNECT)
        # With these zeros, kube-proxy leaves the machine's connection tracking alone.
        limits = ("max-per-core", "tcp-timeout-established", "tcp-timeout-close-wait")
        flags = ("--hostname-override=node1", *(f"--conntrack-{name}=0" for name in limits))
        self._start("kube-proxy", self._config, "--oom-score-adj=0", *flags)
        self._start_dns()
        archive = self.folder / "atoll.tar"
        buildah("push", "-q", "localhost/atoll", f"docker-archive:{archive}:localhost/atoll:latest")
        self._run("ctr", "-n=k8s.io", "images", "import", archive)
        archive.unlink()
        self._add_storage_class()
        self.add_volumes(*(f"volume{number}" for number in range(8)))

    def _start_dns(self):
        """Serve the names of Services and their pods with dnsmasq, in place of CoreDNS."""
        flags = ("--no-daemon", "--conf-file=", "--no-resolv", "--no-hosts", "--local=/#/")
        self._start("dnsmasq", *flags, "--hostsdir=/run/hosts")
        stopped, hosts = threading.Event(), Path("/run/hosts/cluster")

        def follow():
            while not stopped.wait(2):
                lines = (f"{ip} {name}.default.svc.cluster.local\n" for ip, name in self._records())
                text = "".join(sorted(lines))
                if not hosts.exists() or text != hosts.read_text():
                    hosts.write_text(text)

        thread = threading.Thread(target=follow)
        thread.start()
        self.callback(thread.join)
        self.callback(stopped.set)

    def _records(self):
        for resource in self.get("services,endpointslices"):
            metadata = resource["metadata"]
            if resource["kind"] == "Service" and resource["spec"]["clusterIP"] != "None":
                yield resource["spec"]["clusterIP"], metadata["name"]
            for endpoint in resource.get("endpoints") or ():
                if "hostname" in endpoint and endpoint["conditions"]["ready"]:
                    service = metadata["labels"]["kubernetes.io/service-name"]
                    yield endpoint["addresses"][0], f"{endpoint['hostname']}.{service}"

    def _add_storage_class(self):
        binding = {"volumeBindingMode": "WaitForFirstConsumer"}
        provisioner = "kubernetes.io/no-provisioner"
        self.create(
            "StorageClass", "local", "storage.k8s.io/v1", provisioner=provisioner, **binding
        )
        self.kubectl("annotate", "sc/local", "storageclass.kubernetes.io/is-default-class=true")

    def add_volumes(self, *names):
        node = {"key": "kubernetes.io/hostname", "operator": "In", "values": ["node1"]}
        for name in names:
            path = self.folder / name
            path.mkdir()
            spec = {
                "storageClassName": "local",
                "capacity": {"storage": "20Gi"},
                "accessModes": ["ReadWriteOnce"],
                "local": {"path": str(path)},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [node]}]}},
            }
            self.create("PersistentVolume", name, spec=spec)

    def create(self, kind, name, version="v1", **fields):
        resource = {"apiVersion": version, "kind": kind, "metadata": {"name": name}, **fields}
        self.kubectl("create", "-f-", stdin=json.dumps(resource))

    def read(self, resource):
        return json.loads(self.kubectl("get", "-o=json", resource))

    def secret(self, name="atoll"):
        data = self.read(f"secret/{name}")["data"]
        return {key: base64.b64decode(value).decode() for key, value in data.items()}

    def helm(self, *arguments, stdin=None, fails=False):
        done = subprocess.run(
            [HELM, self._config, *arguments],
            input=stdin,
            capture_output=True,
            text=True,
            timeout=3 * PATIENCE_S,
            **self._options,
        )
        assert bool(done.returncode) == fails, done.stderr + self.kubectl("events")
        return done.stderr if fails else done.stdout

    def deploy(self, values, *flags, name="atoll", fails=False):
        """Install or upgrade a release, and return Helm's output."""
        command = ("upgrade", "--install", name, CHART, "--values=-", f"--timeout={PATIENCE_S}s")
        return self.helm(*command, *flags, stdin=json.dumps(values), fails=fails)

    def atoll(self, pod, *arguments, **options):
        return self.kubectl("exec", f"atoll-{pod}", "--", "atoll", *arguments, **options)

    def ready_pods(self):
        """Return the uids of the store's pods that are in service, by their numbers."""
        return {
            int(pod["metadata"]["name"].rpartition("-")[2]): pod["metadata"]["uid"]
            for pod in self.get("pods", "-l=app.kubernetes.io/component=store")
            if "deletionTimestamp" not in pod["metadata"]
            and any(status["ready"] for status in pod["status"].get("containerStatuses", ()))
        }

    def wait_until_ready(self, count):
        wait_for(lambda: len(self.ready_pods()) == count, PATIENCE_S)

    def url(self, port=9000):
        return f"http://{self.read('service/atoll')['spec']['clusterIP']}:{port}"
