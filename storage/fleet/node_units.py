"""The systemd units of a node. No restart of either ends a guest."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from atoll.errors import OperatorError
from atoll.units import NETWORK_CAPABILITIES, command, hardening, quoted, write_unit

UNIT = """\
[Unit]
Description=Atoll, the node in {folder}
Wants=network-online.target atoll-guests.service
After=network-online.target
RequiresMountsFor={folder}
StartLimitIntervalSec=0

[Service]
ExecStart={command}
ExecReload={reload}
Restart=on-failure
RestartSec=5
KillMode=process
OOMPolicy=continue
TimeoutStopSec=120
LimitNOFILE=infinity
# The keeper returns to the normal priority during a ring change.
LimitNICE=+0
Slice=atoll.slice
{hardening}
[Install]
WantedBy=multi-user.target
"""
GUESTS_UNIT = """\
[Unit]
Description=Atoll, the guests of the node in {folder}
Wants=atoll.service
# So it is stopped first, while the node still serves their disks.
After=atoll.service

[Service]
# The agent moves guests into this cgroup. systemd cannot start a main process in it then, so there
# is none. An idle one keeps the cgroup in existence.
Type=oneshot
RemainAfterExit=yes
ExecStartPost=-+/bin/chown {user} {slice}/cgroup.procs
ExecStartPost=/bin/sh -ec 'cd {slice}/%n; mkdir -p idle; grep -q . idle/cgroup.procs && exit; \\
    echo 0 >idle/cgroup.procs; cd /; sleep inf >/dev/null 2>&1 &'
# A stop shuts the guests down, but a restart does nothing. Without D-Bus, only root can list jobs.
ExecStop=-+/bin/sh -c 'umask 022; systemctl list-jobs %n >/run/%N.jobs'
ExecStop=/bin/sh -ec 'grep -qsw restart /run/%N.jobs && exit; "$$@"; \\
    kill $$(cat {slice}/%n/idle/cgroup.procs) || true' sh {down}
KillMode=process
Delegate=cpu memory pids
OOMPolicy=continue
TimeoutStopSec=900
Slice=atoll.slice
{hardening}"""
NEEDRESTART_RULE = """\
# Written by `atoll node install`. Restarting this unit does not replace a running guest's
# libraries; stop and start the server, or migrate it.
$nrconf{override_rc}{qr(^atoll-guests\\.service$)} = 0;
"""
SLICE = "/sys/fs/cgroup/atoll.slice"
_CAPABILITIES = (*NETWORK_CAPABILITIES, "CAP_SYS_RESOURCE")


def write_node_units(
    folder: Path, program: str, data: str, user: str, flags: Sequence[str]
) -> list[str]:
    """Write the units of a node; return lines that name the files, and how to start it.

    Args:
        folder: where systemd looks for units.
        flags: for `atoll up`.

    Raises:
        OperatorError: a file cannot be written.
    """
    start = command((program, "up", "--data", data, *flags))
    reload, down = (command((program, verb, "--data", data)) for verb in ("reload", "down"))
    # Root is not named: with `User=` and a system call filter, systemd 257 removes CAP_SETUID.
    # An ordinary user starts guests through newuidmap, which the other restrictions would disable.
    limits = (
        hardening(_CAPABILITIES)
        if user == "root"
        else f"User={user}\nProtectSystem=true\nReadWritePaths={quoted(f'-{data}')}\nUMask=0077\n"
    )
    shared = {"folder": quoted(data), "user": user, "hardening": limits}
    guests = GUESTS_UNIT.format(down=down, slice=SLICE, **shared)
    lines = [write_unit(folder / "atoll-guests.service", guests)[0], *_write_rule(folder)]
    text = UNIT.format(command=start, reload=reload, **shared)
    return [*lines, *write_unit(folder / "atoll.service", text)]


def _write_rule(units: Path) -> list[str]:
    """Write the rule for needrestart beside systemd's folder, even before that is installed."""
    if units.parts[-3:] != ("etc", "systemd", "system"):
        return []
    path = units.parents[1] / "needrestart" / "conf.d" / "atoll.conf"
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(NEEDRESTART_RULE)
    except OSError as error:
        raise OperatorError(f"cannot write {path}: {error.strerror}") from error
    return [f"wrote {path}"]
