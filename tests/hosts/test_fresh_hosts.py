"""From a fresh Debian system to a server that uploads to a bucket, by the README's commands."""

import itertools
import re
import shutil

import pytest

from atoll import __version__
from tests.hosts.fresh_system import ORDINARY_USER, PATIENT, SOURCE, USER, FreshSystem
from tests.pages import README, README_TRIAL, matches, section_of, steps_of

pytestmark = [pytest.mark.long, pytest.mark.process, pytest.mark.root]

FIRST_SERVER = f"{SOURCE}/tests/hosts/first_server.sh"
FORWARDING = "/proc/sys/net/ipv4/ip_forward"
KEPT = {"e2fsprogs", "libext2fs2t64", "libext2fs2", "libss2", "libcom-err2", "logsave", "adduser"}
"""apt does not remove these automatically: e2fsprogs with its dependencies, and adduser."""
PACKAGES = {
    "wheel": (
        f"python3 -m venv builder; builder/bin/pip -q wheel --no-deps {SOURCE}",
        "./atoll-*.whl",
    ),
    "git": (
        (
            f"sudo sh -ec 'cp -r {SOURCE} /srv/git; cd /srv/git; git init -q; git add -A;"
            " git -c user.name=t -c user.email=t@example.org commit -qm t'"
        ),
        "git+file://localhost/srv/git",  # pipx 1.1 needs a host name
    ),
}
"""How to build each, and what to give pipx."""
CASES = [
    *itertools.product(("bookworm", "trixie"), ("root", USER), ("checkout", "wheel")),
    ("bookworm", USER, "git"),
    ("sid", "root", "checkout"),
]


@pytest.mark.parametrize(("suite", "user", "source"), CASES)
def test_a_newcomer_gets_a_server(suite, user, source, tmp_path):
    system = FreshSystem.create(suite, tmp_path / "system", user)
    if source == "checkout":
        from_checkout(system)
    else:
        from_package(system, *PACKAGES[source])
    shutil.rmtree(system.root)  # over a gigabyte; kept after a failure


def test_the_quick_trial_works_as_printed(tmp_path):
    readme = README.read_text()
    (install,) = re.findall(r"```sh\n(.*?)```", section_of(readme, README_TRIAL[0]), re.DOTALL)
    steps = [*steps_of(readme, *README_TRIAL), ("", "atoll down", "stopped")]
    _, commands, outputs = zip(*steps, strict=True)
    system = FreshSystem.create("bookworm", tmp_path / "system", USER)
    system.run("sudo apt-get -qq update")
    for build, package in (("", "."), *PACKAGES.values()):
        script = install.replace("install . ", f"install {package} ")
        system.run(f"cd {SOURCE}\n{build}\nsudo chown -R {USER} /srv")  # git checks the owner
        system.run(f"cd {SOURCE}\n{script}atoll version | grep -Fx 'atoll {__version__}'")
        output = system.run("\n".join(("set +x", *commands)), is_online=False)
        assert "slower, interpreted build" in output
        assert matches("…".join(("", *(one.strip() for one in outputs))), output), output
        system.run(f"pipx uninstall atoll; rm -rf atoll-data {SOURCE}/builder")
    shutil.rmtree(system.root)


def test_an_ordinary_user_gets_a_store(tmp_path):
    system = FreshSystem.create("bookworm", tmp_path / "system", ORDINARY_USER)
    refusal = system.run(f"cd {SOURCE}; ! make up")
    system.run(re.search("Run as root: (.*)", refusal)[1], user="root")
    packages = system.packages()
    system.run(f"cd {SOURCE}; make install", user="root")  # what `make test` needs
    assert system.packages() == packages
    system.run(f"cd {SOURCE}; make clean", user="root")
    system.run(f"cd {SOURCE}; make install")
    script = f"""
        cd {SOURCE}; make up ARGS='{PATIENT}'; . atoll-data/credentials.env
        .venv/bin/python tests/hosts/s3_request.py send PUT $AWS_ENDPOINT_URL/photos
        make down
    """
    output = system.run(script, is_online=False)
    assert matches("…Dashboard …# This is the store and its console. To add servers…", output)
    shutil.rmtree(system.root)


def use_cloud(system, up, down, environment):
    sudo = "" if system.user == "root" else "sudo"
    script = f"""
        echo 0 | {sudo} tee {FORWARDING}
        {up}
        {FIRST_SERVER} {environment}/bin/atoll {environment}/bin/python
        {down}
        grep -x 0 {FORWARDING}
    """
    system.run(script, is_online=False)


def from_checkout(system):
    services = system.enabled_services()
    # `make up` would do this too, but the cloud must start in a network without a way out.
    system.run(f"cd {SOURCE}; make setup; .venv/bin/atoll doctor")
    assert system.enabled_services() == services
    use_cloud(system, f"cd {SOURCE}; make up ARGS='{PATIENT}'", "make down", f"{SOURCE}/.venv")
    system.run(f'cd {SOURCE}; [ -z "$(find . -path ./atoll-data -prune -o ! -user $USER -print)" ]')


def from_package(system, build, package):
    sudo = "" if system.user == "root" else "sudo"
    pipx = f"{sudo} env PIP_CERT=$PIP_CERT PIPX_HOME=/opt/pipx PIPX_BIN_DIR=/usr/local/bin pipx"
    system.run(f"""
        {sudo} apt-get -qq update
        {sudo} apt-get -qq install --no-install-recommends pipx gcc python3-dev libssl-dev
        {build}
        {pipx} install {package}
        atoll version | grep -Fx 'atoll {__version__}'
        find {SOURCE} -mindepth 1 -maxdepth 1 ! -name tests -exec rm -r {{}} +
    """)
    packages, services = system.packages(), system.enabled_services()
    system.run(f"atoll doctor && exit 1; echo y | {sudo} atoll setup; atoll doctor")
    assert system.enabled_services() == services
    up = f"{sudo} atoll up --detach {PATIENT}"
    use_cloud(system, up, f"{sudo} atoll down", "/opt/pipx/venvs/atoll")

    system.run(f"{sudo} atoll setup --undo --yes; ! getent passwd atoll")
    assert system.packages() ^ packages <= KEPT
    assert not (system.root / "usr/local/share/atoll").exists()
    output = system.run(f"{pipx} inject atoll ring; ! atoll up --detach")
    assert "replaces Atoll's module ring" in output.splitlines()[-1]
