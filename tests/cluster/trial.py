"""A cluster with a guest, whose machines fail one at a time."""

import math
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from atoll.agent.liveness import FENCE_S
from net.defaults.names import FIRST_PORT
from tests.cluster.machines import NAMES, Machine, active_of
from tests.cluster.recording_client import PASSWORD, RecordingClient, log_in, request
from tests.compute.real_user import NEUTRON, NOVA, User, until

FAULTS = {
    "kill": (Machine.power_off, Machine.power_on),
    "freeze": (Machine.freeze, Machine.thaw),
    "cut": (Machine.cut_off, Machine.reconnect),
}
BEAT = """echo 'while :; do cat /proc/sys/kernel/random/boot_id >>/root/boots; sync; usleep 500000
done' >/root/beat; echo '::respawn:/bin/sh /root/beat' >>/etc/inittab; sync; kill -HUP 1"""
"""Makes the guest write the ID of each boot to its disk twice a second."""


class GuestWatch:
    """Looks from outside whether two processes run the same server.

    A host that thaws needs `FENCE_S` to freeze its old guests. Their disks are fenced meanwhile.
    """

    def __init__(self) -> None:
        self.duplicates: set[tuple[str, str]] = set()
        self.excused_until_s = 0.0

    @contextmanager
    def running(self) -> Iterator[None]:
        stop = threading.Event()

        def run() -> None:
            while not stop.wait(0.5):
                twice = [id_ for id_, copies in running_guests().items() if copies > 1]
                if time.monotonic() > self.excused_until_s:
                    self.duplicates |= {(id_, time.strftime("%X")) for id_ in twice}

        thread = threading.Thread(target=run)
        thread.start()
        try:
            yield
        finally:
            stop.set()
            thread.join()


def running_guests() -> Counter[str]:
    """Count the QEMU processes of each server that are neither stopped nor dead."""
    guests: Counter[str] = Counter()
    for path in Path("/proc").glob("[0-9]*"):
        with suppress(OSError, ValueError):
            name, _, rest = (path / "stat").read_text().rpartition(") ")
            if "(qemu-system" in name and rest[0] not in "TZX":
                words = (path / "cmdline").read_text().split("\0")
                guests[words[words.index("-uuid") + 1]] += 1
    return guests


class Trial:
    """A cluster with one lasting guest, and a client that changes everything else."""

    def __init__(self, machines: list[Machine]) -> None:
        self.machines, self.watch = machines, GuestWatch()
        user = User(machines[0].folder.root)
        until(lambda: user.hosts_up() == set(NAMES))
        self.server_id = user.create(availability_zone=f"nova:{active_of(machines).name}")
        user.becomes(self.server_id)
        self._ssh = user.ssh()
        self._ssh[1:1] = ["-o", "ConnectTimeout=5", "-o", "ConnectionAttempts=1"]
        self._token = log_in(machines[0]).token
        network_id = user.named(f"{NEUTRON}/ports", FIRST_PORT)["network_id"]
        server = {key: user.describe()[key] for key in ("imageRef", "flavorRef")}
        kinds = {
            "user": ("/v3/users", {"password": PASSWORD}, 6),
            "port": (f"{NEUTRON}/ports", {"network_id": network_id}, 10),
            "volume": (f"{user.cinder}/volumes", {"size": 1}, 3),
            "server": (f"{NOVA}/servers", {**server, "networks": "none"}, 1),
        }
        self.client = RecordingClient(machines, kinds)
        self.inside(BEAT)

    def inside(self, command: str) -> str:
        """Run a command in the guest, once it answers on its floating IP."""

        def attempt() -> list[str]:
            with suppress(subprocess.TimeoutExpired):
                done = subprocess.run(
                    [*self._ssh, command], capture_output=True, text=True, timeout=30
                )
                return [done.stdout] * (done.returncode == 0)
            return []

        return until(attempt, 150)[0]

    def host_of_guest(self, machine: Machine) -> str:
        """Return where the guest runs; empty while it is being moved, or without an answer."""
        path = f"{NOVA}/servers/{self.server_id}"
        status, body, _ = request(machine.address, "GET", path, None, self._token)
        server = body["server"] if status == 200 else {"status": ""}
        assert server["status"] != "ERROR", server["fault"]
        is_running = server["status"] == "ACTIVE" and not server["OS-EXT-STS:task_state"]
        return server["OS-EXT-SRV-ATTR:host"] if is_running else ""

    def strike(self, victim: Machine, fault: str) -> tuple[float, float]:
        """Fail a machine until the others have replaced it, and bring it back.

        Returns:
            The seconds until a token was issued, and until the victim's guest ran elsewhere.
        """
        start, end = FAULTS[fault]
        survivor = next(one for one in self.machines if one is not victim)
        host = until(lambda: self.host_of_guest(survivor))
        started_s = time.monotonic()
        start(victim)
        until(lambda: log_in(survivor, timeout_s=30).status == 201, 120, pause_s=0.1)
        token_s, guest_s = time.monotonic() - started_s, 0.0
        if host == victim.name:
            until(lambda: self.host_of_guest(survivor) not in ("", host), 180)
            guest_s = time.monotonic() - started_s
        if fault != "freeze":  # a router stays on a host whose kernel answers
            self.inside("true")
        time.sleep(max(0, started_s + 20 - time.monotonic()))  # longer than any lease
        if fault == "freeze":
            self.watch.excused_until_s = math.inf
        end(victim)
        if fault == "freeze":
            self.watch.excused_until_s = time.monotonic() + FENCE_S
        active_of(self.machines)
        until(lambda: User(survivor.folder.root).hosts_up() == set(NAMES))
        assert host in (victim.name, until(lambda: self.host_of_guest(survivor)))
        self.inside("true")
        return token_s, guest_s
