"""What an operator can set about metering."""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import dataclass

from atoll.config import setting


def _prices_complaint(prices: Mapping[str, float]) -> str | None:
    if all(price >= 0 and math.isfinite(price) for price in prices.values()):
        return None
    return "must be a table of metrics with prices from 0 on"


@dataclass(frozen=True, slots=True, kw_only=True)
class MeteringSettings:
    """What is counted of each project (Gnocchi 1), and what it costs."""

    collect: tuple[str, ...] = setting(
        ("instance", "volume", "image", "floating_ip", "network_meter", "swift_account"),
        "Types of things that are counted. Plug-ins add more (docs/reference/metering.md).",
    )
    interval_s: int = setting(
        300,
        "How often metering compares what it knows with what there is, and looks at the store, in "
        "seconds. Services tell the rest at once.",
        low=10,
        high=3600,
    )
    keep_days: int = setting(
        62,
        "How long single readings are kept, and things that are gone. What a project used in a "
        "month stays for good.",
        low=32,
        high=36_500,
    )
    alarm_hosts: tuple[str, ...] = setting(
        (),
        "Hosts that alarms may call by http or https, such as `hooks.example.org`. The calls come "
        "from inside the cloud, so by default there are none.",
    )
    prices: Mapping[str, float] = setting(
        {},
        "Price of each metric for an hour, such as `vcpus = 0.01`; the units are those that `atoll "
        "meter` shows. What has no price is free.",
        check=_prices_complaint,
    )
    currency: str = setting("EUR", "What prices are in.")
