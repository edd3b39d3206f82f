"""Add the tables of alarms, their history and their pending webhook calls."""

import sqlalchemy as sa
from alembic import op

revision = "0003"
down_revision = "0002"


def _make_alarm() -> None:
    op.create_table(
        "alarm",
        sa.Column("id", sa.String(length=36), nullable=False),
        sa.Column("name", sa.String(length=255), nullable=False),
        sa.Column("type", sa.String(length=64), nullable=False),
        sa.Column("description", sa.String(length=255), nullable=False),
        sa.Column("severity", sa.String(length=16), nullable=False),
        sa.Column("enabled", sa.Boolean(), nullable=False),
        sa.Column("repeat_actions", sa.Boolean(), nullable=False),
        sa.Column("state", sa.String(length=32), nullable=False),
        sa.Column("state_reason", sa.String(length=255), nullable=False),
        sa.Column("state_timestamp", sa.String(length=26), nullable=False),
        sa.Column("timestamp", sa.String(length=26), nullable=False),
        sa.Column("project_id", sa.String(length=64), nullable=False),
        sa.Column("user_id", sa.String(length=64), nullable=False),
        sa.Column("rule", sa.JSON(), nullable=False),
        sa.Column("actions", sa.JSON(), nullable=False),
        sa.PrimaryKeyConstraint("id", name=op.f("pk_alarm")),
    )
    op.create_index(op.f("ix_alarm_name"), "alarm", ["name"], unique=False)
    op.create_index(op.f("ix_alarm_project_id"), "alarm", ["project_id"], unique=False)


def _make_alarm_change() -> None:
    op.create_table(
        "alarm_change",
        sa.Column("id", sa.String(length=36), nullable=False),
        sa.Column("alarm_id", sa.String(length=36), nullable=False),
        sa.Column("type", sa.String(length=32), nullable=False),
        sa.Column("detail", sa.JSON(), nullable=False),
        sa.Column("project_id", sa.String(length=64), nullable=False),
        sa.Column("user_id", sa.String(length=64), nullable=False),
        sa.Column("timestamp", sa.String(length=26), nullable=False),
        sa.PrimaryKeyConstraint("id", name=op.f("pk_alarm_change")),
    )
    op.create_index(op.f("ix_alarm_change_alarm_id"), "alarm_change", ["alarm_id"], unique=False)
    op.create_index(
        op.f("ix_alarm_change_project_id"), "alarm_change", ["project_id"], unique=False
    )
    op.create_index(op.f("ix_alarm_change_timestamp"), "alarm_change", ["timestamp"], unique=False)


def _make_alarm_call() -> None:
    op.create_table(
        "alarm_call",
        sa.Column("number", sa.BigInteger().with_variant(sa.Integer(), "sqlite"), nullable=False),
        sa.Column("url", sa.String(length=2048), nullable=False),
        sa.Column("body", sa.JSON(), nullable=False),
        sa.Column("tries", sa.BigInteger(), nullable=False),
        sa.Column("due_ms", sa.BigInteger(), nullable=False),
        sa.PrimaryKeyConstraint("number", name=op.f("pk_alarm_call")),
    )


def upgrade() -> None:
    """Create the tables of alarms, their history and their webhook calls."""
    _make_alarm()
    _make_alarm_change()
    _make_alarm_call()


def downgrade() -> None:
    """Drop the tables of alarms, their history and their webhook calls."""
    for name in ("alarm_call", "alarm_change", "alarm"):
        op.drop_table(name)
