"""`atoll setup` and `atoll doctor`, with a package manager in memory; tests/hosts has real ones."""

import json
import os
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from atoll.errors import OperatorError
from atoll.host import changes, cli, packages
from atoll.host.changes import Host
from atoll.host.collisions import FOLDERS, find_collision
from atoll.host.distribution import Distribution, Family
from atoll.host.requirements import Artifact, Condition, Package
from atoll.world import real_world
from compute import preflight
from net.preflight import MODULES, check_modules
from tests.project.source_tree import LAYERS


class FolderInstaller:
    """Installs a package, and one dependency of it, as files in a folder."""

    def __init__(self, folder):
        self.folder, self.broken = folder, ""
        folder.mkdir()

    def installed(self):
        return {path.name for path in self.folder.iterdir()}

    def install(self, names):
        for name in names:
            (self.folder / f"lib{name}").touch()
            if name == self.broken:
                raise OperatorError(f"{name} is broken")
            (self.folder / name).touch()

    def remove(self, names):
        for name in names:
            (self.folder / name).unlink()


@pytest.fixture
def host(tmp_path, monkeypatch):
    installer, users = FolderInstaller(tmp_path / "packages"), set()
    (installer.folder / "old").touch()
    script = tmp_path / "build.sh"
    script.touch()

    def package(name):
        return Package("tests", (str(installer.folder / name),), name)

    def run(program, *arguments, owner=None):
        if program == "sh":
            if script.read_text():
                raise OperatorError(f"sh failed with status 1: {script.read_text()}")
            Path(arguments[1]).touch()
        else:
            (users.add if program == "useradd" else users.remove)(arguments[-1])

    image = Artifact("the image", tmp_path / "image", script, (script,), (package("tool"),))
    host = Host(
        Distribution("Sample 1", Family.DEBIAN),
        installer,
        [package("old"), package("new"), image],
        real_world().disk,
        tmp_path / "state" / "journal.json",
    )
    monkeypatch.setattr(changes, "run", run)
    monkeypatch.setattr(changes, "has_user", lambda: bool(users))
    monkeypatch.setattr("atoll.host.diagnosis.has_user", lambda: bool(users))
    monkeypatch.setattr(cli, "this_host", lambda: host)
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr("storage.preflight.resolve", lambda _name: ["127.0.0.1"])
    return host


def setup(*flags, answer=None):
    options = {"input": answer, "catch_exceptions": False}
    return CliRunner().invoke(cli.setup, flags, **options).output


def doctor():
    result = CliRunner().invoke(cli.doctor, ["--json"], catch_exceptions=False)
    return result.exit_code, {row["check"]: row for row in json.loads(result.output)}


def test_one_round_satisfies_the_doctor_and_undo_reverts_it(host, tmp_path):
    before = set(tmp_path.rglob("*"))
    status, findings = doctor()
    assert (status, findings["tests: old"]["status"]) == (1, "ok")
    assert findings["tests: new"]["detail"].endswith("atoll setup")
    assert "1. install, without enabling any service: new tool\n" in setup(answer="y\n")
    status, findings = doctor()
    assert (status, {row["status"] for row in findings.values()}) == (0, {"ok"})
    assert setup() == "this host is already set up\n"
    assert ": libnew libtool new tool\n" in setup("--undo", "--yes")
    assert (set(tmp_path.rglob("*")), changes.has_user()) == (before, False)
    assert setup("--undo") == "nothing to undo\n"


@pytest.mark.parametrize(("answer", "message"), [("n\n", "nothing was changed"), ("", "--yes")])
def test_nothing_changes_without_consent(host, answer, message):
    assert "create the system user" in setup("--dry-run")
    with pytest.raises(OperatorError, match=message):
        setup(answer=answer)
    assert (host.installer.installed(), changes.has_user()) == ({"old"}, False)


def test_a_failed_installation_can_be_undone(host):
    host.installer.broken = "tool"
    with pytest.raises(OperatorError, match="tool is broken"):
        setup("--yes")
    setup("--undo", "--yes")
    assert host.installer.installed() == {"old"}


