"""A real Kubernetes of one node, for a sandbox. It changes no cgroup or sysctl of the machine."""

import hashlib
import json
import os
import subprocess
import tarfile
from contextlib import ExitStack

import trustme

from tests.cloud.running_cloud import wait_for
from tests.cloud.volume_commands import run
from tests.storage.csi.driver import PROGRAMS

ADDRESS = "192.0.2.1"
IMAGE = "localhost/busybox:1"
ISOLATE = f"""
for folder in /var/lib /var/log; do mount -t tmpfs tmpfs $folder; done
mkdir -p /var/lib/kubelet /run/cni
mount --bind /proc/sys /proc/sys
for path in /proc/sys $(findmnt -Rrn -o TARGET /sys/fs/cgroup); do
    mount -o remount,bind,ro $path
done
# The kubelet insists on setting these, so it gets copies.
for name in vm/overcommit_memory vm/panic_on_oom kernel/panic kernel/panic_on_oops; do
    cat /proc/sys/$name >/run/$(basename $name)
    mount --bind /run/$(basename $name) /proc/sys/$name
done
mount --make-rshared /
ip address add {ADDRESS} dev lo
echo '{{"cniVersion": "0.3.1", "name": "unused", "type": "loopback"}}' >/run/cni/unused.conf
"""
CONTAINERD = """
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{image}"
disable_cgroup = true
disable_apparmor = true
restrict_oom_score_adj = true
cni = {{conf_dir = "/run/cni", bin_dir = "{programs}/debian/usr/lib/cni"}}
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
options = {{BinaryName = "{folder}/runc"}}
"""
KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "featureGates": {"KubeletInUserNamespace": True},  # which tolerates missing privileges
    "cgroupsPerQOS": False,
    "enforceNodeAllocatable": [],
    "failSwapOn": False,
    "evictionHard": {"memory.available": "1Mi"},
    "localStorageCapacityIsolation": False,
    "makeIPTablesUtilChains": False,
    "volumePluginDir": "/var/lib/kubelet/flex",
    "resolvConf": "",
}


class Kubernetes(ExitStack):
    """Its processes, whose logs are in a folder."""

    def __init__(self, folder):
        super().__init__()
        self.folder = folder
        self._config = f"--kubeconfig={folder}/kubeconfig"
        path = f"{PROGRAMS}/conda/bin:{PROGRAMS}/debian/usr/bin:{os.environ['PATH']}"
        self._options = {"cwd": folder, "env": {"PATH": path, "HOME": str(folder)}}

    def _start(self, *command):
        with (self.folder / f"{command[0]}.log").open("w") as log:
            process = subprocess.Popen(command, stdout=log, stderr=log, **self._options)
        self.callback(self.enter_context(process).kill)

    def _run(self, *command, stdin=None, check=True):
        done = subprocess.run(
            command, input=stdin, capture_output=True, text=True, timeout=300, **self._options
        )
        assert not (check and done.returncode), done.stderr
        return done.stdout

    def kubectl(self, *arguments, **options):
        return self._run("kubectl", self._config, *arguments, **options)

    def get(self, *arguments):
        return json.loads(self.kubectl("get", "-o", "json", *arguments))["items"]

    def start_api(self):
        authority = trustme.CA()
        authority.cert_pem.write_to_path(self.folder / "ca.pem")
        server = authority.issue_cert("127.0.0.1").private_key_and_cert_chain_pem
        server.write_to_path(self.folder / "server.pem")
        (self.folder / "tokens").write_text("secret,admin,admin,system:masters\n")
        cluster = {"server": "https://127.0.0.1:6443", "certificate-authority": "ca.pem"}
        config = {
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": "secret"}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        (self.folder / "kubeconfig").write_text(json.dumps(config))
        self._start("etcd", "--data-dir=/run/etcd")
        keys = ("tls-cert", "tls-private-key", "service-account-key", "service-account-signing-key")
        self._start(
            "kube-apiserver",
            *(f"--{key}-file=server.pem" for key in keys),
            *("--etcd-servers=http://127.0.0.1:2379", f"--advertise-address={ADDRESS}"),
            *("--service-account-issuer=test", "--token-auth-file=tokens"),
            *("--authorization-mode=RBAC", "--allow-privileged"),
            "--kubelet-preferred-address-types=InternalIP",
        )
        wait_for(lambda: self.kubectl("get", "--raw=/readyz", check=False) == "ok", 120)

    def start_node(self, **kubelet):
        folder = self.folder
        run("sh", "-ec", ISOLATE)
        runc = f'#!/bin/sh\nexec {PROGRAMS}/debian/usr/sbin/runc --rootless=true "$@"\n'
        (folder / "runc").write_text(runc)
        (folder / "runc").chmod(0o755)
        config = CONTAINERD.format(image=IMAGE, folder=folder, programs=PROGRAMS)
        (folder / "containerd.toml").write_text(config)
        (folder / "kubelet.json").write_text(json.dumps(KUBELET | kubelet))
        self._start("containerd", "--config=containerd.toml")
        for program in ("kube-controller-manager", "kube-scheduler"):
            self._start(program, self._config, "--leader-elect=false", "--secure-port=0")
        _write_image(folder)
        self._run("ctr", "--connect-timeout=60s", "-n=k8s.io", "images", "import", "image.tar")
        flags = ("--config=kubelet.json", "--hostname-override=node1", f"--node-ip={ADDRESS}")
        self._start("kubelet", self._config, *flags)


def _write_image(folder):
    """Write an image with only /busybox, into which this machine's /usr can be mounted."""
    with tarfile.open(folder / "layer.tar", "w") as layer:
        layer.add(next(PROGRAMS.glob("debian/**/bin/busybox")), "busybox")
        for name in ("bin", "sbin", "lib", "lib64"):
            link = tarfile.TarInfo(name)
            link.type, link.linkname = tarfile.SYMTYPE, f"usr/{name}"
            layer.addfile(link)
    digest = hashlib.sha256((folder / "layer.tar").read_bytes()).hexdigest()
    config = {
        "os": "linux",
        "architecture": run("dpkg", "--print-architecture").strip(),
        "config": {"Entrypoint": ["/busybox", "sleep", "86400"]},
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]},
    }
    manifest = [{"Config": "config.json", "RepoTags": [IMAGE], "Layers": ["layer.tar"]}]
    (folder / "config.json").write_text(json.dumps(config))
    (folder / "manifest.json").write_text(json.dumps(manifest))
    with tarfile.open(folder / "image.tar", "w") as image:
        for name in ("layer.tar", "config.json", "manifest.json"):
            image.add(folder / name, name)
