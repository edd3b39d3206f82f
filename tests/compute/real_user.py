"""The first user of a real cloud, by plain HTTP and ssh."""

import json
import subprocess
import time
from collections.abc import Callable
from http.client import HTTPConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from compute.defaults.names import FIRST_FLAVOR, FIRST_IMAGE, FIRST_KEY_PAIR, ssh_config
from identity.roster.folder import IdentityFolder
from net.defaults.names import FIRST_PORT

PATIENCE_S = 300
NOVA, NEUTRON, GLANCE = "/compute/v2.1", "/network/v2.0", "/image/v2"
BOOT = "cat /proc/sys/kernel/random/boot_id"
COUNT = """(n=0; until [ -e /run/stop ]; do n=$((n + 1)); echo $n >>/root/count; sync; usleep 50000
done; echo $n >/run/last) >/dev/null 2>&1 &"""
RECOUNT = """touch /run/stop; until [ -s /run/last ]; do sleep 1; done
echo 3 >/proc/sys/vm/drop_caches; seq $(cat /run/last) | diff -a - /root/count 2>&1 | wc -l"""
"""Ends the writes of `COUNT`, and prints 0 if the disk has exactly those."""


def until(find: Callable[[], Any], patience_s: float = PATIENCE_S, pause_s: float = 0.5) -> Any:
    """Return what is found, once that is anything."""
    deadline = time.monotonic() + patience_s
    while not (found := find()):
        assert time.monotonic() < deadline, "waited in vain"
        time.sleep(pause_s)
    return found


