"""What a host needs to run guests, and the checks for it."""

from __future__ import annotations

import os
import platform
from pathlib import Path
from shutil import which

from atoll.host.distribution import Distribution
from atoll.host.requirements import (
    ARTIFACTS,
    Artifact,
    Condition,
    Package,
    Requirement,
    setup_command,
)
from compute.defaults.names import FIRST_IMAGE, first_image

_QEMU = ("qemu-system-x86_64", "/usr/libexec/qemu-kvm")  # RHEL has only the second
PROGRAM = next((name for name in _QEMU if which(name)), _QEMU[0])
TPM_PROGRAM = "swtpm"
LIBRARIES = ARTIFACTS / "console"
"""noVNC and xterm.js, which `atoll setup` extracts from Debian's packages."""

_TINY = Path(__file__).with_name("tiny")
_CONSOLE_SCRIPT = Path(__file__).with_name("console") / "libraries.sh"
_FIRMWARE = ("/usr/share/OVMF/OVMF_CODE*.fd", "/usr/share/edk2/*/OVMF_CODE*")
_KEYRING = "/usr/share/keyrings/debian-archive-keyring.*"
_IMAGE_TOOLS = (
    Package("images", ("mke2fs",), "e2fsprogs"),
    Package("images", ("mkfs.vfat",), "dosfstools"),
    Package("images", ("mcopy",), "mtools"),
    Package("images", ("sfdisk",), "fdisk", "util-linux"),
    Package("images", ("zstd",), "zstd"),
    Package("images", ("depmod",), "kmod"),
)
_DOWNLOAD_TOOLS = (
    Package("downloads", ("debootstrap",), "debootstrap"),
    Package("downloads", (_KEYRING,), "debian-archive-keyring", "debian-keyring"),
    Package("downloads", ("gpgv",), "gpgv", "/usr/bin/gpgv"),
    Package("downloads", ("dpkg-deb",), "dpkg"),
    Package("downloads", ("xz",), "xz-utils", "xz"),
)


def requirements(distribution: Distribution) -> list[Requirement]:
    """Return what servers and their consoles need."""
    downloads = () if distribution.codename == "bookworm" else _DOWNLOAD_TOOLS  # see unpack.sh
    sources = (_CONSOLE_SCRIPT, _TINY / "unpack.sh")
    common: list[Requirement] = [
        Package("atoll ssh", ("ssh",), "openssh-client", "openssh-clients"),
        Artifact("the browser consoles", LIBRARIES, _CONSOLE_SCRIPT, sources, downloads),
    ]
    if (machine := platform.machine()) != "x86_64":
        problem = f"they need an x86-64 host, and this is {machine}; add such a node"
        return [*common, Condition("servers", lambda: problem, is_required=False)]
    tools = (*_IMAGE_TOOLS, *downloads)
    return [
        Package("servers", _QEMU, "qemu-system-x86", "qemu-system-x86-core", "qemu-kvm-core"),
        Package("UEFI servers", _FIRMWARE, "ovmf", "edk2-ovmf"),
        Package("TPM servers", (TPM_PROGRAM,), "swtpm"),
        Package("TPM servers", ("swtpm_setup",), "swtpm-tools"),
        Package("servers without root", ("newuidmap",), "uidmap", "shadow-utils"),
        *common,
        Artifact(f"the image {FIRST_IMAGE}", first_image(), _TINY / "build.sh", (_TINY,), tools),
        Condition("user namespaces", check_user_namespaces, is_required=False),
    ]


def check_qemu() -> str:
    """Return a message if QEMU is not installed, or else an empty string."""
    if which(PROGRAM) is None:
        return f"servers need {PROGRAM}: {setup_command()}"
    return ""


def check_setup() -> str:
    """Return a message if `atoll setup` has yet to prepare this host, or else an empty string."""
    if which(PROGRAM) and first_image().exists():
        return ""
    return f"This host is not set up for servers. Run {setup_command()}, and start the cloud anew."


def check_artifacts() -> str:
    """Return a message if the default image or the consoles are not built, or an empty string."""
    paths = {f"the image {FIRST_IMAGE}": first_image(), "the browser consoles": LIBRARIES}
    missing = [title for title, path in paths.items() if not path.exists()]
    return f"to build {' and '.join(missing)}, run: {setup_command()}" if missing else ""


def check_user_namespaces(settings: Path = Path("/proc/sys")) -> str:
    """Return why an ordinary user's cloud cannot start guests, or an empty string."""
    restrictions = (  # the setting, its restricting value, and one that allows them
        ("kernel.apparmor_restrict_unprivileged_userns", "1", "0"),  # Ubuntu from 24.04 on
        ("kernel.unprivileged_userns_clone", "0", "1"),
        ("user.max_user_namespaces", "0", "10000"),
    )
    for name, restricting, allowing in restrictions if os.geteuid() else ():
        file = settings / name.replace(".", "/")
        if os.access(file, os.R_OK) and file.read_text().strip() == restricting:
            return (
                "this host restricts the user namespaces in which an ordinary user's guests run; "
                f"start the cloud with sudo, or allow them with: sysctl {name}={allowing}"
            )
    return ""
