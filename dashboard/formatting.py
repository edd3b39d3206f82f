"""Formats states, sizes, times and messages for pages."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterable, Mapping
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Any, Final, NamedTuple

from atoll.json_text import indent_json
from atoll.times import parse_datetime

SPACE: Final = "\N{NO-BREAK SPACE}"


class State(NamedTuple):
    """A resource's status as it is displayed.

    Attributes:
        kind: the CSS class: ok, off, busy, warn or bad.
        word: the label.
    """

    kind: str
    word: str


_SERVERS: Final[Mapping[str, State]] = {
    "ACTIVE": State("ok", "Running"),
    "BUILD": State("busy", "Creating"),
    "ERROR": State("bad", "Failed"),
    "HARD_REBOOT": State("busy", "Rebooting"),
    "PAUSED": State("off", "Paused"),
    "REBOOT": State("busy", "Rebooting"),
    "REBUILD": State("busy", "Rebuilding"),
    "RESIZE": State("busy", "Resizing"),
    "RESCUE": State("warn", "In rescue"),
    "REVERT_RESIZE": State("busy", "Reverting"),
    "SHELVED": State("off", "Shelved"),
    "SHELVED_OFFLOADED": State("off", "Shelved"),
    "MIGRATING": State("busy", "Migrating"),
    "SHUTOFF": State("off", "Stopped"),
    "SUSPENDED": State("off", "Suspended"),
    "VERIFY_RESIZE": State("warn", "Verify resize"),
}
SERVER_STATUSES: Final = frozenset(_SERVERS)
"""Every status that a server can have before it is deleted."""
_TASKS: Final[Mapping[str, State]] = {
    "deleting": State("busy", "Deleting"),
    "powering-off": State("busy", "Stopping"),
    "powering-on": State("busy", "Starting"),
    "shelving": State("busy", "Shelving"),
    "shelving_image_pending_upload": State("busy", "Shelving"),
    "shelving_image_uploading": State("busy", "Shelving"),
    "shelving_offloading": State("busy", "Shelving"),
    "unshelving": State("busy", "Unshelving"),
}
_THINGS: Final[Mapping[str, State]] = {
    "active": State("ok", "Ready"),
    "attaching": State("busy", "Attaching"),
    "available": State("off", "Available"),
    "creating": State("busy", "Creating"),
    "deactivated": State("off", "Deactivated"),
    "deleting": State("busy", "Deleting"),
    "detaching": State("busy", "Detaching"),
    "extending": State("busy", "Extending"),
    "in-use": State("ok", "In use"),
    "queued": State("off", "Queued"),
    "reserved": State("busy", "Attaching"),
    "backing-up": State("busy", "Backing up"),
    "downloading": State("busy", "Downloading"),
    "importing": State("busy", "Importing"),
    "restoring": State("busy", "Restoring"),
    "restoring-backup": State("busy", "Restoring"),
    "reverting": State("busy", "Reverting"),
    "uploading": State("warn", "Partly uploaded"),
    "saving": State("busy", "Saving"),
}
_PARTICIPLES: Final = {"CREATE": "Created", "UPDATE": "Updated", "DELETE": "Deleted"}
SERVER_STATES: Final = {"ACTIVE": "Running", "SHUTOFF": "Stopped", "ERROR": "Failed"}
"""The statuses that the server list can be filtered by."""
_CONTROL: Final = re.compile(
    r"\x1b\[[0-?]*[ -/]*[@-~]"  # colours and movements of the cursor (ECMA-48)
    r"|\x1b\][^\x07\x1b]*(?:\x07|\x1b\\)?|\x1b[@-_]?|[\x00-\x08\x0b-\x1f\x7f]"
)
_SPANS: Final = (
    ("year", 31_557_600),
    ("month", 2_629_800),
    ("day", 86_400),
    ("hour", 3600),
    ("minute", 60),
)
_SIGNS: Final = {"EUR": "€", "GBP": "£", "USD": "$"}
_TERMS: Final = {
    "ec2 create credential": "create S3 key",
    "ec2 delete credential": "delete S3 key",
    "floatingip": "floating IP",
    "floating ip": "floating IP",
    "loadbalancer": "load balancer",
}
_UNITS: Final = ("bytes", "kB", "MB", "GB", "TB", "PB")


def server_state(server: Mapping[str, Any]) -> State:
    """Return the displayed state of a server from Nova's status and task state."""
    status = str(server["status"])
    task = _TASKS.get(server.get("OS-EXT-STS:task_state") or "")
    return task or _SERVERS.get(status) or State("warn", status.capitalize().replace("_", " "))


def thing_state(status: str) -> State:
    """Return the state of a volume, snapshot or image."""
    is_bad = status.startswith("error") or status == "killed"
    other = State("bad" if is_bad else "warn", status.capitalize().replace("_", " "))
    return _THINGS.get(status, other)


