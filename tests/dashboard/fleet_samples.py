"""Statuses of a cluster of four nodes, made by the store's own code from the nodes' reports."""

from types import SimpleNamespace

from dashboard.admin import fleet as admin_fleet
from dashboard.admin.api import Admin
from storage.fleet.status import fleet_status
from tests.storage.fleet.fleet_samples import address, first_rings

WHOLE = {"short": 0, "lost": 0, "unreadable": 0, "failures_from_loss": {"3": 162}, "silent": []}
SHORT = {**WHOLE, "short": 12, "failures_from_loss": {"1": 2, "2": 120, "3": 40}, "silent": [1, 3]}


def fleet(ledger=WHOLE, failed=(), silent=(), **repair):
    """Return the status as the admin service has it."""

    def report(number):
        disk = {"device": number, "objects": 162, "total_bytes": 4 * 10**12}
        disk["free_bytes"] = 10**12 if number in failed else 3 * 10**12
        keeper = {"durability": ledger}
        reason = "its folder is gone" if number in failed else ""
        roles = [
            {"name": f"disk-{number}", "role": "disk", "reason": reason, "status": disk},
            {"name": "keeper", "role": "keeper", "reason": "", "status": keeper},
        ]
        return {
            "is_up": True,
            "is_stopping": False,
            "listen": "",
            "uptime_s": 1,
            "roles": [{**one, "phase": "running"} for one in roles],
        }

    reports = {address(one): None if one in silent else report(one) for one in range(4)}
    status = fleet_status(first_rings(4), reports, {})
    status["repair"] |= repair
    for node in status["nodes"]:
        node["processes"] = (reports[node["address"]] or {}).get("roles", [])
    return status


def use_fleet(monkeypatch, cloud, find_status):
    """Give the in-process cloud, which has no storage nodes, the status that a function returns."""

    async def running(_admin):
        return SimpleNamespace(node=SimpleNamespace(store=cloud.identity.engine))

    monkeypatch.setattr(Admin, "running", running)
    monkeypatch.setattr(admin_fleet, "status", lambda _running: find_status())
