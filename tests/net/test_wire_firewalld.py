"""Guests get out of a machine that firewalld guards: the real one, on the sandbox's own D-Bus."""

import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.net.documents import OPEN, document, guest_port, routed
from tests.net.lab import Lab
from tests.net.test_wire_router import WORLD, run, wire, world  # noqa: F401 - fixtures
from tests.net.traffic import caller, is_stopped

UNPACKED = Path(__file__).parents[2] / "build" / "firewalld"
pytestmark = [
    pytest.mark.long,
    pytest.mark.sandbox,
    pytest.mark.skipif(not UNPACKED.exists(), reason="firewalld is not installed"),
]

SOCKET = "/run/test-bus"
BUS = f"""<busconfig><listen>unix:path={SOCKET}</listen><policy context="default">
<allow own="*"/><allow send_destination="*"/><allow receive_sender="*"/></policy></busconfig>"""


@pytest.fixture
def stack(monkeypatch: pytest.MonkeyPatch) -> Iterator[ExitStack]:
    monkeypatch.setenv("PATH", f"{UNPACKED}/usr/bin:{UNPACKED}/usr/sbin", prepend=":")
    # dbus-daemon needs the library of its own build, which may be newer than this machine's.
    monkeypatch.setenv("LD_LIBRARY_PATH", ":".join(map(str, UNPACKED.glob("**/*-linux-gnu"))))
    monkeypatch.setenv("PYTHONPATH", f"{UNPACKED}/usr/lib/python3/dist-packages")
    monkeypatch.setenv("DBUS_SYSTEM_BUS_ADDRESS", f"unix:path={SOCKET}")
    with ExitStack() as made:
        yield made


@pytest.mark.usefixtures("world")
def test_the_uplink_is_trusted_while_it_exists(
    stack: ExitStack,
    wire: Lab,  # noqa: F811
    tmp_path: Path,
) -> None:
    def start(*command: str) -> None:
        stack.callback(stack.enter_context(subprocess.Popen(command)).kill)

    port = guest_port(11, OPEN)
    wire.reconcile(*routed(port))
    guest = wire.leased(port).name
    (tmp_path / "bus.conf").write_text(BUS)
    start("dbus-daemon", f"--config-file={tmp_path}/bus.conf")
    assert wire.comes(Path(SOCKET).exists)
    start(
        *("firewalld", "--nofork", "--nopid", f"--log-file={tmp_path}/log"),
        f"--system-config={UNPACKED}/etc/firewalld",
        f"--default-config={UNPACKED}/usr/lib/firewalld",
    )
    assert wire.comes(lambda: not subprocess.call(["firewall-cmd", "--state"]), 120)
    assert is_stopped(guest, "world", WORLD)
    wire.reconcile()
    assert caller(guest, "world", WORLD) == "192.0.2.1"
    wire.reconcile(document(9, None))
    assert run("firewall-cmd --zone=trusted --list-interfaces").split() == []
