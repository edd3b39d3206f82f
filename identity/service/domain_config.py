"""The configuration of single domains."""

from __future__ import annotations

import json

from sqlalchemy import ColumnElement, delete, insert

from atoll.json_types import Json
from identity.driver.loader import about_option, read_config
from identity.driver.options import GROUPS, check, defaults, is_known, without_secrets
from identity.driver.values import OptionError
from identity.errors import ForbiddenError, NotFoundError
from identity.model.people import domain_options as table
from identity.roster.entries import EntryKind
from identity.service import projects
from identity.service.transaction import Transaction


def stored(tx: Transaction, domain_id: str) -> dict[str, Json]:
    """Return a domain's own configuration as group → options, including secrets."""
    return read_config(tx.connection, tx.sealer, domain_id)


def show(tx: Transaction, domain_id: str, group: str = "", option: str = "") -> Json:
    """Return a domain's configuration, one group of it, or one option, without secrets.

    Raises:
        NotFoundError: the domain does not exist, or does not configure this.
        ForbiddenError: the option does not exist.
    """
    projects.get_domain(tx, domain_id)
    _check_names(group, option)
    return _part(without_secrets(stored(tx, domain_id)), domain_id, group, option)


def show_default(group: str = "", option: str = "") -> Json:
    """Return the default configuration; raises ForbiddenError if the option does not exist."""
    _check_names(group, option)
    return _part(defaults(), "", group, option)


def replace(tx: Transaction, domain_id: str, config: dict[str, Json]) -> tuple[Json, bool]:
    """Replace a domain's whole configuration; return it, and whether the domain had none before.

    Raises:
        NotFoundError: the domain does not exist.
        ForbiddenError: an option does not exist, or has an invalid value.
    """
    projects.get_domain(tx, domain_id)
    _check(config, {})
    is_new = not stored(tx, domain_id)
    tx.connection.execute(delete(table).where(table.c.domain_id == domain_id))
    _put(tx, domain_id, config)
    return without_secrets(config), is_new


def change(
    tx: Transaction, domain_id: str, config: Json, group: str = "", option: str = ""
) -> Json:
    """Change a part of a domain's configuration and return all of it.

    Args:
        config: groups of options; for a single option, only that option.
        group: the only one that may change, if given.
        option: the only one that may change, if given.

    Raises:
        NotFoundError: the domain does not exist, or does not configure this yet.
        ForbiddenError: an option does not exist, has an invalid value, or is not the one that may
            change.
    """
    projects.get_domain(tx, domain_id)
    desired, old = {group: config} if option else config, stored(tx, domain_id)
    _check(desired, old)
    _check_names(group, option)
    if group:
        if set(desired) != {group} or (option and set(desired[group]) != {option}):
            raise _refuse(f"Trying to update {option or group}, so that alone must be specified")
        _part(old, domain_id, group, option)
    for name, options in desired.items():
        for option_name in options:
            tx.connection.execute(delete(table).where(_is(domain_id, name, option_name)))
    _put(tx, domain_id, desired)
    return without_secrets(stored(tx, domain_id))


def remove(tx: Transaction, domain_id: str, group: str = "", option: str = "") -> None:
    """Delete a domain's configuration, one group of it, or one option.

    Raises the errors of `show`.
    """
    projects.get_domain(tx, domain_id)
    _check_names(group, option)
    if group:
        _part(stored(tx, domain_id), domain_id, group, option)
    tx.connection.execute(delete(table).where(_is(domain_id, group, option)))
    _touch_people(tx, domain_id)


def _touch_people(tx: Transaction, domain_id: str) -> None:
    """Update the roster for users with tokens, because the new directory may not know them."""
    tx.stale.update(EntryKind.USER + user_id for user_id in tx.directory.bearers(domain_id))


def _is(domain_id: str, group: str, option: str) -> ColumnElement[bool]:
    condition = table.c.domain_id == domain_id
    if group:
        condition &= table.c.group == group
    return condition & (table.c.option == option) if option else condition


def _put(tx: Transaction, domain_id: str, config: dict[str, Json]) -> None:
    rows = [
        {
            "domain_id": domain_id,
            "group": group,
            "option": option,
            "sealed_value": tx.sealer.seal(
                json.dumps(value).encode(), about_option(domain_id, option)
            ),
        }
        for group, options in config.items()
        for option, value in options.items()
    ]
    tx.connection.execute(insert(table), rows)
    _touch_people(tx, domain_id)


def _part(config: dict[str, Json], domain_id: str, group: str, option: str) -> Json:
    if not group:
        if not config:
            raise _missing("any options", domain_id)
        return config
    if group not in config:
        raise _missing(f"group {group}", domain_id)
    if not option:
        return {group: config[group]}
    if option not in config[group]:
        raise _missing(f"option {option} in group {group}", domain_id)
    return {option: config[group][option]}


def _check(config: Json, old: dict[str, Json]) -> None:
    """Check that options are valid, also in combination with the unchanged ones."""
    if not config:
        raise _refuse("No options specified")
    for group, options in config.items():
        if not isinstance(options, dict) or not options:
            raise _refuse(f"The value of group {group} should be a dictionary of options")
        for option in options:
            _check_names(group, option)
    try:
        check({group: {**old.get(group, {}), **options} for group, options in config.items()})
    except OptionError as error:
        raise _refuse(str(error)) from error


def _check_names(group: str, option: str) -> None:
    if group and group not in GROUPS:
        raise _refuse(f"Group {group} is not supported for domain specific configurations")
    if option and not is_known(group, option):
        raise _refuse(f"Option {option} in group {group} is not supported for domains")


def _refuse(reason: str) -> ForbiddenError:
    return ForbiddenError(f"Invalid domain specific configuration: {reason}.")


def _missing(what: str, domain_id: str) -> NotFoundError:
    text = f"Could not find {what} in domain configuration for domain {domain_id}."
    return NotFoundError("domain configuration", domain_id, text)
