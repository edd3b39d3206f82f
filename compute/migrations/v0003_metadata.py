"""Adds server columns for the metadata service, posted passwords and first-boot reports."""

import sqlalchemy as sa

from compute.migrations import Columns, add_columns, drop_columns

revision = "0003"
down_revision = "0002"

COLUMNS: Columns = {
    "server": {
        "hostname": (sa.String(255), ""),
        "admin_password": (sa.String(255), ""),
        "password": (sa.Text(), ""),
        "first_boot": (sa.JSON(), "{}"),
        "personality": (sa.JSON(), "[]"),
    },
    "disk": {"tag": (sa.String(60), "")},
    "interface": {"tag": (sa.String(60), "")},
}


def upgrade() -> None:
    """Add the servers' columns for metadata, passwords and first-boot reports."""
    add_columns(COLUMNS)


def downgrade() -> None:
    """Drop the servers' columns for metadata, passwords and first-boot reports."""
    drop_columns(COLUMNS)
