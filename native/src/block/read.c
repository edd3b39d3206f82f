/* The start of a read: it is taken from the page cache, or split into requests. */
#include <stdlib.h>
#include <string.h>

#include "block/block.h"
#include "system/clock.h"
#include "volume_log/log.h"

enum {
    BLOCK = VOLUME_BLOCK_BYTES,
    LARGE_BLOCKS = 32, /* a read of so many is scattered where its extents have at most SHORT_BYTES */
    SHORT_BYTES = 4 * BLOCK,
    HUGE_BLOCKS = 256, /* a read of so many needs no read-ahead */
    SCAN_MISSES = 128, /* of one segment, by such reads */
    SCAN_US = 250000,
    AROUND_MISSES = 512,
    PAUSE_US = 1000000
};

/* A guest caches its own large reads, and the page cache saves little if they need another node. */
static int bypasses_cache(size_t count, struct block_extent extent)
{
    if (count < LARGE_BLOCKS || extent.length < SHORT_BYTES ||
        (count < HUGE_BLOCKS && extent.length >= LARGE_BLOCKS * BLOCK))
        return 0;
    for (uint32_t i = 0; i < extent.location->file_count; i++)
        if (!extent.location->files[i].path)
            return 1;
    return 0;
}

/* Reads one extent of `count` blocks from the page cache. A miss starts to fill the cache. */
static int read_extent(struct block_client *client, size_t count, struct block_extent extent, uint8_t *data)
{
    const struct block_file *file = extent.file;
    if (!file || !file->path || bypasses_cache(count, extent))
        return 0;
    struct block_descriptor *slot = &client->descriptors[file->key % client->descriptor_count];
    struct block_descriptor spare = {0};
    if (__atomic_test_and_set(&slot->is_busy, __ATOMIC_ACQUIRE))
        slot = &spare; /* another thread uses it */
    int descriptor = block_open(slot, 1, file->key, file->path, 0);
    int is_read = block_read_nowait(descriptor, data, extent.length, extent.offset);
    __atomic_clear(&slot->is_busy, __ATOMIC_RELEASE);
    block_close_all(&spare, 1);
    return is_read;
}

int block_read_cached(const struct block_table *table, const uint64_t *places, size_t count,
                      uint8_t *data)
{
    struct block_extent extent;
    for (size_t at = 0; at < count * BLOCK; at += extent.length) {
        extent = block_table_find(table, places, count, at);
        if (!places[at / BLOCK])
            memset(data + at, 0, extent.length);
        else if (!read_extent(table->client, count, extent, data + at))
            return 0;
    }
    return 1;
}

/*
 * Counts a miss, and returns whether to read around it: that costs a sixth for each block. A scan
 * begins with SCAN_MISSES within SCAN_US, which only few segments can have at once, and lasts until a
 * pause. Only its first AROUND_MISSES read more, since later ones show that the cache is too small.
 */
static int is_scanned(const struct block_read *read, struct block_extent extent)
{
    struct block_location *location = extent.location;
    if (read->count < LARGE_BLOCKS || extent.length > SHORT_BYTES)
        return 0;
    int64_t time_us = now_us();
    if (time_us - location->scan_us > (location->scan_misses < SCAN_MISSES ? SCAN_US : PAUSE_US))
        location->scan_misses = 0;
    if (!location->scan_misses++ || location->scan_misses >= SCAN_MISSES)
        location->scan_us = time_us;
    return location->scan_misses >= SCAN_MISSES && location->scan_misses < SCAN_MISSES + AROUND_MISSES;
}

static int hint(const struct block_read *read, struct block_extent extent)
{
    if (bypasses_cache(read->count, extent))
        return BLOCK_ONCE;
    return is_scanned(read, extent) ? BLOCK_AROUND : BLOCK_PLAIN;
}

/* Takes local extents from the page cache until one misses. Starting disk reads is the threads' work. */
static void request_all(const struct block_table *table, struct block_read *read)
{
    struct block_extent extent;
    int is_cached = 1;
    for (size_t at = 0; at < read->count * BLOCK; at += extent.length) {
        extent = block_table_find(table, read->places, read->count, at);
        const struct block_file *file = extent.file;
        uint8_t *data = read->data + at;
        if (!read->places[at / BLOCK])
            memset(data, 0, extent.length);
        else if (file && file->path && is_cached && (is_cached = read_extent(table->client, read->count, extent, data)))
            continue;
        else if (file && !block_channel_request(file->channel, file->name, extent.offset,
                                                (uint32_t)extent.length, hint(read, extent), data, read))
            read->unsettled++;
        else
            block_read_fail(read, data, extent.length);
    }
}

int block_read_start(struct block_queue *queue, const struct block_table *table,
                     struct block_tag tag, const uint64_t *places, size_t count)
{
    struct block_read *read = malloc(sizeof *read + (places ? count * (sizeof *places + BLOCK + 1) : 0));
    if (!read)
        return -1;
    *read = (struct block_read){.queue = queue, .client = table->client, .tag = tag,
                                .count = count, .unsettled = 1};
    table->client->reads++;
    queue->in_flight++;
    queue->reads++;
    queue->blocks += count;
    if (places) {
        read->places = memcpy(read + 1, places, count * sizeof *places);
        read->data = (uint8_t *)(read->places + count);
        read->is_missing = memset(read->data + count * BLOCK, 0, count);
        request_all(table, read);
    }
    block_read_settle(read);
    return 0;
}