def test_an_image_that_cannot_be_built_is_an_error(host, tmp_path):
    (tmp_path / "build.sh").write_text("no space left")
    with pytest.raises(OperatorError, match=r"^cannot build the image: no space left$"):
        setup("--yes")


def test_an_upgrade_rebuilds_the_image(host, tmp_path):
    setup("--yes", "--no-user")
    os.utime(tmp_path / "image", (0, 0))
    assert doctor()[1]["the image"]["status"] == "warning"
    assert "1. build the image" in setup("--dry-run", "--no-user")
    with pytest.raises(click.UsageError):
        cli.setup.main(["--undo", "--no-user"], standalone_mode=False)


def test_an_unknown_distribution_gets_the_list(host):
    with pytest.raises(OperatorError, match="equivalents of Debian's new tool,"):
        replace(host, installer=None, distribution=Distribution("Arch", None)).plan_setup()


def test_only_a_required_condition_fails_the_doctor(host):
    host.requirements[:] = [Condition("speed", lambda: "slow", is_required=False)]
    assert doctor()[0] == 0
    host.requirements.append(Condition("kernel", lambda: "too old"))
    assert doctor()[0] == 1


@pytest.mark.parametrize(
    "text",
    [
        "{",
        "[]",
        '{"format": 2}',
        '{"format": 1, "packages": ["--force"], "has_user": false}',
        '{"format": 1, "packages": "old", "has_user": false}',
    ],
)
def test_a_damaged_journal_changes_nothing(host, text):
    host.journal.parent.mkdir()
    host.journal.write_text(text)
    for flags in (("--yes",), ("--yes", "--undo")):
        with pytest.raises(OperatorError, match=r"journal\.json"):
            setup(*flags)
    assert host.installer.installed() == {"old"}


def test_the_first_format_of_the_journal_is_read(host):
    host.journal.parent.mkdir()
    host.journal.write_text('{"format": 1, "packages": ["old", "gone"], "has_user": false}')
    setup("--undo", "--yes")
    assert host.installer.installed() == set()


@pytest.mark.parametrize(
    ("release", "qemu", "needs_debootstrap"),
    [
        ({"ID": "debian", "VERSION_CODENAME": "bookworm"}, "qemu-system-x86", False),
        ({"ID": "ubuntu", "ID_LIKE": "debian"}, "qemu-system-x86", True),
        ({"ID": "linuxmint", "ID_LIKE": "ubuntu"}, "qemu-system-x86", True),
        ({"ID": "fedora"}, "qemu-system-x86-core", True),
        ({"ID": "rhel", "ID_LIKE": "fedora"}, "qemu-kvm-core", True),
        ({"ID": "rocky", "ID_LIKE": "rhel centos fedora"}, "qemu-kvm-core", True),
    ],
)
def test_packages_by_distribution(monkeypatch, release, qemu, needs_debootstrap):
    monkeypatch.setattr("platform.machine", lambda: "x86_64")
    distribution = Distribution.parse(release)
    first, *others = preflight.requirements(distribution)
    tools = [tool.debian for entry in others for tool in getattr(entry, "tools", ())]
    assert distribution.family is not None
    assert first.name_in(distribution.family) == qemu
    assert ("debootstrap" in tools) == needs_debootstrap


def test_apt_keeps_protected_packages_and_what_a_later_one_needs(monkeypatch):
    removed = []

    def run(*command, variables=None):
        if "--simulate" not in command:
            removed.extend(command[command.index("remove") + 1 :] if "remove" in command else ())
            return ""
        if "autoremove" in command:
            return "Remv haproxy [2]\nRemv orphan [1]\n"
        return "Remv haproxy [2]\n" + "Remv qemu [7]\nRemv libvirt [9]\n" * ("qemu" in command)

    monkeypatch.setattr(packages, "run", run)
    packages.Apt().remove(["e2fsprogs", "haproxy", "qemu"])
    assert removed == ["haproxy"]


