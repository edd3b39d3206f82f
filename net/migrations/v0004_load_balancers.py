"""The tables of load balancers."""

import sqlalchemy as sa
from alembic import op

from net.migrations import column, reference, standard

revision = "0004"
down_revision = "0003"


def upgrade() -> None:
    """Create the tables of load balancers."""
    op.create_table(
        "loadbalancer",
        *standard(),
        column("admin_state_up", sa.Boolean),
        column("provider", sa.String(64)),
        column("vip_address", sa.String(64)),
        reference("vip_port_id", "port", dies_with=False),
        column("vip_subnet_id", sa.String(36), index=True, nullable=True),
        column("vip_network_id", sa.String(36), index=True, nullable=True),
        column("owns_port", sa.Boolean),
        column("router_id", sa.String(36), index=True, nullable=True),
        column("host", sa.String(255), index=True),
        column("wanted_revision", sa.BigInteger),
        column("report", sa.JSON),
    )
    _make_listeners()
    _make_pools()


def downgrade() -> None:
    """Drop the tables of load balancers."""
    for name in (
        "l7rule",
        "member",
        "l7policy",
        "healthmonitor",
        "pool",
        "listener",
        "loadbalancer",
    ):
        op.drop_table(name)


def _make_listeners() -> None:
    op.create_table(
        "listener",
        *standard(),
        reference("loadbalancer_id", "loadbalancer"),
        column("admin_state_up", sa.Boolean),
        column("protocol", sa.String(16)),
        column("protocol_port", sa.BigInteger),
        column("default_pool_id", sa.String(36), index=True, nullable=True),
        column("connection_limit", sa.BigInteger),
        column("allowed_cidrs", sa.JSON),
        column("insert_headers", sa.JSON),
        column("timeout_client_data", sa.BigInteger),
        column("timeout_member_connect", sa.BigInteger),
        column("timeout_member_data", sa.BigInteger),
        column("timeout_tcp_inspect", sa.BigInteger),
        column("default_tls_container_ref", sa.String(255), nullable=True),
        column("sni_container_refs", sa.JSON),
        column("sealed_certificates", sa.LargeBinary, nullable=True),
    )
    op.create_table(
        "l7policy",
        *standard(),
        reference("loadbalancer_id", "loadbalancer"),
        column("admin_state_up", sa.Boolean),
        reference("listener_id", "listener"),
        column("action", sa.String(32)),
        column("position", sa.BigInteger),
        column("redirect_pool_id", sa.String(36), index=True, nullable=True),
        column("redirect_url", sa.String(255), nullable=True),
        column("redirect_prefix", sa.String(255), nullable=True),
        column("redirect_http_code", sa.Integer, nullable=True),
    )
    op.create_table(
        "l7rule",
        *standard(),
        reference("loadbalancer_id", "loadbalancer"),
        column("admin_state_up", sa.Boolean),
        reference("l7policy_id", "l7policy"),
        column("type", sa.String(16)),
        column("compare_type", sa.String(16)),
        column("key", sa.String(255), nullable=True),
        column("value", sa.String(255)),
        column("invert", sa.Boolean),
    )


def _make_pools() -> None:
    op.create_table(
        "pool",
        *standard(),
        reference("loadbalancer_id", "loadbalancer"),
        column("admin_state_up", sa.Boolean),
        column("protocol", sa.String(16)),
        column("lb_algorithm", sa.String(32)),
        column("session_persistence", sa.JSON),
        column("tls_enabled", sa.Boolean),
    )
    op.create_table(
        "healthmonitor",
        *standard(),
        reference("loadbalancer_id", "loadbalancer"),
        column("admin_state_up", sa.Boolean),
        reference("pool_id", "pool"),
        column("type", sa.String(16)),
        column("delay", sa.BigInteger),
        column("timeout", sa.BigInteger),
        column("max_retries", sa.BigInteger),
        column("max_retries_down", sa.BigInteger),
        column("http_method", sa.String(8), nullable=True),
        column("http_version", sa.String(3), nullable=True),
        column("url_path", sa.String(255), nullable=True),
        column("expected_codes", sa.String(100), nullable=True),
        column("domain_name", sa.String(255), nullable=True),
    )
    op.create_table(
        "member",
        *standard(),
        reference("loadbalancer_id", "loadbalancer"),
        column("admin_state_up", sa.Boolean),
        reference("pool_id", "pool"),
        column("address", sa.String(64)),
        column("protocol_port", sa.BigInteger),
        column("weight", sa.BigInteger),
        column("backup", sa.Boolean),
        column("subnet_id", sa.String(36), nullable=True),
        column("monitor_address", sa.String(64), nullable=True),
        column("monitor_port", sa.Integer, nullable=True),
    )
