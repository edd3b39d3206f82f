"""Translates the filters and sort keys of a server listing into SQL."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

from sqlalchemy import ColumnElement, case, false, select

from atoll.failures import ForbiddenError, InvalidError
from atoll.listing import TAG_FILTERS, TagFilter
from atoll.patterns import Pattern
from atoll.sql.paging import tag_condition
from atoll.sql.transaction import Caller
from atoll.times import format_time_ms
from atoll.web import Call, caller_of
from compute.api.calls import NovaListing, changes_ms, parse_ms
from compute.clients.networks import Port
from compute.facade import Compute
from compute.model.rows import ServerRow
from compute.service import servers, states
from compute.service.servers import SERVERS
from compute.service.tags import COUNT_MAX, TAGS

_SAME = ("key_name", "reservation_id", "task_state", "user_id", "vm_state", "locked_by")
_EQUAL = {
    **{name: name for name in _SAME},
    "uuid": "id",
    "availability_zone": "zone",
    "access_ip_v4": "access_ipv4",
    "access_ip_v6": "access_ipv6",
    "image_ref": "image_id",
}
_MATCHED = {
    "name": "name",
    "display_name": "name",
    "description": "description",
    "display_description": "description",
    "hostname": "hostname",
}
_TIMES = {"created_at": "created_at", "launched_at": "launched_at", "terminated_at": "deleted_at"}
_FLAGS = {
    "locked": SERVERS.c.locked_by != "",
    "config_drive": SERVERS.c.has_config_drive,
    "auto_disk_config": SERVERS.c.is_auto_disk,
}
_NEVER_SET = ("kernel_id", "ramdisk_id")
_OF_ADMINS = {"host": "host", "node": "host"}
_SORT = {
    **_TIMES,
    **_EQUAL,
    **_MATCHED,
    **_OF_ADMINS,
    **{name: name for name in ("id", "updated_at", "project_id", "launch_index")},
    "locked": "locked_by",
    "config_drive": "has_config_drive",
    "auto_disk_config": "is_auto_disk",
}
LISTING = NovaListing(
    also=(
        *(_EQUAL | _MATCHED | _TIMES | _OF_ADMINS),
        *_FLAGS,
        *TAG_FILTERS,
        *("status", "image", "flavor", "ip", "ip6", "changes-since", "changes-before", "deleted"),
        *("all_tenants", "project_id", "tenant_id", "launch_index", "power_state", "progress"),
        *_NEVER_SET,
        "with_first_boot",
    ),
    sort=tuple(_SORT),
    columns=_SORT,
    descending=True,
    zero_is_empty=True,
    repeats_direction=True,
    then_by=("created_at",),
)
_STATUS = case(
    states.STATUS_OF_TASK,
    value=SERVERS.c.task_state,
    else_=case(states.STATUS_OF_STATE, value=SERVERS.c.vm_state),
)
_STATUSES = {
    *states.STATUS_OF_TASK.values(),
    *states.STATUS_OF_STATE.values(),
    "PASSWORD",
    "UNKNOWN",
}
_ESCAPED = re.compile(r"\\[\Wdsw]")
_COSTLY = re.compile(r"[\\{]|\(\?|\)[*+?]|\[\[|\(.*\(|(?:[*+?][^*+?]*){3}", re.DOTALL)
_SET_OPERATOR = re.compile(r"\[\^?\]?[^\]]*(?:--|&&|~~|\|\|)")
"""Engines disagree on these inside a character class, and `re` warns of them."""
_PATTERN_LENGTH_MAX = 512
_TEXT_SIZE_BYTES_MAX = 4 * 255  # of a name or a description


async def find_servers(compute: Compute, call: Call[Any], *columns: str) -> list[ServerRow]:
    """Return the servers that match the query, with only the given columns, or else all."""
    caller, query = caller_of(call), call.query
    requested = select(*SERVERS.c[columns]) if columns else select(SERVERS)
    requested = requested.where(*_scope(caller, call), *_conditions(call))
    if not caller.is_admin and any(column == "host" for column, _ in call.page.sort):
        raise ForbiddenError("Only administrators can sort servers by their host.")
    if not call.page.limit:
        return []
    patterns = [Pattern(_pattern(query[name])) for name in ("ip", "ip6") if name in query]
    if not patterns:
        return await compute.read(caller, servers.list_servers, call.page, requested)
    matches: list[ServerRow] = []
    page = replace(call.page, limit=LISTING.limit_max)
    while len(matches) < call.page.limit and (
        rows := await compute.read(caller, servers.list_servers, page, requested)
    ):
        ports = await compute.ports([row["id"] for row in rows])
        matches += [row for row in rows if _has_address(ports.get(row["id"], ()), patterns)]
        page = replace(page, marker=rows[-1]["id"])
    return matches[: call.page.limit]


def _has_address(ports: Sequence[Port], patterns: Sequence[Pattern]) -> bool:
    addresses = [address.ip for port in ports for address in port.addresses]
    return any(pattern.search(ip) for pattern in patterns for ip in addresses)


def _scope(caller: Caller, call: Call[Any]) -> Iterator[ColumnElement[bool]]:
    """Yield the conditions on project, host and deletion. Some apply only to administrators."""
    query = call.query
    if not query.flag("all_tenants"):
        yield SERVERS.c.project_id == caller.project_id
    elif not caller.is_admin:
        raise ForbiddenError("Policy doesn't allow servers:get_all_tenants to be performed.")
    elif project_id := query.get("project_id") or query.get("tenant_id"):
        yield SERVERS.c.project_id == project_id
    if caller.is_admin:
        yield from (SERVERS.c.host == query[name] for name in _OF_ADMINS if name in query)
    is_deleted = SERVERS.c.vm_state.in_((states.DELETED, states.SOFT_DELETED))
    has_period = "changes-since" in query or "changes-before" in query
    if has_period:
        first, last = map(format_time_ms, changes_ms(call))
        yield SERVERS.c.updated_at.between(first, last)
    if caller.is_admin and query.flag("deleted"):
        yield is_deleted
    elif (caller.is_admin and "deleted" in query) or not (has_period or "status" in query):
        yield ~is_deleted


def _conditions(call: Call[Any]) -> Iterator[ColumnElement[bool]]:
    query = call.query
    for name, text in query.items():
        if name in _EQUAL:
            yield SERVERS.c[_EQUAL[name]] == text
        elif name in _MATCHED:
            column = SERVERS.c[_MATCHED[name]]
            yield (column == text) | column.regexp_match(_pattern(text))
        elif name in _TIMES:
            yield SERVERS.c[_TIMES[name]] == format_time_ms(parse_ms(text))
        elif name in _FLAGS:
            yield _FLAGS[name] if query.flag(name) else ~_FLAGS[name]
        elif name in _NEVER_SET and text:
            yield false()
    yield from map(_has_tags, query.tag_filters())
    if "image" in query:
        yield SERVERS.c.image_id == query["image"].rpartition("/")[2]
    if "flavor" in query:
        yield SERVERS.c.flavor["id"].as_string() == query["flavor"].rpartition("/")[2]
    if "launch_index" in query:
        yield SERVERS.c.launch_index == query.number("launch_index")
    if "progress" in query:
        yield case((SERVERS.c.launched_at == "", 0), else_=100) == query.number("progress")
    if "power_state" in query:
        state = case(states.POWER_STATES, value=SERVERS.c.found["phase"].as_string(), else_=0)
        yield state == query.number("power_state")
    if statuses := {one.upper() for one in query.getlist("status")}:
        if call.at_least(38) and not statuses & _STATUSES:
            raise InvalidError("Invalid status value")
        yield _STATUS.in_(statuses & _STATUSES)


def _has_tags(tag_filter: TagFilter) -> ColumnElement[bool]:
    if len(tag_filter.tags) > COUNT_MAX:
        raise InvalidError(f"Invalid {tag_filter.kind} filter: it has more than {COUNT_MAX} tags.")
    return tag_condition(tag_filter, TAGS.c.name, TAGS.c.server_id == SERVERS.c.id)


def _pattern(text: str) -> str:
    """Return a filter as a regular expression. Invalid or costly patterns match literally."""
    plain = _ESCAPED.sub("x", text[:_PATTERN_LENGTH_MAX])
    is_portable = not (_COSTLY.search(plain) or _SET_OPERATOR.search(plain))
    if len(text) <= _PATTERN_LENGTH_MAX and is_portable:
        with suppress(InvalidError, re.error):
            # Like PostgreSQL and MariaDB, `re` rejects some patterns that RE2 takes. On bytes it
            # does not visit each character of a wide range.
            re.compile(text.encode(errors="replace"))
            if Pattern(text).size_bytes_max >= _TEXT_SIZE_BYTES_MAX:
                return text
    return re.escape(text[:_PATTERN_LENGTH_MAX])
