"""A disposable copy of a Debian system that tools/long/hosts.sh has built."""

import os
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.schedule import ROOT

HOSTS = ROOT / "build" / "hosts"
DEADLINE_S = 1800
PATIENT = "--workers 1 --set supervisor.ready_deadline_s=300 --set compute.accelerator=tcg"
USER = "ada"
ORDINARY_USER = "bob"
SOURCE = "/srv/atoll"
CA_BUNDLE = "/etc/ssl/certs/ca-certificates.crt"
LOCAL_CAS = "/usr/local/share/ca-certificates"
SANDBOX = shlex.split(os.environ.get("SANDBOX", ""))
"""The argument of `make test-long`, for the steps that need no package registry."""
# The mount is moved to /, because the kernel refuses user namespaces within a plain chroot.
_ENTER = """
mount --bind "$0" "$0" && cd "$0"
mount -t proc proc proc && mount -t sysfs sys sys && mount --rbind /dev dev
mount -t tmpfs run run && mount -o mode=1777 -t tmpfs shm dev/shm
mount --move . / && exec chroot . "$@"
"""


def base_system(name):
    if os.geteuid() or not (HOSTS / name).exists():
        pytest.skip(f"{HOSTS / name} is not installed; run tools/long/hosts.sh as root")
    return HOSTS / name


def copy_sources(target):
    """Copy what a fresh clone would have, with uncommitted changes."""
    listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    for name in subprocess.check_output(listing, cwd=ROOT, text=True).split("\0"):
        if (ROOT / name).is_file() and not name.startswith("tests/released/"):
            (target / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, target / name)


class FreshSystem:
    """A system with make, git, `USER`, who may use sudo, and `ORDINARY_USER`, who may not.

    Atoll's sources are in `SOURCE`.
    """

    def __init__(self, root: Path, user: str):
        self.root, self.user = root, user

    @classmethod
    def create(cls, suite, root, user):
        subprocess.run(["cp", "-a", base_system(suite), root], check=True)
        system = cls(root, user)
        copy_sources(root / SOURCE[1:])
        for name in ("/etc/hosts", "/etc/resolv.conf", "/etc/pip.conf"):
            if Path(name).exists():
                shutil.copy(name, root / name[1:])
        # It trusts the certificates that this machine trusts, also after updates.
        shutil.copytree(LOCAL_CAS, root / LOCAL_CAS[1:], dirs_exist_ok=True)
        shutil.copy(CA_BUNDLE, root / CA_BUNDLE[1:])
        variables = {"PIP_CERT": CA_BUNDLE, "SSL_CERT_FILE": CA_BUNDLE}
        variables |= {name: os.environ[name] for name in ("PIP_INDEX_URL",) if name in os.environ}
        lines = [f"export {name}={shlex.quote(value)}\n" for name, value in variables.items()]
        (root / "etc/profile.d/tests.sh").write_text("".join(lines))
        (root / "etc/sudoers.d/tests").write_text("%sudo ALL=(ALL:ALL) NOPASSWD: ALL\n")
        add = "useradd -m -s /bin/bash"
        script = f"{add} -G sudo {USER}; {add} {ORDINARY_USER}; chown -R {user}: {SOURCE}"
        system.run(script, user="root")
        return system

    def run(self, script, *, user=None, is_online=True):
        """Run a script in a login shell, and return its output. No process outlives it.

        Args:
            is_online: if false, it has a network of its own, in which it may start a cloud.
        """
        login = ["runuser", "-l", user or self.user, "-c", f"set -eux; {script}"]
        prepare = _ENTER if is_online else f"ip link set lo up\n{_ENTER}"
        namespaces = ["--mount", "--pid", "--fork", "--kill-child", *["--net"] * (not is_online)]
        sandbox = [] if is_online else SANDBOX
        done = subprocess.run(
            [*sandbox, "unshare", *namespaces, "sh", "-ec", prepare, self.root, *login],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=DEADLINE_S,
            check=False,
        )
        assert done.returncode == 0, done.stdout[-6000:]
        return done.stdout

    def packages(self):
        listing = "dpkg-query -W -f '${db:Status-Status} ${Package}\\n' | sed -n 's/^installed //p'"
        return {line for line in self.run(listing).splitlines() if not line.startswith("+")}

    def enabled_services(self):
        links = [*self.root.glob("etc/systemd/system/*.wants/*"), *self.root.glob("etc/rc2.d/S*")]
        return {link.name for link in links}
