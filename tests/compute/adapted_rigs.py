"""What stands for Xen and ESXi in tests; the adapters of disks and ports are the real ones."""

import json
import os
import shutil
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from unittest.mock import patch
from urllib.parse import urlsplit

import pytest
import trustme

from tests.compute.real_user import until
from tests.compute.rigs import LibvirtRig, QemuRig

VCSIM = Path(__file__).parents[2] / "build" / "vcsim" / "vcsim"
_IP = """#!/bin/sh
# Not every kernel has VLANs.
case "$*" in *"type vlan"*) exec {ip} link add "$3" master "$5" type veth ;; esac
exec {ip} "$@"
"""


class XenRig(LibvirtRig):
    """libvirt's QEMU, asked as Xen would be."""

    driver = "xen"

    def __init__(self, folder: Path, image: Path) -> None:
        subprocess.run(["mount", "--bind", "--make-shared", folder, folder], check=True)
        super().__init__(folder, image)
        words = {"kind": "qemu", "bus": "virtio", "disk_prefix": "vd", "nic": "virtio"}
        self._words = patch.multiple(
            "compute.driver.adapted.xen.Xen", uri="qemu:///system", **words
        )
        self._words.start()

    def close(self) -> None:
        self._words.stop()
        super().close()


class VsphereRig(QemuRig):
    """vSphere's simulator, whose machines run no code."""

    driver, boots = "vsphere", False

    def __init__(self, folder: Path, image: Path) -> None:
        if not VCSIM.exists():
            pytest.skip("vcsim is not installed; see tools/long/vcsim.sh")
        super().__init__(folder, image)
        authority, trust, key = trustme.CA(), folder / "trust.pem", folder / "server.pem"
        authority.cert_pem.write_to_path(trust)
        authority.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(key)
        command = [VCSIM, "-l", "127.0.0.1:0", "-tlscert", key, "-tlskey", key, "-vm", "0"]
        command += ["-cluster", "0", "-username", "atoll", "-password", "pässword"]
        self._simulator = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        port = urlsplit(self._simulator.stdout.readline().split()[1].partition("=")[2]).port
        self._site = {"server": "127.0.0.1", "port": port, "trust": str(trust), "user": "atoll"}
        self._site |= {"password": "pässword", "datastore": "a", "trunk": "eth1", "vlans": [7, 8]}
        self.configure()
        (folder / "guests").mkdir()
        with self.host() as host:
            host.configManager.datastoreSystem.CreateLocalDatastore("a", str(folder / "guests"))
        (folder / "ip").write_text(_IP.format(ip=shutil.which("ip")))
        (folder / "ip").chmod(0o755)
        self._path = patch.dict(os.environ, PATH=f"{folder}:{os.environ['PATH']}")
        self._path.start()

    def configure(self, **changes: object) -> None:
        """Write the driver's file."""
        lines = (f"{name} = {json.dumps(value)}" for name, value in (self._site | changes).items())
        (self._folder / "vsphere.toml").write_text("\n".join(lines))

    @contextmanager
    def session(self) -> Iterator[Any]:
        """Be vSphere's administrator."""
        from pyVim.connect import SmartConnection

        site, tls = self._site, ssl.create_default_context(cafile=self._site["trust"])
        with SmartConnection(
            "https", site["server"], site["port"], site["user"], site["password"], sslContext=tls
        ) as service:
            yield service.content

    @contextmanager
    def host(self) -> Iterator[Any]:
        """Have the ESXi host."""
        with self.session() as content:
            yield content.rootFolder.childEntity[0].hostFolder.childEntity[0].host[0]

    def kill(self, guest_id: str) -> None:
        with self.host() as host:
            (machine,) = host.vm
            machine.PowerOffVM_Task()
            until(lambda: machine.runtime.powerState == "poweredOff")
            machine.UnregisterVM()

    def close(self) -> None:
        super().close()
        self._path.stop()
        self._simulator.terminate()
        self._simulator.communicate()