class User:
    """The administrator of the demo project."""

    def __init__(self, data: Path) -> None:
        self._data = data
        auth = json.loads(IdentityFolder(data).clouds.read_text())["clouds"]["atoll"]["auth"]
        self._address = urlsplit(auth["auth_url"]).netloc
        self._token, domain = "", {"domain": {"id": "default"}}
        user = {"name": auth["username"], "password": auth["password"], **domain}
        identity = {"methods": ["password"], "password": {"user": user}}
        scope = {"project": {"name": auth["project_name"], **domain}}
        told = self.ask("POST", "/v3/auth/tokens", {"auth": {"identity": identity, "scope": scope}})
        self.cinder = f"/volume/v3/{told['token']['project']['id']}"

    def ask(self, method: str, path: str, body: object = None, version: str = "2.1") -> Any:
        """Return the answer to what must succeed."""
        connection = HTTPConnection(self._address, timeout=PATIENCE_S)
        headers = {"x-auth-token": self._token, "content-type": "application/json"}
        if version.startswith("3."):
            headers["openstack-api-version"] = f"volume {version}"
        else:
            headers["x-openstack-nova-api-version"] = version
        if version.startswith("3."):
            headers["openstack-api-version"] = f"volume {version}"
        try:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            answer = connection.getresponse()
            text = answer.read()
        finally:
            connection.close()
        assert answer.status < 300, (method, path, text)
        self._token = answer.getheader("x-subject-token", self._token)
        return json.loads(text) if text else None

    def named(self, path: str, name: str) -> Any:
        """Return the entry of a listing that has a name, once there is one."""
        kind = path.rpartition("/")[2].partition("?")[0]
        return until(lambda: [one for one in self.ask("GET", path)[kind] if one["name"] == name])[0]

    def flavor(self, name: str, vcpus: int, ram: int, disk: int = 1, **specs: str) -> str:
        """Return the id of a new flavor."""
        asked = {"flavor": {"name": name, "id": name, "vcpus": vcpus, "ram": ram, "disk": disk}}
        self.ask("POST", f"{NOVA}/flavors", asked)
        self.ask("POST", f"{NOVA}/flavors/{name}/os-extra_specs", {"extra_specs": specs})
        return name

    def hosts_up(self) -> set[str]:
        """Return the hosts that can take servers."""
        services = self.ask("GET", f"{NOVA}/os-services?binary=nova-compute")["services"]
        return {one["host"] for one in services if one["state"] == "up"}

    def create(self, name: str = FIRST_PORT, **facts: object) -> str:
        """Have a server made; return its id."""
        server = self.describe(name) | facts
        return self.ask("POST", f"{NOVA}/servers", {"server": server})["server"]["id"]

    def describe(self, name: str = FIRST_PORT) -> dict[str, object]:
        """Return a small server on the port of its name, to which a floating IP leads."""
        port = self.named(f"{NEUTRON}/ports", FIRST_PORT)
        if name != FIRST_PORT:
            alike = {key: port[key] for key in ("network_id", "security_groups")}
            port = self.ask("POST", f"{NEUTRON}/ports", {"port": {"name": name, **alike}})["port"]
            outside = self._floating(FIRST_PORT)["floating_network_id"]
            floating = {"floating_network_id": outside, "port_id": port["id"]}
            self.ask("POST", f"{NEUTRON}/floatingips", {"floatingip": floating})
        return {
            "name": name,
            "imageRef": self.named(f"{GLANCE}/images?status=active", FIRST_IMAGE)["id"],
            "flavorRef": self.named(f"{NOVA}/flavors", FIRST_FLAVOR)["id"],
            "key_name": FIRST_KEY_PAIR,
            "networks": [{"port": port["id"]}],
        }

    def show(self, server_id: str) -> Any:
        """Return a server that has not failed."""
        server = self.ask("GET", f"{NOVA}/servers/{server_id}?with_first_boot=true")["server"]
        assert server["status"] != "ERROR", server.get("fault")
        return server

    def act(self, server_id: str, action: str, facts: object = None) -> Any:
        """Do something to a server."""
        return self.ask("POST", f"{NOVA}/servers/{server_id}/action", {action: facts})

    def becomes(self, server_id: str, status: str = "ACTIVE") -> str:
        """Return the host of a server, once it has a status and nothing is being done to it."""

        def settled() -> Any:
            server = self.show(server_id)
            return server["status"] == status and not server["OS-EXT-STS:task_state"] and server

        return until(settled)["OS-EXT-SRV-ATTR:host"]

    def migrate_live(self, server_id: str, host: str, status: str = "ACTIVE") -> None:
        """Have a server on another host, without a reboot."""
        asked = {"host": host, "block_migration": False, "disk_over_commit": False}
        self.act(server_id, "os-migrateLive", asked)
        actions = f"{NOVA}/servers/{server_id}/os-instance-actions"
        assert self.becomes(server_id, status) == host, self.ask("GET", actions)

    def address(self, name: str = FIRST_PORT) -> str:
        """Return the floating IP of a server."""
        return self._floating(name)["floating_ip_address"]

    def first_boot(self, server_id: str, patience_s: float = PATIENCE_S) -> Any:
        """Return how the first boot of a server ended."""

        def ended() -> Any:
            told = self.show(server_id)["atoll:first_boot"] or {}
            return told.get("state") in ("done", "failed") and told

        return until(ended, patience_s)

    def ssh(self, name: str = FIRST_PORT, user: str = "root") -> list[str]:
        """Return the command that logs in to a server, once that is possible."""
        address = self.address(name)
        options = ("-F", str(ssh_config(self._data)), "-o", f"HostName={address}", "-l", user)
        return ["ssh", *options, FIRST_PORT]

    def inside(self, command: str, name: str = FIRST_PORT, user: str = "root") -> str:
        """Return what a command prints in a server."""
        words = [*self.ssh(name, user), command]
        done = subprocess.run(words, capture_output=True, text=True, timeout=PATIENCE_S)
        assert done.returncode == 0, (command, done.stdout, done.stderr)
        return done.stdout.strip()

    def _floating(self, name: str) -> Any:
        path = f"{NEUTRON}/floatingips?port_id={self.named(f'{NEUTRON}/ports', name)['id']}"
        return until(lambda: self.ask("GET", path)["floatingips"])[0]
