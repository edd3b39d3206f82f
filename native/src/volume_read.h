/* Reads blocks from the page cache. */
#ifndef ATOLL_VOLUME_READ_H
#define ATOLL_VOLUME_READ_H

#include "volume_map.h"

enum { VOLUME_FILES = 4096 }; /* a file's index is its segment's number modulo this */

struct volume_file {
    uint32_t segment; /* 0: none */
    int descriptor;
    uint64_t offset;       /* of slot 0 */
    const uint16_t *slots; /* of each block, 0 if it is gone; NULL if each is in its own */
    uint64_t hits;         /* reads that the system's cache has answered */
};

/*
 * Reads the blocks that the system has in memory, unverified, and has the disk begin with the rest.
 * Returns how many are left, and their indexes in `missed`. Without that, it stops at the first.
 */
size_t volume_gather(struct volume_file *files, const uint64_t *places, size_t count, uint8_t *data,
                     uint64_t *missed);

/* Reads and verifies up to VOLUME_SERVE_BYTES. Returns 0 unless all are cached and intact. */
int volume_fetch(int level, const struct volume_map *map, struct volume_file *files,
                 uint64_t address, size_t count, uint8_t *data);

#endif
