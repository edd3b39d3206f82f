"""IPv6 addresses, desired state for multiple hosts, and the attributes that extensions add."""

from ipaddress import IPv4Address
from typing import Any

import sqlalchemy as sa
from alembic import op

from net.migrations import NewColumns, add_columns, column, reference

revision = "0003"
down_revision = "0002"

_COLUMNS: dict[str, NewColumns] = {
    "host": [
        ("leases", sa.JSON(), {}),
        ("address", sa.String(64), ""),
        ("zone", sa.String(255), ""),
        ("plugin", sa.String(255), ""),
        ("physical_networks", sa.JSON(), []),
        ("is_failed", sa.Boolean(), False),
        ("ordinal", sa.BigInteger(), 0),
    ],
    "network": [
        ("dns_domain", sa.String(255), ""),
        ("qos_policy_id", sa.String(36), None),
        ("availability_zone_hints", sa.JSON(), []),
        ("dhcp_hosts", sa.JSON(), []),
    ],
    "router": [
        ("host", sa.String(255), ""),
        ("ha", sa.Boolean(), True),
        ("qos_policy_id", sa.String(36), None),
        ("availability_zone_hints", sa.JSON(), []),
    ],
    "subnet_pool": [("address_scope_id", sa.String(36), None)],
    "port": [
        ("inactive_host", sa.String(255), ""),
        ("wanted_revision", sa.BigInteger(), 0),
        ("dns_name", sa.String(255), ""),
        ("extra_dhcp_opts", sa.JSON(), []),
        ("qos_policy_id", sa.String(36), None),
    ],
    "security_group_rule": [("remote_address_group_id", sa.String(36), None)],
    "subnet": [
        ("last_position", sa.String(32), ""),
        ("ordinal", sa.BigInteger(), 0),
        ("ipv6_ra_mode", sa.String(16), None),
        ("ipv6_address_mode", sa.String(16), None),
        ("service_types", sa.JSON(), []),
    ],
    "floating_ip": [("qos_policy_id", sa.String(36), None)],
}
_INDEXES = (
    ("floating_ip", "qos_policy_id"),
    ("network", "qos_policy_id"),
    ("port", "host"),
    ("port", "qos_policy_id"),
    ("port_security_group", "security_group_id"),
    ("router", "host"),
    ("router", "qos_policy_id"),
    ("security_group_rule", "remote_address_group_id"),
    ("subnet", "subnetpool_id"),
    ("subnet_pool", "address_scope_id"),
)


def upgrade() -> None:
    """Add the columns, and move addresses and documents to their new tables."""
    for table, columns in _COLUMNS.items():
        add_columns(table, columns)
    op.drop_column("subnet", "last_address")
    op.create_table(
        "delivery",
        column("id", sa.String(36), primary_key=True),
        column("host", sa.String(255), primary_key=True),
        column("kind", sa.String(8)),
        column("revision", sa.BigInteger),
        column("done_revision", sa.BigInteger),
        column("is_gone", sa.Boolean),
    )
    op.create_table(
        "fixed_ip",
        reference("port_id", "port", is_key=True),
        reference("subnet_id", "subnet", dies_with=False, is_key=True),
        column("position", sa.String(32), primary_key=True),
        column("ip_address", sa.String(64)),
        sa.UniqueConstraint("subnet_id", "position"),
    )
    for table, *names in (*_INDEXES, ("fixed_ip", "ip_address"), ("delivery", "host", "revision")):
        op.create_index(None, table, names)
    for port_id, subnet_id, number in _rows("SELECT port_id, subnet_id, number FROM address"):
        _insert(
            "fixed_ip",
            port_id=port_id,
            subnet_id=subnet_id,
            position=f"{number:032x}",
            ip_address=str(IPv4Address(number)),
        )
    op.execute(
        "INSERT INTO delivery (id, host, kind, revision, done_revision, is_gone) "
        "SELECT wanted.id, host.name, kind, revision, 0, is_gone FROM wanted, host WHERE is_used"
    )
    op.execute("UPDATE router SET host = COALESCE((SELECT MIN(name) FROM host WHERE is_used), '')")
    op.drop_table("address")
    op.drop_table("wanted")


def downgrade() -> None:
    """Go back to one host and IPv4; subnets of IPv6 are lost."""
    op.create_table(
        "address",
        reference("port_id", "port", is_key=True),
        reference("subnet_id", "subnet", dies_with=False, is_key=True),
        column("number", sa.BigInteger, primary_key=True),
        sa.UniqueConstraint("subnet_id", "number"),
    )
    op.create_table(
        "wanted",
        column("id", sa.String(36), primary_key=True),
        column("kind", sa.String(8)),
        column("revision", sa.BigInteger, index=True),
        column("is_gone", sa.Boolean),
    )
    for port_id, subnet_id, position in _rows("SELECT port_id, subnet_id, position FROM fixed_ip"):
        if int(position, 16) < 2**32:
            _insert("address", port_id=port_id, subnet_id=subnet_id, number=int(position, 16))
    op.execute(
        "INSERT INTO wanted (id, kind, revision, is_gone) SELECT id, kind, MAX(revision), FALSE "
        "FROM delivery WHERE kind <> 'balancer' GROUP BY id, kind"
    )
    for name in ("fixed_ip", "delivery"):
        op.drop_table(name)
    op.execute("DELETE FROM subnet WHERE ip_version = 6")
    if op.get_bind().dialect.name == "mariadb":  # it keeps an index for each foreign key
        op.create_index(
            "of_group", "port_security_group", ["security_group_id"], if_not_exists=True
        )
    for table, name in _INDEXES:
        op.drop_index(f"ix_{table}_{name}", table)
    for table, columns in _COLUMNS.items():
        for name, _, _ in columns:
            op.drop_column(table, name)
    add_columns("subnet", [("last_address", sa.BigInteger(), 0)])


def _rows(query: str) -> list[Any]:
    return list(op.get_bind().exec_driver_sql(query))


def _insert(table: str, **row: object) -> None:
    op.bulk_insert(sa.table(table, *map(sa.column, row)), [row])
