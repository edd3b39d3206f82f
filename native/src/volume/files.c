/* Reads from descriptors that the caller has opened. */
#include <string.h>

#include "block/block.h"
#include "volume/files.h"

enum { BLOCK = VOLUME_BLOCK_BYTES, SEGMENT_SHIFT = 40, SUM_BITS = 27 };

static int read_run(struct volume_file *files, uint64_t place, size_t count, uint8_t *data)
{
    uint64_t segment = place >> SEGMENT_SHIFT, slot = place >> SUM_BITS & (VOLUME_SEGMENT_BLOCKS - 1);
    struct volume_file *file = &files[segment % VOLUME_FILES];
    if (!segment || file->segment != segment || (file->slots && !(slot = file->slots[slot])) ||
        !block_read_nowait(file->descriptor, data, count * BLOCK, file->offset + slot * BLOCK))
        return 0;
    file->hits++;
    return 1;
}

size_t volume_gather(struct volume_file *files, const uint64_t *places, size_t count, uint8_t *data,
                     uint64_t *missed)
{
    size_t left = 0;
    for (size_t i = 0, run = 1; i < count; i += run, run = 1) {
        while (places[i] && i + run < count && places[i + run] >> SUM_BITS == (places[i] >> SUM_BITS) + run)
            run++;
        if (!places[i])
            memset(data + i * BLOCK, 0, BLOCK);
        else if (!read_run(files, places[i], run, data + i * BLOCK))
            for (size_t block = i; block < i + run; block++, left++)
                if (missed)
                    missed[left] = block;
    }
    return left;
}
