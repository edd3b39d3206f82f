/* Reads blocks from the page cache. */
#define _GNU_SOURCE
#include <string.h>
#include <sys/resource.h>
#include <sys/uio.h>

#include "volume.h"

enum { LOOK_RUNS = 16 }; /* between two checks of whether reads come from the disk */

static int read_run(struct volume_file *files, uint64_t place, size_t count, uint8_t *data)
{
    uint32_t segment = (uint32_t)(place >> 40);
    struct volume_file *file = &files[segment % VOLUME_FILES];
    uint64_t block = place >> 27 & (VOLUME_SEGMENT_BLOCKS - 1);
    if (!segment || file->segment != segment || (file->slots && !(block = file->slots[block])))
        return 0;
    struct iovec part = {data, count * VOLUME_BLOCK_BYTES};
    off_t offset = (off_t)(file->offset + block * VOLUME_BLOCK_BYTES);
    return preadv2(file->descriptor, &part, 1, offset, RWF_NOWAIT) == (ssize_t)part.iov_len;
}

/* Whether this thread has used a disk since the last call. A quick one answers without a wait. */
static int has_used_disk(long *sectors)
{
    struct rusage usage;
    long before = *sectors;
    *sectors = getrusage(RUSAGE_THREAD, &usage) ? -1 : usage.ru_inblock;
    return before >= 0 && before != *sectors;
}

size_t volume_gather(struct volume_file *files, const uint64_t *places, size_t count, uint8_t *data,
                     uint64_t *missed)
{
    size_t left = 0, runs = 0, look_runs = missed ? 1 : LOOK_RUNS;
    long sectors = -1;
    for (size_t i = 0, run; i < count; i += run) {
        uint8_t *at = data + i * VOLUME_BLOCK_BYTES;
        run = 1;
        if (!places[i]) {
            memset(at, 0, VOLUME_BLOCK_BYTES);
            continue;
        }
        while (i + run < count && places[i + run] >> 27 == (places[i] >> 27) + run)
            run++;
        int is_read = read_run(files, places[i], run, at);
        int is_cold = ++runs % look_runs == 0 && has_used_disk(&sectors);
        if (is_read && !is_cold) {
            files[(places[i] >> 40) % VOLUME_FILES].hits++;
            continue;
        }
        if (!missed)
            return count - i;
        for (size_t block = i; block < i + run; block++)
            missed[left++] = block;
    }
    return left;
}

int volume_fetch(int level, const struct volume_map *map, struct volume_file *files,
                 uint64_t address, size_t count, uint8_t *data)
{
    static _Thread_local uint64_t places[VOLUME_SERVE_BYTES / VOLUME_BLOCK_BYTES];
    return !volume_map_read(map, address, count, places) &&
           !volume_gather(files, places, count, data, NULL) &&
           volume_verify(level, data, places, count) == count;
}
