"""What usage comes to: in units that people read, and in money."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from decimal import Decimal
from typing import Final

from metering.service.ledger import HOUR_MS, Total
from metering.sources import Meter

CENTS: Final = Decimal("0.01")
_UNKNOWN: Final = Meter(unit="")
"""Of a metric that was counted once, and whose plug-in is gone."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Cost:
    """What a project used of something in a month.

    Attributes:
        month: "2026-12", in UTC.
        metric: what was used.
        quantity: how much.
        unit: of the quantity, such as "GiB*h".
        price: of one unit; 0 if it is free.
    """

    project_id: str
    month: str
    metric: str
    quantity: Decimal
    unit: str
    price: Decimal

    @property
    def amount(self) -> Decimal:
        """What it costs, in the currency of `metering.currency`."""
        return self.quantity * self.price


def costs(
    totals: Mapping[Total, int], meters: Mapping[str, Meter], prices: Mapping[str, float]
) -> list[Cost]:
    """Return what totals come to, by project and metric."""
    return [
        _cost(total, amount, meters.get(total.metric, _UNKNOWN), prices.get(total.metric, 0.0))
        for total, amount in sorted(totals.items())
        if amount
    ]


def total_of(found: Iterable[Cost]) -> Decimal:
    """Return what all of it costs, in cents."""
    return sum((cost.amount for cost in found), Decimal()).quantize(CENTS)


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
