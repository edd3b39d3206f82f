"""Lists the resources that a signed URL can signal or read; see `atoll.exposures`."""

from __future__ import annotations

from atoll.exposures import Exposure
from orchestration.model import stacks
from orchestration.resources.resource_type import ResourceType
from orchestration.service import resources
from orchestration.service.transaction import Transaction


def signal_urls(tx: Transaction) -> list[Exposure]:
    """Return those of all projects."""
    return [
        Exposure("signal URL", f"{row.name} of stack {stack['name']} ({stack['id']})")
        for stack in tx.where(stacks, deleted_at="")
        for row in resources.of_stack(tx, stack["id"])
        if type(row.resource_type).signal is not ResourceType.signal
        or row.awaits_signals
        or row.state.properties.get("user_data_format") == "SOFTWARE_CONFIG"
    ]
