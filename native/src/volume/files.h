/* Reads from descriptors that the caller has opened. Atoll itself uses block.h instead. */
#ifndef ATOLL_VOLUME_FILES_H
#define ATOLL_VOLUME_FILES_H

#include "volume_log/log.h"

enum { VOLUME_FILES = 4096 }; /* a file's index is its segment's number modulo this */

struct volume_file {
    uint32_t segment; /* 0: none */
    int descriptor;
    uint64_t offset;       /* of slot 0 */
    const uint16_t *slots; /* of each block, 0 if it is gone; NULL if each is in its own */
    uint64_t hits;         /* reads that the page cache has answered */
};

/* Reads cached blocks, unverified. Returns how many are left, and their indexes in `missed`, if given. */
size_t volume_gather(struct volume_file *files, const uint64_t *places, size_t count, uint8_t *data,
                     uint64_t *missed);

#endif
