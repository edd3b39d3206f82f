#!/bin/sh
# The Containerfile's last step: removes what the store does not use, and caches the bytecode of
# what it does use, which it could not do on a read-only root. All bytecode would take 80 MB.
set -eu
rm -rf /usr/lib/*/gconv /usr/lib/python3*/pydoc_data /usr/lib/python3*/test /usr/bin/tini-static \
    /usr/share/doc/* /usr/share/info/* /usr/share/bash-completion /var/log/*.log
find /usr/lib/python3* /opt/atoll -name __pycache__ -prune -exec rm -r {} +

/opt/atoll/bin/python -B -P - <<'PYTHON'
import sys
from py_compile import PycInvalidationMode, compile

import atoll.role, atoll.up.start, storage.minio.admin, storage.minio.command
import storage.buckets.changes, storage.buckets.cli, storage.buckets.restore_command
import storage.formation.notes, storage.formation.start, storage.minio.client.command
import alembic.runtime.migration, sqlalchemy.dialects.sqlite
from atoll import registry

for path in (
    *(registry.ROLES[name] for name in ("worker", "disk", "keeper", "nbd", "control")),
    *(registry.SERVICES[name][1] for name in ("identity", "admin", "dashboard")),
    *(*registry.BOOTSTRAP, *registry.CONFIG_SECTIONS.values(), *registry.USERS, registry.STORE),
):
    registry.load(path)
for module in list(sys.modules.values()):
    if (source := getattr(module, "__file__", None) or "").endswith(".py"):
        # Image layers need not keep modification times.
        compile(source, doraise=True, invalidation_mode=PycInvalidationMode.CHECKED_HASH)
PYTHON
