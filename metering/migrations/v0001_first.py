"""All tables of the first version."""

import sqlalchemy as sa
from alembic import op

revision = "0001"
down_revision = None


def _make_anchor() -> None:
    op.create_table(
        "anchor",
        sa.Column("boot", sa.String(length=64), nullable=False),
        sa.Column("wall_ms", sa.BigInteger(), nullable=False),
        sa.Column("steady_ms", sa.BigInteger(), nullable=False),
        sa.Column("axis_ms", sa.BigInteger(), nullable=False),
        sa.PrimaryKeyConstraint("boot", name=op.f("pk_anchor")),
    )


def _make_archive_policy() -> None:
    op.create_table(
        "archive_policy",
        sa.Column("name", sa.String(length=255), nullable=False),
        sa.Column("back_window", sa.Integer(), nullable=False),
        sa.Column("definition", sa.JSON(), nullable=False),
        sa.Column("aggregation_methods", sa.JSON(), nullable=False),
        sa.PrimaryKeyConstraint("name", name=op.f("pk_archive_policy")),
    )


def _make_batch() -> None:
    op.create_table(
        "batch",
        sa.Column("number", sa.BigInteger(), autoincrement=False, nullable=False),
        sa.Column("first", sa.BigInteger(), nullable=False),
        sa.Column("count", sa.BigInteger(), nullable=False),
        sa.Column("sealed_ms", sa.BigInteger(), nullable=False),
        sa.Column("previous", sa.LargeBinary(), nullable=False),
        sa.Column("digests", sa.LargeBinary(), nullable=False),
        sa.Column("content", sa.LargeBinary(), nullable=False),
        sa.Column("signature", sa.LargeBinary(), nullable=False),
        sa.PrimaryKeyConstraint("number", name=op.f("pk_batch")),
    )


def _make_reading() -> None:
    op.create_table(
        "reading",
        sa.Column("number", sa.BigInteger(), autoincrement=False, nullable=False),
        sa.Column("resource_id", sa.String(length=36), nullable=False),
        sa.Column("project_id", sa.String(length=64), nullable=False),
        sa.Column("at_ms", sa.BigInteger(), nullable=False),
        sa.Column("duration_ms", sa.BigInteger(), nullable=False),
        sa.Column("amounts", sa.JSON(), nullable=False),
        sa.PrimaryKeyConstraint("number", name=op.f("pk_reading")),
    )


def _make_resource() -> None:
    op.create_table(
        "resource",
        sa.Column("id", sa.String(length=36), nullable=False),
        sa.Column("type", sa.String(length=255), nullable=False),
        sa.Column("original_resource_id", sa.String(length=255), nullable=False),
        sa.Column("project_id", sa.String(length=255), nullable=True),
        sa.Column("user_id", sa.String(length=255), nullable=True),
        sa.Column("started_at", sa.BigInteger(), nullable=False),
        sa.Column("ended_at", sa.BigInteger(), nullable=True),
        sa.Column("revision_start", sa.BigInteger(), nullable=False),
        sa.Column("created_by_user_id", sa.String(length=64), nullable=False),
        sa.Column("created_by_project_id", sa.String(length=64), nullable=False),
        sa.Column("attributes", sa.JSON(), nullable=False),
        sa.PrimaryKeyConstraint("id", name=op.f("pk_resource")),
    )
    op.create_index(
        op.f("ix_resource_created_by_project_id"),
        "resource",
        ["created_by_project_id"],
        unique=False,
    )
    op.create_index(op.f("ix_resource_ended_at"), "resource", ["ended_at"], unique=False)
    op.create_index(op.f("ix_resource_project_id"), "resource", ["project_id"], unique=False)
    op.create_index(op.f("ix_resource_type"), "resource", ["type"], unique=False)


def _make_resource_type() -> None:
    op.create_table(
        "resource_type",
        sa.Column("name", sa.String(length=255), nullable=False),
        sa.Column("attributes", sa.JSON(), nullable=False),
        sa.PrimaryKeyConstraint("name", name=op.f("pk_resource_type")),
    )


def _make_tally() -> None:
    op.create_table(
        "tally",
        sa.Column("resource_id", sa.String(length=36), nullable=False),
        sa.Column("kind", sa.String(length=64), nullable=False),
        sa.Column("changes", sa.JSON(), nullable=False),
        sa.Column("counted_ms", sa.BigInteger(), nullable=False),
        sa.Column("seen_ms", sa.BigInteger(), nullable=False),
        sa.Column("events", sa.JSON(), nullable=False),
        sa.Column("is_over", sa.Boolean(), nullable=False),
        sa.PrimaryKeyConstraint("resource_id", name=op.f("pk_tally")),
    )
    op.create_index(op.f("ix_tally_is_over"), "tally", ["is_over"], unique=False)
    op.create_index(op.f("ix_tally_kind"), "tally", ["kind"], unique=False)


def _make_total() -> None:
    op.create_table(
        "total",
        sa.Column("project_id", sa.String(length=64), nullable=False),
        sa.Column("month", sa.String(length=7), nullable=False),
        sa.Column("metric", sa.String(length=255), nullable=False),
        sa.Column("amount", sa.String(length=64), nullable=False),
        sa.PrimaryKeyConstraint("project_id", "month", "metric", name=op.f("pk_total")),
    )


