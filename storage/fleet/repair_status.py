"""The state of automatic repair, as `atoll status` and `atoll health` show it. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from storage.placement.rings import Rings


def repair_status(rings: Rings, keepers: Iterable[Mapping[str, Any]]) -> dict[str, Any]:
    """Return what the leading keeper reports, and which devices are out or being replaced."""
    idle = {"down": [], "returned": [], "remaining_s": 0, "guard": "", "reason": ""}
    reported = next((one["repair"] for one in keepers if "repair" in one), idle)
    return {**reported, "out": sorted(rings.out), "rebuilding": sorted(rings.newly_out)}


def repair_findings(fleet: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield what automatic repair does or waits for: a stable name, and a sentence."""
    repair = fleet["repair"]
    if repair["rebuilding"]:
        short = fleet["under_replicated"]
        left = f", {short} partitions short" if short else ""
        devices, stage = _devices(repair["rebuilding"]), fleet["rings"]["stage"]
        yield "repair_running", f"repair is rebuilding the copies of {devices} ({stage}{left})"
    due = (
        f"in {repair['remaining_s']} s" if repair["remaining_s"] else "as soon as rings can change"
    )
    if repair["guard"]:
        yield "repair_held", f"repair is held back by guard {repair['guard']}: {repair['reason']}"
    elif repair["down"]:
        yield "repair_pending", f"repair marks {_devices(repair['down'])} out {due}"
    elif repair["returned"]:
        yield "repair_pending", f"repair takes {_devices(repair['returned'])} back {due}"


def _devices(numbers: list[int]) -> str:
    return f"device{'s' * (len(numbers) > 1)} {', '.join(map(str, numbers))}"
