"""Usage: what each thing used in a month, and what it costs where the operator has set prices."""

from __future__ import annotations

import csv
import re
from calendar import monthrange
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from io import StringIO
from itertools import accumulate
from typing import Any, Final, NamedTuple

from starlette.responses import Response

from atoll.spreadsheets import as_text
from atoll.web import HttpError
from dashboard.formatting import money, parse_time
from dashboard.page_context import PageContext, Thing, View
from dashboard.responses import HEADERS
from dashboard.routing import page, route
from metering.protocol import METERS, Meter
from metering.settings import MeteringSettings

DAY_S: Final = 86_400
MONTH_HOURS: Final = 730
GROUPS: Final = ("original_resource_id", "display_name")


class Kind(NamedTuple):
    """A kind of things that are counted.

    Attributes:
        label: what people call it.
        place: path of its pages; the id follows, unless the path ends with a slash.
        metric: that tells most of what it used.
        unit: of that metric in an hour.
    """

    label: str
    place: str
    metric: str
    unit: str


KINDS: Final[Mapping[str, Kind]] = {
    "instance": Kind("Server", "servers", "instance", "hours"),
    "volume": Kind("Volume", "volumes", "volume.size", "GB hours"),
    "image": Kind("Image", "images/", "image.size", "GB hours"),
    "floating_ip": Kind("Public address", "networks/addresses/", "ip.floating", "hours"),
    "swift_account": Kind("Objects", "objects/", "storage.objects.size", "GB hours"),
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Used:
    """What a thing used in a month.

    Attributes:
        amount: in the unit of its kind.
        cost: of all that it used.
        days: day of the month → its part of the cost.
    """

    id: str
    name: str
    kind: Kind
    amount: Decimal = Decimal()
    cost: Decimal = Decimal()
    days: defaultdict[int, Decimal] = field(default_factory=lambda: defaultdict(Decimal))

    @property
    def to(self) -> str:
        """The address of its page."""
        place = self.kind.place
        return place.rstrip("/") if place.endswith("/") else f"{place}/{self.id}"


class Cost(NamedTuple):
    """What a month costs.

    Attributes:
        month: its first day.
        currency: of all amounts.
        sums: what it had cost at its beginning, and at the end of each day until now.
        days: of the whole month.
        expected: by its end, if the rest is like yesterday; None if that can't be told.
    """

    month: datetime
    currency: str
    sums: Sequence[Decimal]
    days: int
    expected: Decimal | None


def cost_of(used: Sequence[Used], month: str, now_s: float, currency: str) -> Cost:
    """Return what things cost together."""
    first = parse_time(period_of(month)["start"])
    days, passed = monthrange(first.year, first.month)[1], (now_s - first.timestamp()) / DAY_S
    begun = range(1, min(days, int(passed) + 1) + 1)
    daily = [sum((one.days[day] for one in used), Decimal()) for day in begun]
    sums, expected = list(accumulate(daily, initial=Decimal())), None
    if 1 <= passed < days and daily[-2]:
        expected = sums[-1] + daily[-2] * Decimal(days - passed)
    return Cost(first, currency, sums, days, expected)


async def find_cost(visit: PageContext) -> Cost | None:
    """Return what this month costs; None where nothing has a price."""
    settings, month = visit.dashboard.config[MeteringSettings], _months(visit.now_s)[0]
    if not visit.has("metering") or not any(settings.prices.values()):
        return None
    used = [Used(id=type_, name=kind.label, kind=kind) for type_, kind in KINDS.items()]
    for one in used:  # each stands for all things of its kind, which metering adds up far faster
        for metric, meter in METERS[one.id].items():
            if price := Decimal(str(settings.prices.get(metric, 0))):
                for _, days in await _sums(visit, one.id, metric, period_of(month), ["project_id"]):
                    for day, hours in days.items():
                        one.days[day] += _paid(hours, meter) * price
    return cost_of(used, month, visit.now_s, settings.currency)


def monthly_prices(visit: PageContext, sizes: Sequence[Thing]) -> Mapping[str, str]:
    """Return what a server of each flavor costs while it runs; nothing where that is free."""
    settings, meters = visit.dashboard.config[MeteringSettings], METERS["instance"]

    def hourly(size: Thing) -> float:
        had = {
            "instance": 1,
            "vcpus": size["vcpus"],
            "memory": size["ram"],
            "disk.root.size": size["disk"],
        }
        return sum(float(_paid(had[one], meters[one])) * settings.prices.get(one, 0) for one in had)

    if not visit.has("metering") or not any(map(hourly, sizes)):
        return {}
    return {one["id"]: money(settings.currency, hourly(one) * MONTH_HOURS) for one in sizes}


async def show_usage(visit: PageContext) -> View:
    """Show what the project used in a month."""
    months, settings = _months(visit.now_s), visit.dashboard.config[MeteringSettings]
    month = visit.query.get("month", months[0])
    used = await find_usage(visit, month)
    there = await visit.all("compute", "servers") + await visit.all("volume", "volumes")
    return View(
        "usage.html",
        cost=cost_of(used, month, visit.now_s, settings.currency),
        has_prices=any(settings.prices.values()),
        month=month,
        months={one: f"{parse_time(period_of(one)['start']):%B %Y}" for one in (*months, month)},
        there={one["id"] for one in there},
        used=used,
    )


async def download_usage(visit: PageContext) -> Response:
    """Return the same as a table for spreadsheets."""
    month = visit.query.get("month", _months(visit.now_s)[0])
    used = await find_usage(visit, month)
    file = StringIO()
    rows = csv.writer(file)
    rows.writerow(("month", "kind", "name", "id", "amount", "unit", "cost"))
    for one in used:
        texts = (month, one.kind.label, as_text(one.name), as_text(one.id))
        rows.writerow((*texts, f"{one.amount:.4f}", one.kind.unit, f"{one.cost:.4f}"))
    headers = {**HEADERS, "content-disposition": f"attachment; filename=usage-{month}.csv"}
    return Response(file.getvalue(), 200, headers, "text/csv")


def _months(now_s: float) -> Sequence[str]:
    """Return this month and the one before, as far back as single things are known."""
    now = datetime.fromtimestamp(now_s, UTC)
    before = now.replace(day=1) - timedelta(days=1)
    return f"{now:%Y-%m}", f"{before:%Y-%m}"


async def find_usage(visit: PageContext, month: str) -> list[Used]:
    """Return what each thing used in a month, the most expensive first.

    Raises:
        HttpError: this is no month.
    """
    period, prices = period_of(month), visit.dashboard.config[MeteringSettings].prices
    found: dict[str, Used] = {}
    for type_, kind in KINDS.items():
        for metric, meter in METERS[type_].items():
            price = Decimal(str(prices.get(metric, 0)))
            if not price and metric != kind.metric:
                continue
            for group, days in await _sums(visit, type_, metric, period, GROUPS):
                id_, amount = group["original_resource_id"], _paid(sum(days.values()), meter)
                name = "All buckets" if type_ == "swift_account" else group["display_name"] or id_
                one = found.get(id_) or Used(id=id_, name=name, kind=kind)
                for day, hours in days.items():
                    one.days[day] += _paid(hours, meter) * price
                told = amount if metric == kind.metric else one.amount
                found[id_] = replace(one, amount=told, cost=one.cost + amount * price)
    return sorted(found.values(), key=lambda one: (-one.cost, one.kind.label, one.name))


def period_of(month: str) -> Mapping[str, str]:
    """Return the beginning and the end of a month."""
    if not re.fullmatch(r"2[0-9]{3}-(0[1-9]|1[0-2])", month):
        raise HttpError(400, f"{month[:20]!r} is no month. One is 2026-12.")
    first = parse_time(f"{month}-01")
    after = (first + timedelta(days=31)).replace(day=1)
    return {"start": first.isoformat(), "stop": after.isoformat()}


def _paid(amount: float, meter: Meter) -> Decimal:
    return Decimal(repr(amount)) / meter.divisor


async def _sums(
    visit: PageContext, type_: str, metric: str, period: Mapping[str, str], groups: Sequence[str]
) -> Iterator[tuple[Mapping[str, Any], Mapping[int, float]]]:
    """Return what groups of things had of a metric, times hours, by the day of the month."""
    body = {
        "operations": ["aggregate", "sum", ["metric", metric, "sum"]],
        "resource_type": type_,
        "search": {"=": {"project_id": visit.session.project_id}},
    }
    query = {**period, "granularity": str(DAY_S), "fill": "0", "groupby": groups}
    try:
        found = await visit.ask("POST", "metering", "aggregates", query=query, body=body)
    except HttpError as error:
        if error.status == 404:  # the operator does not have this type counted
            return iter(())
        raise
    series = ((one["group"], one["measures"]["measures"].get("aggregated", ())) for one in found)
    sums = (
        (thing, {parse_time(at).day: amount for at, _, amount in points})
        for thing, points in series
    )
    return ((thing, days) for thing, days in sums if any(days.values()))


ROUTES = (*page("/usage", show_usage), route("GET", "/usage.csv", download_usage))
