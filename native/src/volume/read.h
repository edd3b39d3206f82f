/* The reads of volume_serve. Those that the page cache cannot answer finish later, in any order. */
#ifndef ATOLL_VOLUME_READ_H
#define ATOLL_VOLUME_READ_H

#include "volume/serve.h"

enum { READS_MAX = 256 }; /* of one client that are not answered yet */

/* Reads that missed the cache. They start after their batch, which the caller repeats if it fails. */
struct read_group {
    size_t count, blocks;
    struct {
        struct block_tag tag;
        size_t count;
    } reads[READS_MAX];
};

/* Reads, verifies and decrypts up to VOLUME_SERVE_BYTES. Returns 0 unless all are cached and intact. */
int volume_read_cached(int level, const struct volume_front *front, uint64_t address, size_t count,
                       uint8_t *data);

/* Returns 0 if the client has too many reads in flight. */
int read_group_add(const struct volume_front *front, struct read_group *group, uint64_t cookie,
                   uint64_t offset, size_t count);

/* Starts a group, and receives what devices have sent. Returns 0, or -1 if there is no memory. */
int volume_reads_exchange(struct volume_front *front, const struct read_group *group);

/* Returns a list of finished reads that fit in `out`. Others, and failed ones, are left to the caller. */
struct block_read *volume_reads_take(struct volume_front *front);

/* Whether the client waits for reads that have missed the cache. */
int volume_has_reads(const struct volume_front *front);

/*
 * Waits for the client or a device: a moment, or a third of the turn's rest if it can be interrupted.
 * Returns 0 if the caller should go on instead.
 */
int volume_reads_wait(struct volume_front *front, int64_t stop_us);

/* Signals the caller now or later for the reads that volume_serve leaves behind. */
void volume_reads_leave(struct volume_front *front);

#endif
