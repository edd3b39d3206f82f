"""Segment ranges, metering labels, conntrack helpers, and defaults for new security groups."""

import sqlalchemy as sa
from alembic import op

from net.migrations import add_columns, column, reference, standard

revision = "0006"
down_revision = "0005"


def upgrade() -> None:
    """Create the tables of segment ranges, metering, conntrack helpers and group defaults."""
    op.create_table(
        "segment_range",
        *standard(),
        column("network_type", sa.String(8)),
        column("physical_network", sa.String(64), nullable=True),
        column("minimum", sa.BigInteger),
        column("maximum", sa.BigInteger),
    )
    op.create_table("metering_label", *standard(), column("shared", sa.Boolean))
    op.create_table(
        "metering_rule",
        *standard(),
        reference("metering_label_id", "metering_label"),
        column("direction", sa.String(8)),
        column("excluded", sa.Boolean),
        column("remote_ip_prefix", sa.String(64), nullable=True),
        column("source_ip_prefix", sa.String(64), nullable=True),
        column("destination_ip_prefix", sa.String(64), nullable=True),
    )
    op.create_table(
        "conntrack_helper",
        *standard(),
        reference("router_id", "router"),
        column("helper", sa.String(16)),
        column("protocol", sa.String(8)),
        column("port", sa.BigInteger),
    )
    op.create_table("statefulness", *standard(), column("stateful", sa.Boolean))
    add_columns("router", [("metered", sa.JSON(), {})])


def downgrade() -> None:
    """Drop the tables of segment ranges, metering, conntrack helpers and group defaults."""
    op.drop_column("router", "metered")
    for table in (
        "statefulness",
        "conntrack_helper",
        "metering_rule",
        "metering_label",
        "segment_range",
    ):
        op.drop_table(table)
