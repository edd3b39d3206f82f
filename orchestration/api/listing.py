"""Heat's parameters for the order of a list."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from atoll.web import Listing, Page


@dataclass(frozen=True, kw_only=True)
class HeatListing(Listing):
    """A listing that ascends by any `sort_keys` and skips unknown ones, as Heat's do.

    Attributes:
        default_direction: by age, if the query has no order.
    """

    default_direction: str = "desc"

    def read(self, query: Iterable[tuple[str, str]]) -> Page:
        """Return the page that a query selects."""
        pairs = list(query)
        known = (*self.sort, *self.aliases)
        pairs += [("sort_key", key) for name, key in pairs if name == "sort_keys" and key in known]
        names = {name for name, _ in pairs}
        if names.isdisjoint(("sort_key", "sort_dir", "sort")):
            pairs.append(("sort_dir", self.default_direction))
        return super().read(pairs)
