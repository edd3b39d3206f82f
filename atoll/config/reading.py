"""Reads settings, and reports a wrong one in one line. It never guesses what was meant."""

from __future__ import annotations

import dataclasses
import difflib
import json
import math
import os
import types
import typing
from collections.abc import Collection, Iterable, Mapping
from pathlib import Path
from types import MappingProxyType
from typing import Any, NamedTuple, TypeVar, cast

from atoll.config.setting import settings_of
from atoll.errors import ConfigError
from atoll.registry import CONFIG_SECTIONS, load

S = TypeVar("S")
Tables = dict[str, dict[str, Any]]

FLOAT_MAX = 1e300

_KIND_NAMES = {
    str: "a string",
    int: "an integer",
    float: "a number",
    bool: "true or false",
    Path: "a path",
}


class SettingsFile(NamedTuple):
    """A file that was read, and the user that owned it at that moment."""

    path: Path
    uid: int


class Config:
    """The settings of a cloud, section by section.

    ``config[ServerSettings]`` is the section as a dataclass. A section is read when it is first
    used, so a process imports only the sections that it uses. `check` reads all of them.

    Attributes:
        file: the file that this process has read them from, if any.
    """

    def __init__(
        self,
        tables: Mapping[str, Mapping[str, Any]] | None = None,
        *,
        where: str = "configuration",
        sections: Mapping[str, str] = CONFIG_SECTIONS,
    ) -> None:
        """Take tables as parsed from TOML or JSON.

        Args:
            tables: section → setting → value; a missing setting has its default.
            where: shown in errors: the file's name.
            sections: section → dotted path of its dataclass.

        Raises:
            ConfigError: a section is unknown or not a table.
        """
        self.file: SettingsFile | None = None
        self._where = where
        self._changed_by: dict[str, str] = {}
        self._sections = sections
        self._tables: Tables = {}
        self._read: dict[type, object] = {}
        for name, table in (tables or {}).items():
            _refuse_unknown(where, name, sections, "section")
            if not isinstance(table, Mapping):
                raise ConfigError(where, name, "must be a table of settings")
            self._tables[name] = dict(table)

    def __getitem__(self, kind: type[S]) -> S:
        """Return a section.

        Args:
            kind: its dataclass, named in the registry.

        Raises:
            ConfigError: a setting of the section cannot be used.
            KeyError: the registry does not name the dataclass.
        """
        section = self._read.get(kind)
        if section is None:
            path = f"{kind.__module__}:{kind.__qualname__}"
            name = next((name for name, at in self._sections.items() if at == path), None)
            if name is None:
                raise KeyError(f"{path} is not in CONFIG_SECTIONS of the registry")
            values = _read_values(kind, self._tables.get(name, {}), name, self._where)
            section = _make(kind, values, name, self._changed_by.get(name, self._where))
            self._read[kind] = section
        return cast(S, section)

    def kinds(self) -> dict[str, type]:
        """Return the dataclass of every section by name; imports them all."""
        return {name: load(path) for name, path in self._sections.items()}

    def check(self) -> None:
        """Read every section.

        Raises:
            ConfigError: a setting cannot be used.
        """
        for kind in self.kinds().values():
            self[kind]

    def replace(self, where: str, values: Mapping[str, Any]) -> Config:
        """Return these settings with some changed; `check` tells whether they are consistent.

        Args:
            where: shown in errors about the changed settings: the flag's name.
            values: "section.setting" → value.

        Raises:
            ConfigError: a changed setting is unknown or cannot be used.
        """
        tables: Tables = {name: dict(table) for name, table in self._tables.items()}
        for dotted, value in values.items():
            section, _, name = dotted.partition(".")
            _refuse_unknown(where, section, self._sections, "section")
            _read_values(load(self._sections[section]), {name: value}, section, where)
            tables.setdefault(section, {})[name] = value
        changed = Config(tables, where=self._where, sections=self._sections)
        changed.file = self.file
        changed._changed_by = self._changed_by | {name.partition(".")[0]: where for name in values}
        return changed

    def without(self, names: Collection[str]) -> Config:
        """Return these settings with some back at their defaults."""
        kept = {name: value for name, value in self.explicit().items() if name not in names}
        return Config(sections=self._sections).replace(self._where, kept)

    def expand(self, name: str) -> list[str]:
        """Return a "section.setting" itself, or all of a section; raises ConfigError if unknown."""
        section, dot, key = name.partition(".")
        _refuse_unknown(self._where, section, self._sections, "section")
        keys = settings_of(load(self._sections[section]))
        if dot:
            _refuse_unknown(self._where, name, keys, "setting", key)
        return [f"{section}.{one}" for one in ([key] if dot else keys)]

    def value(self, dotted: str) -> Any:
        """Return the value of "section.setting"; raises ConfigError if it cannot be used."""
        section, _, name = dotted.partition(".")
        return getattr(self[load(self._sections[section])], name)

    def explicit(self) -> dict[str, Any]:
        """Return the values that were set explicitly, as given, by "section.setting"."""
        return {
            f"{section}.{name}": value
            for section, table in self._tables.items()
            for name, value in table.items()
        }

    def dump(self) -> bytes:
        """Return the settings that were set explicitly, as JSON that `Config.parse` reads."""
        return json.dumps(self._tables, default=str).encode()

    @classmethod
    def parse(
        cls, data: bytes, *, where: str, sections: Mapping[str, str] = CONFIG_SECTIONS
    ) -> Config:
        """Return the settings that `dump` wrote.

        Raises:
            ConfigError: the settings do not match the sections.
            ValueError: the data is not JSON.
        """
        return cls(json.loads(data), where=where, sections=sections)