def _make_archive_policy_rule() -> None:
    op.create_table(
        "archive_policy_rule",
        sa.Column("name", sa.String(length=255), nullable=False),
        sa.Column("metric_pattern", sa.String(length=255), nullable=False),
        sa.Column("archive_policy_name", sa.String(length=255), nullable=False),
        sa.ForeignKeyConstraint(
            ["archive_policy_name"],
            ["archive_policy.name"],
            name=op.f("fk_archive_policy_rule_archive_policy_name_archive_policy"),
        ),
        sa.PrimaryKeyConstraint("name", name=op.f("pk_archive_policy_rule")),
    )
    op.create_index(
        op.f("ix_archive_policy_rule_archive_policy_name"),
        "archive_policy_rule",
        ["archive_policy_name"],
        unique=False,
    )


def _make_metric() -> None:
    op.create_table(
        "metric",
        sa.Column("id", sa.String(length=36), nullable=False),
        sa.Column("name", sa.String(length=255), nullable=True),
        sa.Column("unit", sa.String(length=31), nullable=True),
        sa.Column("resource_id", sa.String(length=36), nullable=True),
        sa.Column("archive_policy_name", sa.String(length=255), nullable=False),
        sa.Column("created_by_user_id", sa.String(length=64), nullable=False),
        sa.Column("created_by_project_id", sa.String(length=64), nullable=False),
        sa.ForeignKeyConstraint(
            ["archive_policy_name"],
            ["archive_policy.name"],
            name=op.f("fk_metric_archive_policy_name_archive_policy"),
        ),
        sa.ForeignKeyConstraint(
            ["resource_id"],
            ["resource.id"],
            name=op.f("fk_metric_resource_id_resource"),
            ondelete="CASCADE",
        ),
        sa.PrimaryKeyConstraint("id", name=op.f("pk_metric")),
        sa.UniqueConstraint("resource_id", "name", name=op.f("uq_metric_resource_id_name")),
    )
    op.create_index(
        op.f("ix_metric_archive_policy_name"), "metric", ["archive_policy_name"], unique=False
    )
    op.create_index(
        op.f("ix_metric_created_by_project_id"), "metric", ["created_by_project_id"], unique=False
    )
    op.create_index(op.f("ix_metric_name"), "metric", ["name"], unique=False)
    op.create_index(op.f("ix_metric_resource_id"), "metric", ["resource_id"], unique=False)


def _make_resource_revision() -> None:
    op.create_table(
        "resource_revision",
        sa.Column("number", sa.BigInteger().with_variant(sa.Integer(), "sqlite"), nullable=False),
        sa.Column("resource_id", sa.String(length=36), nullable=False),
        sa.Column("revision_end", sa.BigInteger(), nullable=False),
        sa.Column("content", sa.JSON(), nullable=False),
        sa.ForeignKeyConstraint(
            ["resource_id"],
            ["resource.id"],
            name=op.f("fk_resource_revision_resource_id_resource"),
            ondelete="CASCADE",
        ),
        sa.PrimaryKeyConstraint("number", name=op.f("pk_resource_revision")),
    )
    op.create_index(
        op.f("ix_resource_revision_resource_id"), "resource_revision", ["resource_id"], unique=False
    )


def _make_rollup() -> None:
    op.create_table(
        "rollup",
        sa.Column("metric_id", sa.String(length=36), nullable=False),
        sa.Column("granularity_s", sa.Integer(), autoincrement=False, nullable=False),
        sa.Column("begin_s", sa.BigInteger(), autoincrement=False, nullable=False),
        sa.Column("points", sa.BigInteger(), nullable=False),
        sa.Column("weight", sa.Double(), nullable=False),
        sa.Column("total", sa.Double(), nullable=False),
        sa.Column("spread", sa.Double(), nullable=False),
        sa.Column("low", sa.Double(), nullable=False),
        sa.Column("high", sa.Double(), nullable=False),
        sa.Column("first", sa.Double(), nullable=False),
        sa.Column("last", sa.Double(), nullable=False),
        sa.Column("first_ms", sa.BigInteger(), nullable=False),
        sa.Column("last_ms", sa.BigInteger(), nullable=False),
        sa.ForeignKeyConstraint(
            ["metric_id"],
            ["metric.id"],
            name=op.f("fk_rollup_metric_id_metric"),
            ondelete="CASCADE",
        ),
        sa.PrimaryKeyConstraint("metric_id", "granularity_s", "begin_s", name=op.f("pk_rollup")),
    )


def upgrade() -> None:
    """Create metering's initial tables."""
    _make_anchor()
    _make_archive_policy()
    _make_batch()
    _make_reading()
    _make_resource()
    _make_resource_type()
    _make_tally()
    _make_total()
    _make_archive_policy_rule()
    _make_metric()
    _make_resource_revision()
    _make_rollup()


def downgrade() -> None:
    """Drop metering's initial tables."""
    for name in (
        "rollup",
        "resource_revision",
        "metric",
        "archive_policy_rule",
        "total",
        "tally",
        "resource_type",
        "resource",
        "reading",
        "batch",
        "archive_policy",
        "anchor",
    ):
        op.drop_table(name)
