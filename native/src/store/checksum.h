/* The checksums of stored formats, in their stored byte order. */
#ifndef ATOLL_STORE_CHECKSUM_H
#define ATOLL_STORE_CHECKSUM_H

#include <endian.h>
#include <string.h>

#include "store/borrowed.h"

enum { BLOCK_BYTES = 64 * 1024, SUM_BYTES = 8, DIGEST_BYTES = 16 };

static inline size_t min_size(size_t one, size_t other)
{
    return one < other ? one : other;
}

static inline uint64_t blocks_of(uint64_t size)
{
    return size / BLOCK_BYTES + (size % BLOCK_BYTES != 0);
}

/* A value's checksum has the checksum of its key as the seed; see storage/model/checksum.py. */
static inline uint64_t seed_of(const void *key, size_t size)
{
    return borrowed.xxh3_64(key, size, 0);
}

static inline void write_sum(const void *data, size_t size, uint64_t seed, uint8_t *sum)
{
    uint64_t value = htobe64(borrowed.xxh3_64(data, size, seed));
    memcpy(sum, &value, SUM_BYTES);
}

static inline int has_sum(const void *data, size_t size, uint64_t seed, const void *expected)
{
    uint8_t sum[SUM_BYTES];
    write_sum(data, size, seed, sum);
    return !memcmp(sum, expected, SUM_BYTES);
}

static inline void write_digest(const void *data, size_t size, uint64_t seed, uint8_t *digest)
{
    struct xxh3_128 value = borrowed.xxh3_128(data, size, seed);
    uint64_t words[] = {htobe64(value.high), htobe64(value.low)};
    memcpy(digest, words, DIGEST_BYTES);
}

static inline int has_digest(const void *data, size_t size, uint64_t seed, const void *expected)
{
    uint8_t digest[DIGEST_BYTES];
    write_digest(data, size, seed, digest);
    return !memcmp(digest, expected, DIGEST_BYTES);
}

static inline int are_blocks_intact(const uint8_t *data, size_t size, const uint8_t *sums)
{
    for (size_t at = 0; at < size; at += BLOCK_BYTES, sums += SUM_BYTES)
        if (!has_sum(data + at, min_size(size - at, BLOCK_BYTES), 0, sums))
            return 0;
    return 1;
}

#endif
