"""What `atoll up` was asked for, and the checks of it that come before anything changes."""

from __future__ import annotations

import os
import re
import shlex
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address
from pathlib import Path

from atoll.config import Config, ServerSettings, load_config
from atoll.data_folder import DataFolder
from atoll.errors import OperatorError
from atoll.registry import CHECK_FORMATION, LAYOUT_CONFLICTS, load, load_registry
from atoll.up.flags import LAYOUT, Settings, as_flags, differences, edited_file
from atoll.up.last_start import read_last_start
from atoll.up.shell import Shell
from atoll.world import World
from atoll.world.own_address import resolve
from atoll.world.ownership import is_system_user


@dataclass(frozen=True, slots=True, kw_only=True)
class StartRequest:
    """The arguments of `atoll up`.

    Attributes:
        config: the file's settings, changed by the flags.
        flags: the settings that flags gave.
        defaults: the names of the settings in `config` that are only the node's defaults, or
            that come from the cluster.
        problems: why settings of the cluster are ignored.
        variables: the names of those that environment variables gave. They are never saved.
        config_file: the value of `--config`, if it was given.
        saves: whether the flags are to be written into the configuration file.
        registry: the module that names roles and bootstraps.
    """

    folder: DataFolder
    config: Config
    flags: Settings
    defaults: frozenset[str] = frozenset()
    problems: tuple[str, ...] = ()
    variables: tuple[str, ...] = ()
    config_file: Path | None = None
    saves: bool = False
    registry: str

    @property
    def file(self) -> Path:
        """The configuration file; it may not exist yet."""
        return self.config_file or self.folder.config_file


def check_start(request: StartRequest, world: World) -> list[str]:
    """Check a request for a cloud that is not running; return notes for the start screen.

    Raises:
        OperatorError: it cannot be carried out.
    """
    config, notes = request.config, [*request.problems]
    _check_file_owner(config)
    if config.explicit().get("formation.nodes"):
        load(CHECK_FORMATION)(config)
    if "server.name" in request.flags:  # not for the file: an outage of DNS must not stop a boot
        _check_name(config[ServerSettings])
    if config[ServerSettings].tls_certificate is not None:
        from atoll.up.certificate import check_certificate

        notes += check_certificate(config)
    if request.saves:
        edited_file(request.file, request.flags)
    if dropped := read_last_start(request.folder).dropped_by(config, request.defaults):
        plain = " It serves plain HTTP." if any(".tls" in name for name in dropped) else ""
        command = _restart(request, {**dropped, **request.flags}, request.config_file, saves=True)
        notes.append(f"This start lacks the last start's {as_flags(dropped)}.{plain} To keep that:")
        notes.append(f"  {command}")
    return notes + _layout_conflicts(request, request.flags, world)


def _check_file_owner(config: Config) -> None:
    """Refuse settings with which an intruder in a worker could direct root."""
    if os.geteuid() == 0 and config.file and is_system_user(config.file.uid):
        name = shlex.quote(str(config.file.path))
        raise OperatorError(
            f"{name} belongs to the cloud's unprivileged user, so root does not start with it; "
            f"check its content, and run: chown root {name}"
        )


def default_name(config: Config) -> dict[str, str]:
    """Return `server.name` as the first name of the certificate that `--name` would accept."""
    # The nodes of a cluster have stored each other's URLs.
    if config[ServerSettings].tls_certificate is None or config.value("identity.home"):
        return {}
    from atoll.up.certificate import names_to_use

    with suppress(OperatorError):  # `check_start` reports an unusable certificate
        for name in names_to_use(config):
            with suppress(OperatorError):
                _check_name(config.replace("--name", {"server.name": name})[ServerSettings])
                return {"server.name": name}
    return {}


def _check_name(server: ServerSettings) -> None:
    """Check that the name leads to an address on which the cloud could listen."""
    if not server.name:
        return
    addresses = resolve(server.name)
    if not addresses:
        raise OperatorError(
            f"--name {server.name}: this machine cannot resolve the name; add it to DNS, or to "
            f"/etc/hosts with the line: 127.0.0.1 {server.name}"
        )
    host, _, port = server.listen.rpartition(":")
    own = resolve(host.strip("[]"))
    if own and all(ip_address(one).is_loopback for one in own) and not set(own) & set(addresses):
        raise OperatorError(
            f"--name {server.name} leads to {addresses[0]}, but the cloud would listen only on "
            f"{host}; add --listen 0.0.0.0:{port}"
        )


def check_running(request: StartRequest, running: Config | None, world: World) -> list[str]:
    """Check that a running cloud is what the flags ask for; return notes for the start screen.

    Args:
        running: its settings; None if it does not report them.

    Raises:
        OperatorError: it is not. The message has the command that applies the flags.
    """
    if running is None:
        return ["The cloud runs an earlier version. Flags apply only after a restart."]
    if differing := differences(request.variables, request.config, running):
        names = ", ".join(f"ATOLL_{name.partition('.')[2].upper()}" for name in differing)
        names = re.sub(r"ATOLL_SECRET\b", "ATOLL_CLUSTER_SECRET", names)
        raise OperatorError(f"the running cloud was started without this {names}; stop it first")
    elsewhere = {*request.flags, *request.defaults}
    in_file = [name for name in request.config.explicit() if name not in elsewhere]
    explicit = [*request.flags, *(in_file if request.config_file else ())]
    differing = differences(explicit, request.config, running)
    values = request.config.explicit()
    layout = {name: values[name] for name in differing if name in LAYOUT}
    if conflicts := _layout_conflicts(request, layout, world):
        raise OperatorError(conflicts[0])
    last = read_last_start(request.folder)
    if changed := {name: values[name] for name in differing if name not in LAYOUT}:
        if last.is_service:
            remedy = f"set it in {request.file}, and run: systemctl restart atoll"
        else:
            file = request.config_file or (Path(last.config_file) if last.config_file else None)
            kept = {name: value for name, value in last.flags.items() if name not in changed}
            command = _restart(request, kept | dict(request.flags), file, saves=request.saves)
            remedy = f"restart it with: {command}"
        raise OperatorError(f"the running cloud was started without {as_flags(changed)}; {remedy}")
    pending = [name for name in in_file if name not in LAYOUT and name not in last.flags]
    if edited := differences(pending, request.config, running):
        return [f"{request.file} has changed; a restart applies {', '.join(edited)}."]
    return []


def _layout_conflicts(request: StartRequest, settings: Settings, world: World) -> list[str]:
    """Return why the settings that shape a new folder do not describe the existing one."""
    layout = {name: value for name, value in settings.items() if name in LAYOUT}
    if not layout:
        return []
    sections = load_registry(request.registry).CONFIG_SECTIONS
    config = load_config(sections=sections, flags={"flags": layout})
    return list(load(LAYOUT_CONFLICTS)(config, request.folder.root, world))


def _restart(request: StartRequest, flags: Settings, file: Path | None, *, saves: bool) -> str:
    """Return the command that restarts the cloud with these flags; guests keep running."""
    words = [as_flags(flags), f"--config {shlex.quote(str(file))}" * bool(file), "--save" * saves]
    start = Shell.of(request.folder.root).fill(
        "{sudo}{atoll} down{data} --keep-guests && {sudo}{atoll} up{data} --detach"
    )
    return " ".join(filter(None, (start, *words)))
