"""The flags of `atoll up` as settings: parsed, compared with a running cloud's, and saved."""

from __future__ import annotations

import json
import os
import re
import shlex
import tomllib
from collections.abc import Iterable, Mapping
from dataclasses import asdict
from pathlib import Path
from types import MappingProxyType
from typing import Any, Final, TypeAlias

from atoll.config import Config, ServerSettings
from atoll.control.addresses import enabled_services
from atoll.errors import ConfigError
from atoll.log import HIDDEN, is_secret
from atoll.registry import SERVICES
from atoll.text_files import decode_text
from atoll.world import Disk
from atoll.world.cgroups import default_workers
from atoll.world.ownership import is_system_user

Settings: TypeAlias = Mapping[str, Any]
"""Values by "section.setting", as TOML and JSON can hold them."""

FLAGS: Final = MappingProxyType(
    {
        "server.listen": "--listen",
        "server.name": "--name",
        "server.tls": "--tls",
        "net.lan": "--lan",
        "server.nodes": "--nodes",
        "server.workers": "--workers",
        "control.services": "--services",
        "device.count": "--devices",
        "device.classes": "--device-class",
        "placement.replicas": "--replicas",
        "placement.policies": "--policy",
    }
)
"""The settings that have a flag of their own."""

LAYOUT: Final = frozenset(
    ("server.nodes", "device.count", "device.classes", "placement.replicas", "placement.policies")
)
"""The settings that shape a new data folder. A restart does not change them."""

_URL_PASSWORD: Final = re.compile(r"(://[^/:@]*:)[^\"]*@")


def parse_assignment(assignment: str, where: str = "--set") -> tuple[str, object]:
    """Return the setting and value of "section.setting=value"; the value is TOML or a bare word.

    Raises:
        ConfigError: there is no setting or no value.
    """
    setting, equals, text = assignment.partition("=")
    if not equals or "." not in setting:
        raise ConfigError(where, assignment, "must be SECTION.SETTING=VALUE")
    try:
        return setting, tomllib.loads(f"value = {text}")["value"]
    except tomllib.TOMLDecodeError:
        return setting, text


def with_absolute_paths(settings: Settings, config: Config) -> Settings:
    """Return settings that mean the same in any working directory."""
    return {
        name: str(typed.absolute()) if isinstance(typed := config.value(name), Path) else value
        for name, value in settings.items()
    }


def as_flags(settings: Settings) -> str:
    """Return the flags that give these settings, for a shell; passwords are hidden."""
    words: list[str] = []
    for name, value in settings.items():
        flag = FLAGS.get(name)
        if flag is None or value in ([], "") or value is False:
            words += ["--set", f"{name}={_as_text(name, value)}"]
        elif value is True:
            words.append(flag)
        elif name == "control.services":
            words += [flag, ",".join(value)]
        else:
            for one in value if isinstance(value, list) else [value]:
                words += [flag, f"{one:g}" if isinstance(one, float) else str(one)]
    return shlex.join(words)


def display_value(config: Config, name: str) -> str:
    """Return a setting's value in TOML, with secrets hidden."""
    value = config.explicit().get(name, config.value(name))
    plain = json.loads(
        json.dumps(value, default=lambda one: str(one) if isinstance(one, Path) else asdict(one)),
        object_hook=lambda table: {key: one for key, one in table.items() if one is not None},
    )
    return "unset" if plain is None else _as_text(name, plain)


def _as_text(name: str, value: object) -> str:
    import tomlkit

    value = _without_secrets(name.partition(".")[2], value)
    if isinstance(value, str) and (value == HIDDEN or value.startswith("/")):
        return value
    inline = tomlkit.array()  # within an array, tables are written on one line
    inline.append(value)
    return _URL_PASSWORD.sub(rf"\1{HIDDEN}@", inline.as_string()[1:-1])


def _without_secrets(name: str, value: object) -> object:
    """Return a value with its secrets hidden, also those within tables. Files' paths stay."""
    if isinstance(value, Mapping):
        return {key: _without_secrets(key, one) for key, one in value.items()}
    if isinstance(value, list):
        return [_without_secrets(name, one) for one in value]
    is_path = name == "tls_key" or name.endswith("_file")
    return HIDDEN if isinstance(value, str) and is_secret(name) and not is_path else value


def differences(names: Iterable[str], desired: Config, running: Config) -> list[str]:
    """Return those of the named settings that a running cloud does not fulfil."""
    return [name for name in names if not _is_fulfilled(name, desired, running)]


def _is_fulfilled(name: str, desired: Config, running: Config) -> bool:
    value, actual = desired.value(name), running.value(name)
    if name == "control.services":
        return enabled_services(desired, SERVICES) == enabled_services(running, SERVICES)
    if name == "server.tls":
        return desired[ServerSettings].uses_tls == running[ServerSettings].uses_tls
    if name == "server.workers" and not value:
        return actual in (0, default_workers())
    if name.endswith("listen") and value.endswith(":0"):  # any free port
        return bool(actual.rpartition(":")[0] == value.removesuffix(":0"))
    if isinstance(value, Path) and isinstance(actual, Path):
        return value.absolute() == actual.absolute()
    return bool(value == actual)


def edited_file(path: Path, settings: Settings) -> bytes:
    """Return a configuration file with settings changed; its comments and order stay.

    Raises:
        ConfigError: the file cannot be edited.
    """
    import tomlkit
    from tomlkit.exceptions import TOMLKitError

    try:
        document: Any = tomlkit.parse(decode_text(path.read_bytes()) if path.exists() else "")
        for dotted, value in settings.items():
            section, _, name = dotted.partition(".")
            if section not in document:
                document[section] = tomlkit.table()
            document[section][name] = value
    except (TOMLKitError, ValueError) as error:
        raise ConfigError(str(path), "file", f"--save cannot edit it: {error}") from error
    return tomlkit.dumps(document).encode(errors="surrogateescape")


def save(disk: Disk, path: Path, settings: Settings) -> None:
    """Write settings into a configuration file, which keeps its owner and mode.

    Raises:
        ConfigError: the file cannot be edited.
        OSError: it cannot be written.
    """
    path = path.resolve()
    existed = path.exists()
    before = (path if existed else path.parent).stat()
    disk.replace(path, edited_file(path, settings))
    if existed:
        path.chmod(before.st_mode)
    if os.geteuid() == 0:  # the cloud may run as another user
        is_roots = not existed and is_system_user(before.st_uid)  # or root would refuse the file
        os.chown(path, 0 if is_roots else before.st_uid, before.st_gid, follow_symlinks=False)
