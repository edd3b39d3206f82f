"""Installing Debian's packages neither enables nor starts a system service."""

import os
import re
import subprocess
from pathlib import Path

import pytest

from tests.schedule import ROOT

# Stands in for apt-get: does what debhelper puts into the postinst script of a service.
APT_GET = """#!/bin/sh -e
for argument; do
    case $argument in update) exit ;; DPkg::Path=*) PATH=${argument#*=} ;; esac
done
export DPKG_MAINTSCRIPT_PACKAGE=atoll-sample
deb-systemd-helper enable atoll-sample.service
deb-systemd-helper --quiet was-enabled atoll-sample.service || echo stays disabled >&2
update-rc.d atoll-sample defaults
invoke-rc.d atoll-sample start
deb-systemd-invoke start atoll-sample.service
"""
INIT_SCRIPT = """#!/bin/sh
### BEGIN INIT INFO
# Provides: atoll-sample
# Default-Start: 2
# Default-Stop:
### END INIT INFO
touch "$DPKG_ROOT/started"
"""


@pytest.mark.process
@pytest.mark.skipif(not Path("/usr/bin/deb-systemd-helper").exists(), reason="needs Debian")
def test_a_package_with_a_service(tmp_path):
    files = {
        "bin/apt-get": APT_GET,
        "bin/sudo": '#!/bin/sh\n[ "$1" = -n ] || exec "$@"\n',
        "etc/init.d/atoll-sample": INIT_SCRIPT,
        "lib/systemd/system/atoll-sample.service": "[Install]\nWantedBy=multi-user.target\n",
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o755)
    done = subprocess.run(
        ["sh", "-ec", "say() { :; }; . tools/apt.sh; apt_install atoll-sample"],
        cwd=ROOT,
        env={"PATH": f"{tmp_path}/bin:{os.defpath}", "DPKG_ROOT": str(tmp_path)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert (done.returncode, done.stderr) == (0, "stays disabled\n")
    assert [path.name for path in tmp_path.glob("etc/rc2.d/*")] == ["K01atoll-sample"]
    assert not list(tmp_path.glob("etc/systemd/**/*.service"))
    assert not (tmp_path / "started").exists()


def test_all_scripts_install_through_apt_install():
    installs = re.compile(
        r"^[^#\n]*\bapt(-get)? [^|\n]*(?<!-)\binstall\b(?! --simulate)", re.MULTILINE
    )
    scripts = [*ROOT.glob("tools/**/*.sh"), *ROOT.glob("compute/**/*.sh")]
    assert [path.name for path in scripts if installs.search(path.read_text())] == ["apt.sh"]
