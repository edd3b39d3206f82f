"""Formats states, sizes, times and messages for pages."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Any, Final, NamedTuple

from atoll.times import parse_datetime

SPACE: Final = "\N{NO-BREAK SPACE}"


class State(NamedTuple):
    """The state of a thing.

    Attributes:
        kind: how it looks: ok, off, busy, warn or bad.
        word: what it is.
    """

    kind: str
    word: str


_SERVERS: Final[Mapping[str, State]] = {
    "ACTIVE": State("ok", "Running"),
    "BUILD": State("busy", "Being created"),
    "ERROR": State("bad", "Failed"),
    "HARD_REBOOT": State("busy", "Restarting"),
    "PAUSED": State("off", "Paused"),
    "REBOOT": State("busy", "Restarting"),
    "REBUILD": State("busy", "Being rebuilt"),
    "RESIZE": State("busy", "Being resized"),
    "RESCUE": State("warn", "In rescue"),
    "REVERT_RESIZE": State("busy", "Going back"),
    "SHELVED": State("off", "Shelved"),
    "SHELVED_OFFLOADED": State("off", "Shelved"),
    "MIGRATING": State("busy", "Moving"),
    "SHUTOFF": State("off", "Stopped"),
    "SUSPENDED": State("off", "Suspended"),
    "VERIFY_RESIZE": State("warn", "Resized"),
}
SERVER_STATUSES: Final = frozenset(_SERVERS)
"""All that a server can have until it is deleted."""
_TASKS: Final[Mapping[str, State]] = {
    "deleting": State("busy", "Being deleted"),
    "powering-off": State("busy", "Stopping"),
    "powering-on": State("busy", "Starting"),
}
_THINGS: Final[Mapping[str, State]] = {
    "active": State("ok", "Ready"),
    "attaching": State("busy", "Being attached"),
    "available": State("off", "Not attached"),
    "creating": State("busy", "Being created"),
    "deactivated": State("off", "Deactivated"),
    "deleting": State("busy", "Being deleted"),
    "detaching": State("busy", "Being detached"),
    "extending": State("busy", "Growing"),
    "in-use": State("ok", "In use"),
    "queued": State("off", "Without bytes"),
    "reserved": State("busy", "Being attached"),
    "backing-up": State("busy", "Being backed up"),
    "downloading": State("busy", "Being filled"),
    "importing": State("busy", "Being imported"),
    "restoring": State("busy", "Being restored"),
    "restoring-backup": State("busy", "Being restored"),
    "reverting": State("busy", "Going back"),
    "uploading": State("warn", "Partly uploaded"),
    "saving": State("busy", "Being uploaded"),
}
_VERBS: Final = {"CREATE": "creat", "UPDATE": "updat", "DELETE": "delet", "CHECK": "check"}
SERVER_STATES: Final = {"ACTIVE": "Running", "SHUTOFF": "Stopped", "ERROR": "Failed"}
"""States by which servers are found."""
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
_PLAIN_WORDS: Final = {
    "ec2 create credential": "create S3 key",
    "ec2 delete credential": "delete S3 key",
    "flavor": "size",
    "floatingip": "public address",
    "key pair": "key",
    "loadbalancer": "balancer",
    "security group rule": "access rule",
    "security group": "rule group",
}
_UNITS: Final = ("bytes", "kB", "MB", "GB", "TB", "PB")


def server_state(server: Mapping[str, Any]) -> State:
    """Return the state of a server as Nova shows it."""
    status = str(server["status"])
    task = _TASKS.get(server.get("OS-EXT-STS:task_state") or "")
    return task or _SERVERS.get(status) or State("warn", status.capitalize().replace("_", " "))


def thing_state(status: str) -> State:
    """Return the state of a volume, snapshot or image."""
    is_bad = status.startswith("error") or status == "killed"
    other = State("bad" if is_bad else "warn", status.capitalize().replace("_", " "))
    return _THINGS.get(status, other)


def stack_state(status: str) -> State:
    """Return the state of a stack or of a resource: "CREATE_COMPLETE" is "Created"."""
    action, _, result = status.partition("_")
    verb = _VERBS.get(action, action.lower())
    if result == "COMPLETE":
        return State("ok", f"{verb}ed".capitalize())
    if result == "FAILED":
        return State("bad", f"Not {verb}ed")
    return State("busy", f"Being {verb}ed") if result else State("off", status.capitalize())


def memory(mib: int) -> str:
    """Return an amount of memory: "512 MB", "2 GB"."""
    return f"{mib}{SPACE}MB" if mib % 1024 else f"{mib // 1024}{SPACE}GB"


def money(currency: str, amount: float | Decimal) -> str:
    """Return an amount of money: "€ 1,204.50", "CHF 3.00"."""
    return f"{_SIGNS.get(currency, currency)}{SPACE}{amount:,.2f}"


def count(number: int, thing: str) -> str:
    """Return a number of things: "1 server", "1,204 servers"."""
    ending = "" if number == 1 else "es" if thing.endswith("s") else "s"
    return f"{number:,}{SPACE}{thing}{ending}"


def called(thing: Mapping[str, Any]) -> str:
    """Return what people call a thing: its name, or what else tells it from others."""
    keys = ("name", "stack_name", "floating_ip_address", "access", "id")
    return str(next(filter(None, map(thing.get, keys))))


def names(things: Iterable[Mapping[str, Any]]) -> dict[str, str]:
    """Return what things are called by their ids, in the order of the alphabet."""
    return {one["id"]: called(one) for one in sorted(things, key=called)}


def words(name: str) -> str:
    """Return a name of an API as words: "compute:stop_server" is "Stop server"."""
    told = re.sub(r"_|(?<=[a-z])(?=[A-Z])", " ", name.rpartition(":")[2]).lower()
    told = re.sub("|".join(_PLAIN_WORDS), lambda found: _PLAIN_WORDS[found[0]], told)
    return told[:1].upper() + told[1:]


def duration(seconds: float) -> str:
    """Return about how long something takes: "5 hours", "14 months"."""
    for unit, size_s in _SPANS:
        if seconds >= 2 * size_s:
            return count(round(seconds / size_s), unit)
    return count(round(seconds), "second")


def size(size_bytes: float) -> str:
    """Return a size as people compare it: "48 kB", "6.2 MB"."""
    unit = 0
    while size_bytes >= 999.5 and unit < len(_UNITS) - 1:
        size_bytes, unit = size_bytes / 1000, unit + 1
    number = f"{size_bytes:.1f}" if unit > 1 and size_bytes < 10 else f"{size_bytes:.0f}"
    return f"{number.removesuffix('.0')}{SPACE}{_UNITS[unit]}"


def parse_time(text: str) -> datetime:
    """Return a time of an API; all of them are in UTC, and few say so."""
    return parse_datetime(text)


def moment(text: str, now_s: float) -> str:
    """Return a time by how near it is: "Today, 09:41 UTC", "12 December", "3 November 2025"."""
    then, now = parse_time(text), datetime.fromtimestamp(now_s, UTC)
    for word, day in (("Today", now), ("Yesterday", now - timedelta(days=1))):
        if then.date() == day.date():
            return f"{word}, {then:%H:%M} UTC"
    return f"{then.day} {then:%B}" if then.year == now.year else f"{then.day} {then:%B %Y}"


def plain(text: str) -> str:
    """Return what a console shows, without the codes that steer a terminal."""
    return _CONTROL.sub("", text.replace("\r\n", "\n"))


def next_name(stem: str, taken: Collection[str]) -> str:
    """Return the first free name of a series: "server-3"."""
    number = 1
    while f"{stem}-{number}" in taken:
        number += 1
    return f"{stem}-{number}"
