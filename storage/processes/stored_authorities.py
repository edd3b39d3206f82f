"""The certificate authorities that the cluster has stored for its connections to other sites."""

from __future__ import annotations

from typing import Any

from atoll.crypto.certificate_expiry import find_expiry, report_expiries
from atoll.roles import RoleContext
from storage.sites.site_duty import SiteDuty
from storage.volume.offsite.duty import OffsiteDuty


def report_authorities(
    context: RoleContext, site: SiteDuty, offsite: OffsiteDuty
) -> dict[str, list[dict[str, Any]]]:
    """Set the gauges of their expiry, and return the keeper's status of them, if there are any."""
    pems = {f"off-site target {name}": pem for name, pem in offsite.ca_pems.items()}
    pems["the primary site"] = site.ca_pem
    expiries = filter(None, (find_expiry(name, pem) for name, pem in pems.items()))
    entries = report_expiries(expiries, context.config, context.world.clock, context.metrics)
    return {"certificates": entries} if entries else {}
