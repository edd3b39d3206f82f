"""Firewall groups, NDP proxies, local IPs, several gateways, and flavors."""

import sqlalchemy as sa
from alembic import op

from net.migrations import NewColumns, add_columns, column, reference, standard

revision = "0007"
down_revision = "0006"

_ENDS = ("source", "destination")
_COLUMNS: dict[str, NewColumns] = {
    "router": [
        ("gateway_networks", sa.JSON(), []),
        ("enable_ndp_proxy", sa.Boolean(), False),
        ("flavor_id", sa.String(36), None),
    ],
    "flavor": [("service_profiles", sa.JSON(), [])],
    "loadbalancer": [("flavor_id", sa.String(36), None)],
}


def upgrade() -> None:
    """Add the tables and columns of firewalls, NDP proxies, local IPs, gateways and flavors."""
    _create_firewalls()
    op.create_table(
        "ndp_proxy",
        *standard(),
        reference("router_id", "router"),
        reference("port_id", "port"),
        column("ip_address", sa.String(64), index=True),
    )
    op.create_table(
        "service_profile",
        *standard(),
        column("driver", sa.String(255)),
        column("metainfo", sa.String(255)),
        column("enabled", sa.Boolean),
    )
    op.create_table(
        "flavor_profile",
        *standard(),
        column("provider_name", sa.String(64)),
        column("flavor_data", sa.String(255)),
    )
    op.create_table(
        "balancer_flavor",
        *standard(),
        reference("flavor_profile_id", "flavor_profile", dies_with=False),
        column("enabled", sa.Boolean),
    )
    op.create_table(
        "local_ip",
        *standard(),
        reference("local_port_id", "port"),
        column("network_id", sa.String(36)),
        column("local_ip_address", sa.String(64)),
        column("ip_mode", sa.String(16)),
    )
    op.create_table(
        "local_association",
        *standard(),
        reference("local_ip_id", "local_ip"),
        reference("fixed_port_id", "port"),
        column("fixed_ip", sa.String(64)),
    )
    for table, columns in _COLUMNS.items():
        add_columns(table, columns)


def _create_firewalls() -> None:
    op.create_table(
        "firewall_rule",
        *standard(),
        column("shared", sa.Boolean),
        column("enabled", sa.Boolean),
        column("action", sa.String(8)),
        column("ip_version", sa.BigInteger),
        column("protocol", sa.String(40), nullable=True),
        *(column(f"{end}_ip_address", sa.String(64), nullable=True) for end in _ENDS),
        *(column(f"{end}_port", sa.String(11), nullable=True) for end in _ENDS),
    )
    op.create_table(
        "firewall_policy", *standard(), column("shared", sa.Boolean), column("audited", sa.Boolean)
    )
    op.create_table(
        "firewall_entry",
        reference("policy_id", "firewall_policy", is_key=True),
        column("position", sa.Integer, primary_key=True),
        reference("rule_id", "firewall_rule", dies_with=False),
    )
    op.create_table(
        "firewall_group",
        *standard(),
        column("shared", sa.Boolean),
        column("admin_state_up", sa.Boolean),
        column("ingress_firewall_policy_id", sa.String(36), nullable=True, index=True),
        column("egress_firewall_policy_id", sa.String(36), nullable=True, index=True),
    )
    op.create_table(
        "firewall_port",
        reference("port_id", "port", is_key=True),
        reference("group_id", "firewall_group"),
    )


def downgrade() -> None:
    """Drop the tables and columns of firewalls, NDP proxies, local IPs, gateways and flavors."""
    for table, columns in _COLUMNS.items():
        for name, _, _ in columns:
            op.drop_column(table, name)
    for table in (
        "local_association",
        "local_ip",
        "balancer_flavor",
        "flavor_profile",
        "service_profile",
        "ndp_proxy",
    ):
        op.drop_table(table)
    for part in ("port", "group", "entry", "policy", "rule"):
        op.drop_table(f"firewall_{part}")
