"""Query values, sort orders, tag filters and microversion marks, in each API's style."""

from itertools import combinations
from typing import Annotated

import pytest
from pydantic import BaseModel
from sqlalchemy import Column, MetaData, String, Table, create_engine, insert, select

from atoll.booleans import LENIENT
from atoll.failures import InvalidError
from atoll.listing import TAG_FILTERS, Filter, Listing, TagFilter
from atoll.sql.paging import tag_condition
from atoll.web import Microversion, Query, QueryStyle, Versions
from atoll.web.microversion import check_fields


def read(text, **fields):
    return Listing(sort=("age", "name", "ram"), **fields).read(Query(text).multi_items())


@pytest.mark.parametrize(
    ("text", "style", "value"),
    [
        ("", {"empty_flag": True, "unknown_flag": True}, False),
        ("all=0&all=TRUE", {}, True),
        ("all=y", {"booleans": LENIENT}, True),
        ("all", {"empty_flag": True}, True),
        ("all", {"empty_flag": False, "unknown_flag": True}, False),
        ("all=maybe", {"unknown_flag": False}, False),
    ],
)
def test_flags(text, style, value):
    assert Query(text, QueryStyle(**style)).flag("all") is value


@pytest.mark.parametrize("value", ["", "-1", "x", "{0}", "²", "12345678901"])
def test_an_invalid_value_is_refused_in_the_words_of_the_api(value):
    query = Query(f"n={value}".replace("²", "%C2%B2"), QueryStyle(invalid_number="{name}: {value}"))
    with pytest.raises(InvalidError) as refusal:
        query.number("n")
    assert str(refusal.value) == f"n: {value}"
    with pytest.raises(InvalidError, match="for n: use true or false"):
        query.flag("n")


def test_replacing_keeps_the_other_parameters():
    query = Query("marker=a&name=x+y&name=z&offset=2")
    assert query.replacing(marker="b", offset=None) == "name=x+y&name=z&marker=b"


@pytest.mark.parametrize(
    ("text", "fields", "sort"),
    [
        ("", {}, [("age", False)]),
        ("", {"descending": True}, [("age", True)]),
        ("sort_dir=desc", {}, [("age", True)]),
        ("sort=name, ram:asc", {"descending": True}, [("name", True), ("ram", False)]),
        ("sort_key=name&sort_key=ram&sort_dir=desc", {}, [("name", True), ("ram", False)]),
        (
            "sort_key=name&sort_key=ram&sort_dir=desc",
            {"strict_sort": True},
            [("name", True), ("ram", True)],
        ),
        ("sort_dir=", {"strict_sort": True, "descending": True}, [("age", False)]),
        ("sort=mb", {"aliases": {"mb": "ram"}, "columns": {"ram": "mib"}}, [("mib", False)]),
    ],
)
def test_sort_orders(text, fields, sort):
    assert list(read(text, **fields).sort) == sort


@pytest.mark.parametrize("text", ["sort=name&sort_dir=asc", "sort_dir=asc&sort_dir=desc"])
def test_only_a_strict_listing_refuses_an_ambiguous_order(text):
    assert read(text).sort
    with pytest.raises(InvalidError, match="sort_dir"):
        read(text, strict_sort=True)


def test_clients_cannot_name_a_renamed_column():
    fields = {"filters": ("ram",), "columns": {"ram": "mib"}}
    assert read("ram=gt:1", **fields).filters == (Filter("mib", "gt", ("1",)),)
    with pytest.raises(InvalidError, match="Invalid filter 'mib'"):
        read("mib=1", **fields)


def test_a_limit_of_zero():
    assert (read("limit=0").limit, read("limit=0", zero_is_empty=True).limit) == (1000, 0)


def test_tag_filters_are_read_in_the_style_of_the_api():
    text = "tags=a,b&tags=c&not-tags="
    assert Query(text).tag_filters() == [
        TagFilter("tags", ("a", "b", "c")),
        TagFilter("not-tags", ("",)),
    ]
    style = QueryStyle(joins_tags=False, skips_empty_tags=True)
    assert Query(text, style).tag_filters() == [TagFilter("tags", ("c",))]


def test_tag_filters_select_the_same_in_sql_and_in_memory():
    ids = ["".join(letters) for size in range(3) for letters in combinations("abc", size)]
    selected = (["ab"], ["a", "b", "ab", "ac", "bc"], ["", "a", "b", "c", "ac", "bc"], ["", "c"])
    metadata, engine = MetaData(), create_engine("sqlite://")
    rows = Table("rows", metadata, Column("id", String))
    tags = Table("tags", metadata, Column("row_id", String), Column("tag", String))
    with engine.begin() as connection:
        metadata.create_all(connection)
        connection.execute(insert(rows), [{"id": id_} for id_ in ids])
        connection.execute(insert(tags), [{"row_id": i, "tag": tag} for i in ids for tag in i])
        for kind, expected in zip(TAG_FILTERS, selected, strict=True):
            tag_filter = TagFilter(kind, ("a", "b", "a"))
            condition = tag_condition(tag_filter, tags.c.tag, tags.c.row_id == rows.c.id)
            assert list(connection.scalars(select(rows).where(condition))) == expected
            assert [id_ for id_ in ids if tag_filter.matches(id_)] == expected
    engine.dispose()


class Disk(BaseModel):
    tag: Annotated[str, Versions(5, until=7)] = ""


class Server(BaseModel):
    disks: list[Disk]


def test_a_field_is_refused_outside_its_microversions():
    tagged = Server(disks=[Disk(), Disk(tag="")])
    check_fields(Server(disks=[Disk()]), Microversion(3, 0))
    for minor in (5, 7):
        check_fields(tagged, Microversion(3, minor))
    for minor, edge in ((4, "from 3.5 on"), (8, "until 3.7")):
        with pytest.raises(InvalidError, match=f"'tag'.*{edge}"):
            check_fields(tagged, Microversion(3, minor))
