"""Heat's parameters for the order of a list."""

from __future__ import annotations

from collections.abc import Iterable

from atoll.web import Listing, Page


class HeatListing(Listing):
    """A listing that is newest first, but ascends by any `sort_keys`, as Heat's do.

    Like Heat, it skips those of `sort_keys` that it does not know.
    """

    def read(self, query: Iterable[tuple[str, str]]) -> Page:
        """Return the page that a query selects."""
        pairs = list(query)
        known = (*self.sort, *self.aliases)
        pairs += [("sort_key", key) for name, key in pairs if name == "sort_keys" and key in known]
        names = {name for name, _ in pairs}
        if names.isdisjoint(("sort_key", "sort_dir", "sort")):
            pairs.append(("sort_dir", "desc"))
        return super().read(pairs)
