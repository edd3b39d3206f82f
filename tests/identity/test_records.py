"""The record type of each resource table lists the table's columns."""

from typing import get_args, get_type_hints

from identity.service import tables


def test_records_match_their_tables():
    annotations = get_type_hints(tables)
    assert annotations
    for name, annotation in annotations.items():
        (record,) = get_args(get_args(annotation)[0])
        in_extra = {"name"} if name == "SERVICES" else set()
        columns = set(getattr(tables, name).table.c.keys()) - {"extra"}
        assert get_type_hints(record).keys() == columns | in_extra, name