def load_config(
    path: Path | None = None,
    *,
    sections: Mapping[str, str] = CONFIG_SECTIONS,
    flags: Mapping[str, Mapping[str, Any]] = MappingProxyType({}),
) -> Config:
    """Read a TOML file, apply the flags, and check the result.

    Args:
        path: the TOML file; without one all settings have their defaults.
        sections: section → dotted path of its dataclass.
        flags: flag → what it sets, as "section.setting" → value; later ones win.

    Raises:
        ConfigError: the file cannot be read, or a setting cannot be used.
    """
    if path is None:
        config = Config(sections=sections)
    else:
        from atoll.text_files import parse_toml  # imported only if there is a file to read

        try:
            with path.open("rb") as file:
                tables, uid = parse_toml(file.read()), os.fstat(file.fileno()).st_uid
        except OSError as error:
            raise ConfigError(str(path), "file", error.strerror or str(error)) from error
        except ValueError as error:
            raise ConfigError(str(path), "file", f"not TOML: {error}") from error
        config = Config(tables, where=str(path), sections=sections)
        config.file = SettingsFile(path.absolute(), uid)
    for flag, values in flags.items():
        config = config.replace(flag, values)
    config.check()
    return config


def _refuse_unknown(where: str, name: str, known: Iterable[str], kind: str, key: str = "") -> None:
    names, key = list(known), key or name
    if key in names:
        return
    near = difflib.get_close_matches(key, names, n=1, cutoff=0.5)
    hint = f"did you mean {near[0]!r}?" if near else f"there are {', '.join(names)}"
    raise ConfigError(where, name, f"unknown {kind}; {hint}")


def _read_values(
    kind: type, table: Mapping[str, Any], name: str, where: str
) -> Mapping[str, object]:
    """Return the values of a table. Each is checked by itself."""
    settings = settings_of(kind)
    values = {}
    for key, value in table.items():
        dotted = f"{name}.{key}"
        _refuse_unknown(where, dotted, settings, "setting", key)
        values[key] = _read_value(settings[key].kind, value, dotted, where)
        violation = settings[key].bounds.violation(values[key])
        if violation:
            raise ConfigError(where, dotted, f"{violation}, not {value!r}")
    return values


def _make(kind: type[S], values: Mapping[str, object], name: str, where: str) -> S:
    """Return a section, or a table within one, if its values are consistent."""
    for key, declared in settings_of(kind).items():
        if key not in values and declared.default is dataclasses.MISSING:
            raise ConfigError(where, f"{name}.{key}", "must be set")
    try:
        return kind(**values)
    except ValueError as error:  # the section's __post_init__ checks rules between settings
        raise ConfigError(where, name, str(error)) from error


def _read_value(kind: Any, value: Any, dotted: str, where: str) -> Any:
    """Return a value, converted to the annotated type of its setting."""
    origin, arguments = typing.get_origin(kind), typing.get_args(kind)
    if origin in (types.UnionType, typing.Union):
        if value is None and types.NoneType in arguments:
            return None
        (inner,) = (argument for argument in arguments if argument is not types.NoneType)
        return _read_value(inner, value, dotted, where)
    if origin is tuple and isinstance(value, list | tuple):
        return tuple(
            _read_value(arguments[0], item, f"{dotted}[{index}]", where)
            for index, item in enumerate(value)
        )
    if origin in (dict, Mapping) and isinstance(value, Mapping):
        return {
            str(key): _read_value(arguments[1], item, f"{dotted}.{key}", where)
            for key, item in value.items()
        }
    if dataclasses.is_dataclass(kind) and isinstance(kind, type) and isinstance(value, Mapping):
        return _make(kind, _read_values(kind, value, dotted, where), dotted, where)
    return _read_scalar(kind, value, dotted, where)


def _read_scalar(kind: Any, value: Any, dotted: str, where: str) -> Any:
    if kind is float and type(value) in (int, float):
        if not math.isfinite(value) or abs(value) > FLOAT_MAX:
            raise ConfigError(where, dotted, f"must be a finite number, not {value!r}")
        return float(value)
    if kind is Path and isinstance(value, str | Path):
        return Path(value)
    if type(value) is kind:
        return value
    wanted = _KIND_NAMES.get(kind, "a list" if typing.get_origin(kind) is tuple else "a table")
    raise ConfigError(where, dotted, f"must be {wanted}, not {value!r}")
