"""Status believes only those keepers' counts of copies that agree with the nodes' reports."""

import pytest

from storage.fleet.health import check_counts
from storage.fleet.status import fleet_status
from tests.storage.fleet.fleet_samples import address, first_rings

WHOLE = {"short": 0, "lost": 0, "unreadable": 0, "failures_from_loss": {"3": 9}, "silent": []}
BLIND = {**WHOLE, "short": 12_288, "unreadable": 12_288, "silent": [0, 1, 2]}
SHORT = {**WHOLE, "short": 5, "silent": [0]}


def status_of(*counts, failed=()):
    """Return the status of four nodes, given each keeper's count; None for a silent node."""

    def report(number, count):
        roles = [
            {"name": f"disk-{number}", "role": "disk", "status": {"device": number}},
            {"name": "keeper", "role": "keeper", "status": {"durability": count, "rings": 1}},
        ]
        reason = "it has failed" * (number in failed)
        roles = [{**one, "phase": "running", "reason": reason} for one in roles]
        return {"is_up": True, "is_stopping": False, "listen": "", "uptime_s": 1, "roles": roles}

    reports = {
        address(number): None if count is None else report(number, count)
        for number, count in enumerate(counts)
    }
    return fleet_status(first_rings(4), reports, {})


@pytest.mark.parametrize(
    ("counts", "failed", "short", "checks"),
    [
        ((WHOLE, WHOLE, WHOLE, BLIND), (), 0, ["devices_unreached"]),
        (({}, {}, {}, BLIND), (), None, ["devices_unreached"]),
        ((None, None, None, BLIND), (), 12_288, ["unreadable", "copies_missing"]),
        ((WHOLE, WHOLE, WHOLE, BLIND), (0, 1, 2), 12_288, ["unreadable", "copies_missing"]),
        ((SHORT, WHOLE, WHOLE, WHOLE), (), 5, ["copies_missing"]),
        ((None, SHORT, WHOLE, BLIND), (), 5, ["copies_missing", "devices_unreached"]),
        (({**WHOLE, "epoch": 2}, {}, {}, {**BLIND, "epoch": 1}), (), 0, []),
        (({**WHOLE, "short": 7, "epoch": 1}, {**WHOLE, "epoch": 2}, {}, {}), (), 0, []),
    ],
    ids=[
        "a-new-node-has-not-connected-yet",
        "and-no-other-has-counted",
        "the-other-nodes-are-silent",
        "the-devices-have-failed",
        "its-own-node-cannot-read-a-running-device",
        "a-false-count-hides-no-true-one",
        "outdated-rings-were-refused",
        "the-newest-rings-count",
    ],
)
def test_which_count_is_believed(counts, failed, short, checks):
    """Counts without an epoch are those of 0.4.0."""
    fleet = status_of(*counts, failed=failed)
    assert fleet["under_replicated"] == short
    assert [reason.check for reason in check_counts(fleet)] == checks
