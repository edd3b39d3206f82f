"""The permissions of a cloud: the rules that services declare, with the operator's changes."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from pathlib import Path

from atoll.errors import ConfigError
from atoll.failures import ForbiddenError
from atoll.invariant import invariant
from atoll.policy.caller import Caller
from atoll.policy.rule import Rule, parse_rule, permits
from atoll.text_files import parse_toml


def read_rules(declared: Mapping[str, str], path: Path | None = None) -> dict[str, Rule]:
    """Return the rule of each permission.

    Args:
        declared: permission → rule, as declared by the services.
        path: TOML file with the rules that an operator changed: ``"identity:get_user" = "…"``.

    Raises:
        ConfigError: the file cannot be read, names an unknown permission, or contains an invalid
            rule.
    """
    changed = {} if path is None else _read_file(path)
    for name, text in changed.items():
        if name not in declared:
            raise ConfigError(str(path), name, "there is no such permission")
        if not isinstance(text, str):
            raise ConfigError(str(path), name, "must be a rule in quotes")
        try:
            parse_rule(text)
        except ValueError as error:
            raise ConfigError(str(path), name, str(error)) from error
    return {name: parse_rule(changed.get(name, text)) for name, text in declared.items()}


def require(rules: Mapping[str, Rule], caller: Caller, permissions: Iterable[str]) -> None:
    """Check that a caller has permissions in the project of their token.

    The permissions of a service that does not run are not checked.

    Raises:
        ForbiddenError: the caller lacks one of them.
    """
    for name in permissions:
        if name not in rules:
            prefix = f"{name.partition(':')[0]}:"
            is_running = any(other.startswith(prefix) for other in rules)
            invariant(not is_running, "every permission has a rule", unknown=name)
        elif not permits(rules[name], caller, {"project": caller.project_id}):
            raise ForbiddenError(f"Policy does not allow {name} to be performed.")


def _read_file(path: Path) -> dict[str, str]:
    try:
        return parse_toml(path.read_bytes())
    except OSError as error:
        raise ConfigError(str(path), "file", error.strerror or str(error)) from error
    except ValueError as error:
        raise ConfigError(str(path), "file", f"not TOML: {error}") from error
