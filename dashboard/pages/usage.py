"""Monthly usage per resource, with costs if the operator has set prices."""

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
from dashboard.page_context import PageContext, Resource, View
from dashboard.responses import HEADERS
from dashboard.routing import page, route
from metering.protocol import METERS, Meter
from metering.settings import MeteringSettings

DAY_S: Final = 86_400
MONTH_HOURS: Final = 730
GROUPS: Final = ("original_resource_id", "display_name")


class MeteredType(NamedTuple):
    """A type of metered resource.

    Attributes:
        place: the dashboard path of its pages. The id is appended unless it ends with a slash.
        metric: the metric shown as its usage.
        unit: the metric's unit multiplied by hours.
        csv_alias: its `kind` in `usage.csv`, if that is not the label. Programs read that file,
            so a released value must not change with the label.
    """

    label: str
    place: str
    metric: str
    unit: str
    csv_alias: str = ""

    @property
    def csv_kind(self) -> str:
        """The value of the column `kind` in `usage.csv`."""
        return self.csv_alias or self.label


KINDS: Final[Mapping[str, MeteredType]] = {
    "instance": MeteredType("Server", "servers", "instance", "hours"),
    "volume": MeteredType("Volume", "volumes", "volume.size", "GB hours"),
    "image": MeteredType("Image", "images/", "image.size", "GB hours"),
    "floating_ip": MeteredType(
        "Floating IP", "networks/addresses/", "ip.floating", "hours", csv_alias="Public address"
    ),
    "swift_account": MeteredType("Objects", "objects/", "storage.objects.size", "GB hours"),
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Used:
    """A resource's usage in one month.

    Attributes:
        amount: the usage in `kind.unit`.
        cost: the total over all its metrics.
        days: the cost by day of the month.
    """

    id: str
    name: str
    kind: MeteredType
    amount: Decimal = Decimal()
    cost: Decimal = Decimal()
    days: defaultdict[int, Decimal] = field(default_factory=lambda: defaultdict(Decimal))

    @property
    def to(self) -> str:
        """The URL of the resource's page."""
        place = self.kind.place
        return place.rstrip("/") if place.endswith("/") else f"{place}/{self.id}"


class Cost(NamedTuple):
    """The cost of one month.

    Attributes:
        month: the month's first day.
        sums: the cumulative cost, starting at zero, after each day so far.
        days: the number of days in the month.
        expected: the forecast for the month at yesterday's rate; None if there is no basis for one.
    """

    month: datetime
    currency: str
    sums: Sequence[Decimal]
    days: int
    expected: Decimal | None


def cost_of(used: Sequence[Used], month: str, now_s: float, currency: str) -> Cost:
    """Add up the cost of resources in a month."""
    first = parse_time(period_of(month)["start"])
    days, passed = monthrange(first.year, first.month)[1], (now_s - first.timestamp()) / DAY_S
    begun = range(1, min(days, int(passed) + 1) + 1)
    daily = [sum((one.days[day] for one in used), Decimal()) for day in begun]
    sums, expected = list(accumulate(daily, initial=Decimal())), None
    if 1 <= passed < days and daily[-2]:
        expected = sums[-1] + daily[-2] * Decimal(days - passed)
    return Cost(first, currency, sums, days, expected)


async def find_cost(context: PageContext) -> Cost | None:
    """Return the cost of the current month, or None if no prices are set."""
    settings, month = context.dashboard.config[MeteringSettings], _months(context.now_s)[0]
    if not context.has("metering") or not any(settings.prices.values()):
        return None
    used = [Used(id=type_, name=kind.label, kind=kind) for type_, kind in KINDS.items()]
    for one in used:  # one entry per resource type, which is much faster to aggregate
        for metric, meter in METERS[one.id].items():
            if price := Decimal(str(settings.prices.get(metric, 0))):
                for _, days in await _sums(
                    context, one.id, metric, period_of(month), ["project_id"]
                ):
                    for day, hours in days.items():
                        one.days[day] += _paid(hours, meter) * price
    return cost_of(used, month, context.now_s, settings.currency)


def monthly_prices(context: PageContext, sizes: Sequence[Resource]) -> Mapping[str, str]:
    """Return the monthly price of a running server by flavor id; empty if all are free."""
    settings, meters = context.dashboard.config[MeteringSettings], METERS["instance"]

    def hourly(size: Resource) -> float:
        had = {
            "instance": 1,
            "vcpus": size["vcpus"],
            "memory": size["ram"],
            "disk.root.size": size["disk"],
        }
        return sum(float(_paid(had[one], meters[one])) * settings.prices.get(one, 0) for one in had)

    if not context.has("metering") or not any(map(hourly, sizes)):
        return {}
    return {one["id"]: money(settings.currency, hourly(one) * MONTH_HOURS) for one in sizes}


async def show_usage(context: PageContext) -> View:
    """Show what the project used in a month."""
    months, settings = _months(context.now_s), context.dashboard.config[MeteringSettings]
    month = context.query.get("month", months[0])
    used = await find_usage(context, month)
    there = await context.all("compute", "servers") + await context.all("volume", "volumes")
    return View(
        "usage.html",
        cost=cost_of(used, month, context.now_s, settings.currency),
        has_prices=any(settings.prices.values()),
        month=month,
        months={one: f"{parse_time(period_of(one)['start']):%B %Y}" for one in (*months, month)},
        there={one["id"] for one in there},
        used=used,
    )


async def download_usage(context: PageContext) -> Response:
    """Download a month's usage as CSV."""
    month = context.query.get("month", _months(context.now_s)[0])
    used = await find_usage(context, month)
    file = StringIO()
    rows = csv.writer(file)
    rows.writerow(("month", "kind", "name", "id", "amount", "unit", "cost"))
    for one in used:
        texts = (month, one.kind.csv_kind, as_text(one.name), as_text(one.id))
        rows.writerow((*texts, f"{one.amount:.4f}", one.kind.unit, f"{one.cost:.4f}"))
    headers = {**HEADERS, "content-disposition": f"attachment; filename=usage-{month}.csv"}
    return Response(file.getvalue(), 200, headers, "text/csv")


def _months(now_s: float) -> Sequence[str]:
    """Return the current and the previous month; per-resource usage is kept that long."""
    now = datetime.fromtimestamp(now_s, UTC)
    before = now.replace(day=1) - timedelta(days=1)
    return f"{now:%Y-%m}", f"{before:%Y-%m}"


async def find_usage(context: PageContext, month: str) -> list[Used]:
    """Return each resource's usage in a month, most expensive first.

    Raises:
        HttpError: the month is invalid.
    """
    period, prices = period_of(month), context.dashboard.config[MeteringSettings].prices
    by_id: dict[str, Used] = {}
    for type_, kind in KINDS.items():
        for metric, meter in METERS[type_].items():
            price = Decimal(str(prices.get(metric, 0)))
            if not price and metric != kind.metric:
                continue
            for group, days in await _sums(context, type_, metric, period, GROUPS):
                id_, amount = group["original_resource_id"], _paid(sum(days.values()), meter)
                name = "All buckets" if type_ == "swift_account" else group["display_name"] or id_
                used = by_id.get(id_) or Used(id=id_, name=name, kind=kind)
                for day, hours in days.items():
                    used.days[day] += _paid(hours, meter) * price
                total = amount if metric == kind.metric else used.amount
                by_id[id_] = replace(used, amount=total, cost=used.cost + amount * price)
    return sorted(by_id.values(), key=lambda used: (-used.cost, used.kind.csv_kind, used.name))


def period_of(month: str) -> Mapping[str, str]:
    """Return the beginning and the end of a month."""
    if not re.fullmatch(r"2[0-9]{3}-(0[1-9]|1[0-2])", month):
        raise HttpError(400, f"{month[:20]!r} is not a valid month. Use the form 2026-12.")
    first = parse_time(f"{month}-01")
    after = (first + timedelta(days=31)).replace(day=1)
    return {"start": first.isoformat(), "stop": after.isoformat()}


def _paid(amount: float, meter: Meter) -> Decimal:
    return Decimal(repr(amount)) / meter.divisor


async def _sums(
    context: PageContext, type_: str, metric: str, period: Mapping[str, str], groups: Sequence[str]
) -> Iterator[tuple[Mapping[str, Any], Mapping[int, float]]]:
    """Return each group's daily sums of a metric, multiplied by hours."""
    body = {
        "operations": ["aggregate", "sum", ["metric", metric, "sum"]],
        "resource_type": type_,
        "search": {"=": {"project_id": context.session.project_id}},
    }
    query = {**period, "granularity": str(DAY_S), "fill": "0", "groupby": groups}
    try:
        aggregates = await context.call("POST", "metering", "aggregates", query=query, body=body)
    except HttpError as error:
        if error.status == 404:  # metering of this resource type is disabled
            return iter(())
        raise
    series = (
        (one["group"], one["measures"]["measures"].get("aggregated", ())) for one in aggregates
    )
    sums = (
        (group, {parse_time(at).day: amount for at, _, amount in points})
        for group, points in series
    )
    return ((group, days) for group, days in sums if any(days.values()))


ROUTES = (*page("/usage", show_usage), route("GET", "/usage.csv", download_usage))
