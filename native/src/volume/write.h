/* Appends a client's writes to the home copy of the open segment. */
#ifndef ATOLL_VOLUME_WRITE_H
#define ATOLL_VOLUME_WRITE_H

#include <sys/uio.h>

#include "volume/volume.h"

enum { GROUP_WRITES = 64, GROUP_BLOCKS = VOLUME_SERVE_BYTES / VOLUME_BLOCK_BYTES };

/* Writes that go to the log together. */
struct write_group {
    size_t count, blocks;
    struct iovec data[GROUP_WRITES];
    uint64_t addresses[GROUP_WRITES];
    uint8_t entries[GROUP_BLOCKS * VOLUME_ENTRY_BYTES];
    uint64_t places[GROUP_BLOCKS];
    uint8_t *ciphertext; /* for GROUP_BLOCKS; allocated by the first encrypted write, and kept */
};

/* Adds a write to the group. Returns 0 if the segment is too full, or the map has a gap. */
int write_group_add(int level, const struct volume_front *front, struct write_group *group,
                    uint64_t address, size_t count, const uint8_t *data);

/* Writes the group to the log, and then to the map. Returns 0, or -1 on failure. */
int write_group_commit(struct volume_front *front, const struct write_group *group);

#endif
