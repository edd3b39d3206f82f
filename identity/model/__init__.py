"""The tables, by subject. Columns have the names of the API's attributes.

`extra` holds the additional attributes that clients may give a resource. For a resource without a
domain, the column is empty instead of null, because a unique constraint ignores nulls.
"""

from atoll.sql import Schema
from identity.model import catalog, delegation, people, tokens
from identity.model.base import METADATA

__all__ = ["SCHEMA", "catalog", "delegation", "people", "tokens"]

SCHEMA = Schema(
    "identity",
    METADATA,
    "identity.migrations",
    restored="identity.service.publisher:skip_revisions",
)
