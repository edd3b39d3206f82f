"""The contract of the default plug-in under Debian's kernel, which has 802.1Q.

The guest has no network. It reads this machine's programs and this project, and writes to neither.
"""

import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = [pytest.mark.long, pytest.mark.root]

ROOT = Path(__file__).parents[2]
IMAGE = ROOT / "build" / "debian.qcow2"
"""tools/long/debian.sh builds it."""
MOUNT = "mount -t 9p -o trans=virtio,cache=loose,msize=512000,ro"
TESTS = "tests/net/test_wire_plugins.py -k 'vlans or trunk or flat or on_any_host'"
DEADLINE_S = 1800


def test_vlans_and_trunks_on_linux_bridges(tmp_path: Path) -> None:
    boot = tmp_path / "boot"
    subprocess.run(["qemu-img", "dd", "bs=1M", "count=65", f"if={IMAGE}", f"of={boot}"], check=True)
    subprocess.run(
        ["mcopy", "-i", f"{boot}@@1M", "::vmlinuz", "::initrd.img", tmp_path], check=True
    )
    shared = [tmp_path, *dict.fromkeys((str(ROOT), sys.base_prefix, "/usr"))]
    lines = (
        "export PATH=/usr/sbin:/usr/bin ATOLL_TEST_PLUGINS=linuxbridge ATOLL_IN_SANDBOX=1",
        "modprobe -a br_netfilter tun",
        *(f"mkdir -p {path}; {MOUNT} share{n} {path}" for n, path in enumerate(shared) if n),
        f"mkdir /run/netns; cd {ROOT}",
        f"{sys.executable} -m pytest -qx --color=no --tb=short -p no:cacheprovider {TESTS}",
    )
    (tmp_path / "run").write_text("\n".join(lines))
    # In a mount namespace, so that the kernel still finds its own modules below /usr.
    init = (
        f"/sbin/modprobe -a 9p 9pnet_virtio; {MOUNT} share0 /mnt; unshare -m sh /mnt/run; sleep 1"
    )
    kernel = "root=LABEL=root rw console=ttyS0 mitigations=off no_timer_check quiet panic=-1"
    command = ["qemu-system-x86_64", "-accel", "tcg", "-cpu", "Nehalem", "-m", "768", "-nodefaults"]
    command += ["-display", "none", "-serial", f"file:{tmp_path}/console", "-no-reboot"]
    command += ["-drive", f"file={IMAGE},if=virtio,snapshot=on"]
    command += ["-kernel", f"{tmp_path}/vmlinuz", "-initrd", f"{tmp_path}/initrd.img"]
    command += ["-append", f'{kernel} init=/bin/sh -- -c "{init}"']
    for number, path in enumerate(shared):
        how = "security_model=none,readonly=on,multidevs=remap"
        command += ["-virtfs", f"local,path={path},mount_tag=share{number},{how}"]
    subprocess.run(command, check=True, timeout=DEADLINE_S, stdin=subprocess.DEVNULL)
    console = (tmp_path / "console").read_text(errors="replace")
    assert "\n4 passed" in console, console
