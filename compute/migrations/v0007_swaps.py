"""Adds the state of a volume swap to disks, and the serial number that a guest keeps after one."""

import sqlalchemy as sa

from compute.migrations import Columns, add_columns, drop_columns

revision = "0007"
down_revision = "0006"

_COLUMNS: Columns = {"disk": {"swap": (sa.JSON(), "{}"), "serial": (sa.JSON(), "{}")}}


def upgrade() -> None:
    """Add the columns."""
    add_columns(_COLUMNS)


def downgrade() -> None:
    """Drop the columns."""
    drop_columns(_COLUMNS)
