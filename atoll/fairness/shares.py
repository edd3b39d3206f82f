"""Divides a number of slots between tenants: a state machine without a clock or tasks."""

from __future__ import annotations

from collections import deque
from typing import Final, Generic, TypeVar

NO_TENANT: Final = ""
"""Anonymous requests and background work, which together get one share."""
URGENT: Final = "\0urgent"
"""Work that goes before all tenants, such as hosts' reports, heartbeats and renewals of leases."""
URGENT_IN_ROW_MAX: Final = 8
"""So that even a flood of reports leaves the tenants a turn."""

T = TypeVar("T")


class Shares(Generic[T]):
    """A queue for each tenant. The tenant with the fewest slots is next; equals take turns.

    Attributes:
        free: slots that nobody holds; negative after an item took more than were left.
        tenant_max: a tenant with this many slots waits, even if some are free.
        queues: the waiting items of the tenants that have any. Do not change it.
    """

    def __init__(self, slots: int, tenant_max: int = 0) -> None:
        self.free = slots
        self.tenant_max = tenant_max or slots
        self.queues: dict[str, deque[T]] = {}
        self._held: dict[str, int] = {}
        self._urgent_in_row = 0

    def holder_count(self) -> int:
        """Return how many tenants hold slots."""
        return len(self._held)

    def demand(self, tenant: str) -> int:
        """Return the number of a tenant's slots plus the number of its waiting items."""
        queue = self.queues.get(tenant)
        return self._held.get(tenant, 0) + (0 if queue is None else len(queue))

    def is_open_to(self, tenant: str) -> bool:
        """Return whether a tenant may take slots without waiting."""
        return self.free > 0 and self._held.get(tenant, 0) < self.tenant_max

    def take(self, tenant: str, slots: int = 1) -> None:
        """Record that a tenant holds more slots."""
        self.free -= slots
        self._held[tenant] = self._held.get(tenant, 0) + slots

    def release(self, tenant: str, slots: int = 1) -> None:
        """Record that a tenant has returned slots."""
        self.free += slots
        left = self._held.pop(tenant) - slots
        if left:
            self._held[tenant] = left

    def push(self, tenant: str, item: T) -> None:
        """Append an item to its tenant's queue."""
        if tenant not in self.queues:
            self.queues[tenant] = deque()
        self.queues[tenant].append(item)

    def discard(self, tenant: str, item: T) -> None:
        """Remove an item, if it is waiting."""
        queue = self.queues.get(tenant)
        if queue is not None and item in queue:
            queue.remove(item)
            if not queue:
                del self.queues[tenant]

    def pop(self) -> T | None:
        """Remove and return the next item that may take slots, if there is one."""
        tenant = self._next_tenant() if self.free > 0 else None
        if tenant is None:
            return None
        self._urgent_in_row = self._urgent_in_row + 1 if tenant == URGENT else 0
        queue = self.queues.pop(tenant)
        item = queue.popleft()
        if queue:
            self.queues[tenant] = queue  # behind the others
        return item

    def _next_tenant(self) -> str | None:
        is_urgent = URGENT in self.queues and self._urgent_in_row < URGENT_IN_ROW_MAX
        if is_urgent and self.is_open_to(URGENT):
            return URGENT
        chosen: str | None = None
        fewest = self.tenant_max
        for tenant in self.queues:
            held = self._held.get(tenant, 0)
            if not held:
                return tenant  # so the search is bounded by the slots, not by the tenants
            if held < fewest:
                chosen, fewest = tenant, held
        return chosen
