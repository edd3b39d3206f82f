"""Tables for Neutron's extensions, with rows for what was implicit in networks and groups."""

from uuid import NAMESPACE_OID, uuid5

import sqlalchemy as sa
from alembic import op

from net.migrations import column, reference, standard

revision = "0002"
down_revision = "0001"


def upgrade() -> None:
    """Create the tables of Neutron's extensions."""
    _make_for_networks()
    _make_for_ports()
    for ethertype in ("IPv4", "IPv6"):
        usual = {"ethertype": ethertype, "used_in_default_sg": True}
        _add("default_rule", **usual, direction="egress", used_in_non_default_sg=True)
        _add(
            "default_rule",
            **usual,
            direction="ingress",
            used_in_non_default_sg=False,
            remote_group_id="PARENT",
        )
    run = op.get_bind().exec_driver_sql
    for number, id_ in enumerate(run("SELECT id FROM network").scalars().all(), 1):
        _add("segment", network_id=id_, ordinal=0, network_type="vxlan", segmentation_id=number)
    for type_, action, query in (
        ("network", "access_as_shared", "SELECT id, project_id FROM network WHERE shared"),
        ("network", "access_as_external", "SELECT id, project_id FROM network WHERE is_external"),
        ("subnetpool", "access_as_shared", "SELECT id, project_id FROM subnet_pool WHERE shared"),
    ):
        for id_, owner in run(query).all():
            _add(
                "rbac_policy",
                project_id=owner,
                object_type=type_,
                object_id=id_,
                action=action,
                target_tenant="*",
            )


def downgrade() -> None:
    """Drop the tables of Neutron's extensions."""
    for name in (
        "subport",
        "port_forwarding",
        "trunk",
        "topology",
        "segment",
        "qos_rule",
        "rbac_policy",
        "qos_policy",
        "flavor",
        "default_rule",
        "address_scope",
        "address_group",
    ):
        op.drop_table(name)


def _add(table: str, **values: object) -> None:
    row = {
        "id": str(uuid5(NAMESPACE_OID, repr(values))),
        "revision_number": 1,
        **dict.fromkeys(("project_id", "name", "description"), ""),
        **dict.fromkeys(("created_at", "updated_at"), "1970-01-01T00:00:00Z"),
        **values,
    }
    op.bulk_insert(sa.table(table, *map(sa.column, row)), [row])


def _make_for_networks() -> None:
    op.create_table("address_group", *standard(), column("addresses", sa.JSON))
    op.create_table(
        "address_scope",
        *standard(),
        column("shared", sa.Boolean),
        column("ip_version", sa.BigInteger),
    )
    op.create_table(
        "default_rule",
        *standard(),
        column("direction", sa.String(8)),
        column("ethertype", sa.String(4)),
        column("protocol", sa.String(40), nullable=True),
        column("port_range_min", sa.Integer, nullable=True),
        column("port_range_max", sa.Integer, nullable=True),
        column("remote_ip_prefix", sa.String(64), nullable=True),
        column("remote_address_group_id", sa.String(36), index=True, nullable=True),
        column("remote_group_id", sa.String(36), nullable=True),
        column("used_in_default_sg", sa.Boolean),
        column("used_in_non_default_sg", sa.Boolean),
    )
    op.create_table(
        "flavor", *standard(), column("service_type", sa.String(36)), column("enabled", sa.Boolean)
    )
    op.create_table(
        "rbac_policy",
        *standard(),
        column("object_type", sa.String(32)),
        column("object_id", sa.String(36), index=True),
        column("action", sa.String(32)),
        column("target_tenant", sa.String(64), index=True),
    )
    op.create_table(
        "segment",
        *standard(),
        reference("network_id", "network"),
        column("ordinal", sa.BigInteger),
        column("network_type", sa.String(8)),
        column("physical_network", sa.String(64), nullable=True),
        column("segmentation_id", sa.Integer, index=True, nullable=True),
    )
    op.create_table(
        "topology",
        column("project_id", sa.String(64), primary_key=True),
        reference("network_id", "network"),
        column("router_id", sa.String(36)),
    )


def _make_for_ports() -> None:
    op.create_table(
        "qos_policy", *standard(), column("shared", sa.Boolean), column("is_default", sa.Boolean)
    )
    op.create_table(
        "qos_rule",
        *standard(),
        reference("qos_policy_id", "qos_policy"),
        column("type", sa.String(32)),
        column("direction", sa.String(8)),
        column("max_kbps", sa.BigInteger),
        column("max_burst_kbps", sa.BigInteger),
        column("max_kpps", sa.BigInteger),
        column("max_burst_kpps", sa.BigInteger),
        column("min_kbps", sa.BigInteger),
        column("min_kpps", sa.BigInteger),
        column("dscp_mark", sa.BigInteger),
    )
    op.create_table(
        "trunk",
        *standard(),
        reference("port_id", "port", dies_with=False),
        column("admin_state_up", sa.Boolean),
    )
    op.create_table(
        "port_forwarding",
        *standard(),
        reference("floatingip_id", "floating_ip"),
        reference("internal_port_id", "port"),
        column("internal_ip_address", sa.String(64)),
        column("protocol", sa.String(8)),
        column("external_first", sa.BigInteger),
        column("external_last", sa.BigInteger),
        column("internal_first", sa.BigInteger),
        column("internal_last", sa.BigInteger),
    )
    op.create_table(
        "subport",
        reference("port_id", "port", dies_with=False, is_key=True),
        reference("trunk_id", "trunk"),
        column("segmentation_type", sa.String(8)),
        column("segmentation_id", sa.BigInteger),
    )
