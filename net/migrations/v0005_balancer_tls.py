"""The TLS options of listeners and pools."""

import sqlalchemy as sa
from alembic import op

from net.migrations import NewColumns, add_columns

revision = "0005"
down_revision = "0004"

_BOTH: NewColumns = [
    ("tls_ciphers", sa.String(2048), None),
    ("tls_versions", sa.JSON(), []),
    ("alpn_protocols", sa.JSON(), []),
]
_COLUMNS: dict[str, NewColumns] = {
    "listener": [
        *_BOTH,
        ("client_authentication", sa.String(16), None),
        ("client_ca_tls_container_ref", sa.String(255), None),
        ("client_crl_container_ref", sa.String(255), None),
        ("hsts_max_age", sa.Integer(), None),
        ("hsts_include_subdomains", sa.Boolean(), False),
        ("hsts_preload", sa.Boolean(), False),
    ],
    "pool": [
        *_BOTH,
        ("tls_container_ref", sa.String(255), None),
        ("ca_tls_container_ref", sa.String(255), None),
        ("crl_container_ref", sa.String(255), None),
        ("sealed_certificates", sa.LargeBinary(), None),
    ],
}


def upgrade() -> None:
    """Add the TLS columns of listeners and pools."""
    for table, columns in _COLUMNS.items():
        add_columns(table, columns)


def downgrade() -> None:
    """Drop the TLS columns of listeners and pools."""
    for table, columns in _COLUMNS.items():
        for name, _, _ in columns:
            op.drop_column(table, name)
