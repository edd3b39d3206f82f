"""Orders and comparisons of `atoll.listing`."""

from atoll.listing import Listing, select

ENTRIES = [{"id": str(size), "size": size} for size in (100, 9, None, 20)]
LISTING = Listing(filters=("size",), sort=("size", "name"))


def sizes(*query):
    return [entry["size"] for entry in select(ENTRIES, LISTING.read(query))]


def test_numbers_in_memory_are_compared_as_numbers():
    assert sizes() == [9, 20, 100, None]
    assert sizes(("size", "gt:10")) == [20, 100]
    assert sizes(("size__startswith", "1")) == [100]


def test_further_sort_keys_can_follow_the_first_direction():
    query = [("sort_key", "size"), ("sort_key", "name"), ("sort_dir", "desc")]
    assert LISTING.read(query).sort == (("size", True), ("name", False))
    listing = Listing(sort=LISTING.sort, repeats_direction=True, then_by=("name", "age"))
    assert listing.read(query).sort == (("size", True), ("name", True), ("age", True))