def test_ubuntus_restriction_concerns_only_ordinary_users(monkeypatch, tmp_path):
    (tmp_path / "kernel").mkdir()
    (tmp_path / "kernel" / "apparmor_restrict_unprivileged_userns").write_text("1\n")
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    assert preflight.check_user_namespaces(tmp_path) == ""
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    assert preflight.check_user_namespaces(tmp_path).endswith("unprivileged_userns=0")


def test_a_missing_kernel_module_is_named(tmp_path):
    folder = tmp_path / os.uname().release
    folder.mkdir()
    (folder / "modules.builtin").write_text("kernel/drivers/net/tun.ko\n")
    names = set(MODULES) - {"tun", "br_netfilter"}
    (folder / "modules.dep").write_text("".join(f"kernel/{name}.ko.xz:\n" for name in names))
    assert " lacks br_netfilter; " in check_modules(tmp_path, tmp_path / "loaded")


@pytest.mark.process
def test_setup_runs_before_atoll_is_built():
    """tools/install.sh starts it when only these packages and their dependencies are installed."""
    early = {"click", "trio", "typing_extensions", "attr", "attrs", "idna", "outcome", "sniffio"}
    early |= {"sortedcontainers", "cffi", "_cffi_backend", "atoll", "net", "volume", "compute"}
    program = """
import sys
before = set(sys.modules)
from atoll.cli import cli
cli.main(["setup", "--dry-run"], standalone_mode=False)
print(*{name.partition(".")[0] for name in set(sys.modules) - before} - sys.stdlib_module_names)
"""
    output = subprocess.check_output([sys.executable, "-c", program], text=True)
    assert set(output.splitlines()[-1].split()) <= early


def install(site, package, names, text):
    """Write what an installer would."""
    for name in names:
        (site / name).mkdir(parents=True, exist_ok=True)
        (site / name / "__init__.py").write_text(text)
    (site / f"{package}.dist-info").mkdir()
    rows = [f"{name}/__init__.py,sha256=x,{len(text)}\n" for name in names]
    (site / f"{package}.dist-info" / "RECORD").write_text("".join(rows))


def test_all_folders_are_checked_for_collisions():
    assert {"atoll", *FOLDERS} == set(LAYERS)


def test_a_package_that_overwrites_a_folder_is_named(tmp_path):
    install(tmp_path, "identity-0.9", ["identity"], "# overwritten by Atoll, which works")
    install(tmp_path, "atoll-0.1.0", FOLDERS, "# Atoll")
    (tmp_path / "net" / "__init__.py").write_text("# patched by the operator")
    assert find_collision(tmp_path, [str(tmp_path)]) == ""
    install(tmp_path, "ring-0.10.1", ["ring"], "# a cache")
    line = find_collision(tmp_path, [str(tmp_path)])
    assert line.startswith("the package ring 0.10.1 replaces Atoll's module ring; install Atoll")
    (tmp_path / "ring" / "__init__.py").unlink()
    assert "ring/__init__.py was deleted" in find_collision(tmp_path, [str(tmp_path)])


def test_a_package_that_shadows_a_checkout_is_named(tmp_path):
    checkout, site = tmp_path / "checkout", tmp_path / "site"
    install(checkout, "sources", FOLDERS, "")
    install(site, "image-1.5", ["image"], "")
    assert "package image 1.5 replaces" in find_collision(checkout, [str(site), str(checkout)])


def test_the_doctor_warns_if_s3_control_does_not_resolve(host, tmp_path, monkeypatch):
    monkeypatch.setenv("ATOLL_DATA", str(tmp_path))
    monkeypatch.setattr(
        "storage.preflight.resolve", lambda name: ["192.0.2.1"] * (name == "c.example")
    )
    lines = "ST_USER=111122223333:ann\nAWS_ENDPOINT_URL_S3_CONTROL=https://c.example:8080"
    (tmp_path / "credentials.env").write_text(lines)
    finding = doctor()[1]["S3 Control's host name"]
    assert finding["status"] == "warning"
    assert finding["detail"].endswith("192.0.2.1 111122223333.c.example")
