"""A prepared query returns what SQLAlchemy returns."""

from datetime import datetime

import sqlalchemy as sa

from atoll.sql.prepared import PreparedQuery

VALUES = {
    sa.JSON: {"a": [1, None]},
    sa.Boolean: True,
    sa.Float: 2.0,
    sa.BigInteger: 2**62,
    sa.LargeBinary: b"\0",
    sa.Text: "é?",
    sa.DateTime: datetime.fromisoformat("2026-01-02T03:04:05"),
}


def test_types_nulls_constants_and_parameters():
    table = sa.Table("t", sa.MetaData(), *(sa.Column(type_.__name__, type_) for type_ in VALUES))
    is_match = (table.c.DateTime == sa.bindparam("at")) | table.c.Text.is_(None)
    query, at = sa.select(table).where(is_match).limit(3), VALUES[sa.DateTime]
    with sa.create_engine("sqlite://", poolclass=sa.NullPool).begin() as connection:
        table.create(connection)
        for row in (
            {type_.__name__: value for type_, value in VALUES.items()},
            {"JSON": 5},
            {},
            {},
        ):
            connection.execute(table.insert(), row)
        expected = [dict(row) for row in connection.execute(query, {"at": at}).mappings()]
        assert repr(PreparedQuery(query).rows(connection, at=at)) == repr(expected)
        assert expected[0]["Boolean"] is True
