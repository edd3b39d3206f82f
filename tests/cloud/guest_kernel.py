"""Runs this machine's programs on a kernel with NBD and NFS, which tools/long/volumes.sh builds."""

import subprocess
from pathlib import Path

KERNEL = Path(__file__).parents[2] / "build" / "kernel"
ENVIRONMENT = {
    "PATH": f"/usr/bin:/usr/sbin:{KERNEL}/bin:{KERNEL}/sbin:{KERNEL}/usr/sbin",
    "LD_LIBRARY_PATH": f"{KERNEL}/lib/x86_64-linux-gnu:{KERNEL}/usr/lib/x86_64-linux-gnu",
}
DEADLINE_S = 1500


def run_in_guest(script: str, shared: Path, *qemu_options: str) -> None:
    """Run shell commands, which have to succeed.

    They can read this machine's files, and write to `shared`, which is /mnt there. This machine's
    loopback address is 10.0.2.2.
    """
    exports = "".join(f"export {name}='{value}'\n" for name, value in ENVIRONMENT.items())
    (shared / "script").write_text(exports + script)
    (shared / "status").touch()
    command = (
        *("qemu-system-x86_64", "-accel", "tcg", "-cpu", "Nehalem", "-m", "768", "-nodefaults"),
        *("-no-reboot", "-display", "none", "-serial", f"file:{shared}/console"),
        *("-kernel", KERNEL / "vmlinuz", "-initrd", KERNEL / "initrd"),
        *("-append", "console=ttyS0 quiet panic=-1 mitigations=off no_timer_check nokaslr"),
        *("-virtfs", "local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap"),
        *("-virtfs", f"local,path={shared},mount_tag=shared,security_model=none"),
        *("-nic", "user,model=virtio-net-pci,ipv6=off"),
        *qemu_options,
    )
    subprocess.run(command, timeout=DEADLINE_S, check=True)
    said = (shared / "console").read_text(errors="replace").partition("Kernel panic")[0]
    assert (shared / "status").read_text() == "0\n", said