def stack_state(status: str) -> State:
    """Return the state of a stack or of its resource: "CREATE_COMPLETE" is "Created"."""
    action, _, result = status.partition("_")
    label = status.capitalize().replace("_", " ")
    if result == "COMPLETE":
        return State("ok", _PARTICIPLES.get(action, label))
    return State("bad" if result == "FAILED" else "busy" if result else "off", label)


def memory(mib: int) -> str:
    """Format an amount of memory: "512 MB", "2 GB"."""
    return f"{mib}{SPACE}MB" if mib % 1024 else f"{mib // 1024}{SPACE}GB"


def money(currency: str, amount: float | Decimal) -> str:
    """Format an amount of money: "€ 1,204.50", "CHF 3.00"."""
    return f"{_SIGNS.get(currency, currency)}{SPACE}{amount:,.2f}"


def count(number: int, thing: str) -> str:
    """Format a number with its noun: "1 server", "1,204 servers"."""
    ending = "" if number == 1 else "es" if thing.endswith("s") else "s"
    return f"{number:,}{SPACE}{thing}{ending}"


def called(thing: Mapping[str, Any]) -> str:
    """Return a resource's display name: its name, else another identifier such as its id."""
    keys = ("name", "stack_name", "floating_ip_address", "access", "id")
    return str(next(filter(None, map(thing.get, keys))))


def names(things: Iterable[Mapping[str, Any]]) -> dict[str, str]:
    """Return the display names of resources by id, sorted by name."""
    return {one["id"]: called(one) for one in sorted(things, key=called)}


def address_choices(
    unused: Iterable[Mapping[str, Any]], networks: Iterable[Mapping[str, Any]]
) -> dict[str, str]:
    """Return labels by id: of unused floating IPs, then of the networks that give new ones."""
    return {
        **{id_: f"{name} (yours, unused)" for id_, name in names(unused).items()},
        **{id_: f"A new one from {name}" for id_, name in names(networks).items()},
    }


def words(name: str) -> str:
    """Turn an API identifier into a label: "compute:stop_server" is "Stop server"."""
    label = re.sub(r"_|(?<=[a-z])(?=[A-Z])", " ", name.rpartition(":")[2]).lower()
    label = re.sub("|".join(_TERMS), lambda match: _TERMS[match[0]], label)
    return label[:1].upper() + label[1:]


def duration(seconds: float) -> str:
    """Format an approximate duration: "5 hours", "14 months"."""
    for unit, size_s in _SPANS:
        if seconds >= 2 * size_s:
            return count(round(seconds / size_s), unit)
    return count(round(seconds), "second")


def size(size_bytes: float) -> str:
    """Format a size in decimal units: "48 kB", "6.2 MB"."""
    unit = 0
    while size_bytes >= 999.5 and unit < len(_UNITS) - 1:
        size_bytes, unit = size_bytes / 1000, unit + 1
    number = f"{size_bytes:.1f}" if unit > 1 and size_bytes < 10 else f"{size_bytes:.0f}"
    return f"{number.removesuffix('.0')}{SPACE}{_UNITS[unit]}"


def speed(bytes_per_s: float) -> str:
    """Format a throughput: "48 kB/s"."""
    return f"{size(round(bytes_per_s))}/s"


def rate(per_s: float) -> str:
    """Format a rate of requests: "0.25/s", "1,200/s"."""
    return f"{per_s:,.0f}/s" if per_s >= 10 else f"{round(per_s, 3):.2g}/s"


def latency(seconds: float | None) -> str:
    """Format a latency: "0.42 ms", "1,200 ms"; a dash if nothing was measured."""
    if not seconds:
        return "\N{EN DASH}"
    return f"{seconds * 1000:{',.0f' if seconds >= 0.01 else '.2g'}}{SPACE}ms"


def pretty_json(text: str) -> str:
    """Indent a valid JSON document, unless it is empty or its author has laid it out."""
    if not text or "\n" in text.strip():
        return text
    return indent_json(json.loads(text))


def parse_time(text: str) -> datetime:
    """Parse an API timestamp; one without a time zone is in UTC."""
    return parse_datetime(text)


def moment(text: str, now_s: float) -> str:
    """Format a time relative to now: "Today, 09:41 UTC", "12 December", "3 November 2025"."""
    then, now = parse_time(text), datetime.fromtimestamp(now_s, UTC)
    for word, day in (("Today", now), ("Yesterday", now - timedelta(days=1))):
        if then.date() == day.date():
            return f"{word}, {then:%H:%M} UTC"
    return f"{then.day} {then:%B}" if then.year == now.year else f"{then.day} {then:%B %Y}"


def plain(text: str) -> str:
    """Strip terminal control sequences from console output."""
    return _CONTROL.sub("", text.replace("\r\n", "\n"))


def next_name(stem: str, taken: Collection[str]) -> str:
    """Return the first free name of a series: "server-3"."""
    number = 1
    while f"{stem}-{number}" in taken:
        number += 1
    return f"{stem}-{number}"
