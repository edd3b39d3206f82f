"""Draws one conclusion from the status of the fleet, so that a page's parts agree. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from dashboard.formatting import State, count, duration
from dashboard.page_context import Resource

DOWN: Final = ("failed", "silent")
"""The states of a device that serves nothing. What it last reported is not shown."""


class Verdict(NamedTuple):
    """The arguments of the macro `verdict`."""

    kind: str
    title: str
    text: str = ""


def margins_of(fleet: Resource) -> list[tuple[int, int]] | None:
    """Return how many objects survive how many more failures, the most endangered first.

    None if there is no count yet, or if it was made before a device went down.
    """
    ledger = fleet["durability"]
    if not ledger or not {*_missed(fleet)} <= {*ledger.get("silent", ())}:
        return None
    distances = ledger["failures_from_loss"].items()
    return sorted((int(distance) - 1, objects) for distance, objects in distances if objects)


def verdict_of(fleet: Resource) -> Verdict:
    """Return the worst that is true of the data."""
    ledger, margins = fleet["durability"], margins_of(fleet)
    for number, noun in ((ledger.get("lost"), "object"), (ledger.get("unreadable"), "partition")):
        if number:
            text = "Bring devices back before you replace any."
            return Verdict("bad", f"{count(number, noun)} can't be read now", text)
    at_risk = dict(margins or ()).get(0)
    if ledger.get("short"):
        text = "A partition is a slice of the object namespace."
        if at_risk:
            text += f" One more failing device can lose {count(at_risk, 'object')}."
        title = f"Replicas are missing in {count(ledger['short'], 'partition')}"
        return Verdict("warn", title, text)
    if missed := _missed(fleet):
        return Verdict("warn", f"The store runs without {_devices(missed)}")
    if margins is None:
        return Verdict("", "Counting replicas")
    if at_risk:
        text = "No replica is missing, but their storage policy has no redundancy."
        return Verdict("warn", f"One failing device can lose {count(at_risk, 'object')}", text)
    if fleet["rings"]["stage"] != "rest":
        return Verdict("", "Data is moving between devices", fleet["rings"]["waiting"].capitalize())
    if fleet["rings"].get("queue") and fleet["rings"]["waiting"]:
        return Verdict("warn", "A queued change is on hold", fleet["rings"]["waiting"].capitalize())
    return Verdict("ok", "All data is fully replicated")


def repair_states(fleet: Resource) -> Iterator[State]:
    """Yield what automatic repair does, has done, or waits for."""
    repair = fleet["repair"]
    when = f"in {duration(repair['remaining_s'])}" if repair["remaining_s"] else "next"
    if repair["rebuilding"]:
        yield State("busy", f"Rebuilding the replicas of {_devices(repair['rebuilding'])}")
    if repair["guard"]:
        yield State("warn", f"Automatic repair is on hold: {repair['reason']}")
    elif repair["down"]:
        yield State("busy", f"The replicas of {_devices(repair['down'])} are rebuilt {when}")
    elif repair["returned"]:
        yield State("busy", f"Data moves back to {_devices(repair['returned'])} {when}")
    if done := sorted({*repair["out"]} - {*repair["rebuilding"]}):
        yield State("off", f"Other devices have taken over from {_devices(done)}")


def _missed(fleet: Resource) -> list[int]:
    """Return the devices that are down, unless repair has already moved their data elsewhere."""
    repaired = {*fleet["repair"]["out"]} - {*fleet["repair"]["rebuilding"]}
    down = (one["device"] for one in fleet["devices"] if one["state"] in DOWN)
    return [one for one in down if one not in repaired]


def _devices(numbers: Iterable[int]) -> str:
    texts = [str(one) for one in numbers]
    return f"device{'s' * (len(texts) > 1)} {', '.join(texts)}"
