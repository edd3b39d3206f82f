/* A bounded cache of open files. Reopening one costs a few microseconds, so any may be evicted. */
#define _GNU_SOURCE
#include <sys/uio.h>
#include <unistd.h>

#include "block/block.h"
#include "system/page_cache.h"

uint64_t block_path_key(const char *path)
{
    uint64_t hash = 0xcbf29ce484222325u; /* FNV-1a */
    for (; *path; path++)
        hash = (hash ^ (uint8_t)*path) * 0x100000001b3u;
    return (hash ^ hash >> 32) | (uint64_t)1 << 63;
}

static void evict(struct block_descriptor *slot)
{
    if (slot->key)
        close(slot->descriptor);
    slot->key = 0;
}

int block_open(struct block_descriptor *cache, size_t size, uint64_t key, const char *path,
               int may_wait)
{
    struct block_descriptor *slot = &cache[key % size];
    if (slot->key != key) {
        evict(slot);
        slot->descriptor = page_cache_open(path, may_wait);
        slot->key = slot->descriptor < 0 ? 0 : key;
    }
    return slot->descriptor;
}

void block_close(struct block_descriptor *cache, size_t size, uint64_t key)
{
    if (cache[key % size].key == key)
        evict(&cache[key % size]);
}

void block_close_all(struct block_descriptor *cache, size_t size)
{
    for (size_t i = 0; i < size; i++)
        evict(&cache[i]);
}

int block_read_nowait(int descriptor, uint8_t *data, size_t length, uint64_t offset)
{
    struct iovec part = {data, length};
    return descriptor >= 0 &&
           preadv2(descriptor, &part, 1, (off_t)offset, RWF_NOWAIT) == (ssize_t)length;
}
