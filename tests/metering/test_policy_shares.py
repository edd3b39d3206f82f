"""A storage policy's share of the bytes is billed in the unit of the total, at its own price."""

from metering.protocol import METERS
from metering.service.ledger import HOUR_MS, Total
from metering.usage.costs import costs


def test_a_share_has_the_unit_of_its_parent():
    names = ("storage.objects.size", "storage.objects.size.cold")
    totals = {Total("p", "2026-12", name): 2**30 * HOUR_MS for name in names}
    whole, share = costs(totals, METERS["swift_account"], dict(zip(names, (4, 1), strict=True)))
    assert share.unit == whole.unit
    assert 4 * share.amount == whole.amount > 0
