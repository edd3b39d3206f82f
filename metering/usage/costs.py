"""Converts usage totals to billing units and costs."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from decimal import Decimal
from typing import Final

from metering.protocol import parent_of
from metering.service.ledger import HOUR_MS, Total
from metering.sources import Meter

CENTS: Final = Decimal("0.01")
_UNKNOWN: Final = Meter(unit="")
"""The meter of a metric whose plug-in has been removed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Cost:
    """A project's usage of one metric in one month, with its price.

    Attributes:
        month: such as "2026-12", in UTC.
        unit: the unit of `quantity`, such as "GiB*h".
        price: the price of one unit; 0 if the metric is free.
    """

    project_id: str
    month: str
    metric: str
    quantity: Decimal
    unit: str
    price: Decimal

    @property
    def amount(self) -> Decimal:
        """The cost, in the currency of `metering.currency`."""
        return self.quantity * self.price


def costs(
    totals: Mapping[Total, int], meters: Mapping[str, Meter], prices: Mapping[str, float]
) -> list[Cost]:
    """Return the costs of usage totals, sorted by project and metric."""
    return [
        _cost(total, amount, _meter(meters, total.metric), prices.get(total.metric, 0.0))
        for total, amount in sorted(totals.items())
        if amount
    ]


def total_of(items: Iterable[Cost]) -> Decimal:
    """Return the sum of costs, rounded to two decimal places."""
    return sum((cost.amount for cost in items), Decimal()).quantize(CENTS)


def _meter(meters: Mapping[str, Meter], metric: str) -> Meter:
    return meters.get(metric) or meters.get(parent_of(metric), _UNKNOWN)


def _cost(total: Total, amount: int, meter: Meter, price: float) -> Cost:
    unit = meter.paid_unit or meter.unit
    divisor = meter.divisor * (HOUR_MS if meter.has_duration else 1)
    return Cost(
        project_id=total.project_id,
        month=total.month,
        metric=total.metric,
        quantity=Decimal(amount) / divisor,
        unit=f"{unit}*h" if meter.has_duration else unit,
        price=Decimal(str(price)),
    )
