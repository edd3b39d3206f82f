"""All sagas of servers. The runner finds a stored saga here, by its name."""

from compute.service.sagas import (
    attach,
    create,
    delete,
    evacuate,
    live_migration,
    rebuild,
    rescue,
    resize,
    shelve,
    snapshots,
    swap,
)

SAGAS = (
    *(create.BUILD, rebuild.REBUILD, delete.REMOVE, attach.PLUG, attach.UNPLUG, swap.SWAP),
    *(snapshots.SNAPSHOT, snapshots.WITH_REBOOT, snapshots.BY_REFERENCE, snapshots.BACKUP),
    *(resize.RESIZE, resize.CONFIRMED, resize.GROW, resize.REVERT),
    *(live_migration.MIGRATE, evacuate.EVACUATE, evacuate.RECOVER),
    *(shelve.SHELVE, shelve.OFFLOAD, shelve.UNSHELVE, rescue.RESCUE, rescue.UNRESCUE),
)
