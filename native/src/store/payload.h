/*
 * Reads the payloads and fragments of local devices; storage/device/payload.py has their format.
 *
 * The event loop reads only what the page cache has. For the rest it queues a fetch, for which
 * Python lends a thread. Meanwhile the payload belongs to that thread, and calls return STORE_WAITING.
 */
#ifndef ATOLL_STORE_PAYLOAD_H
#define ATOLL_STORE_PAYLOAD_H

#include "store/entries.h"

enum { PAYLOADS_MAX = 256, PAYLOAD_BUFFER_BYTES = 1024 * 1024 };

struct store_payload {
    struct store_payload *next; /* in the list of free ones, or in the queue of fetches */
    struct payload_pool *pool;
    uint8_t *buffer; /* a small payload as a whole, or else the block table */
    int trims_left;  /* until the buffer is returned to the system */
    /* Whom to wake after a fetch: a channel that serves it, or else a read. */
    struct store_channel *channel;
    size_t reader;

    struct payload_key key;
    uint32_t device;
    uint64_t size;
    struct place place;
    char path[STORE_FOLDER_BYTES + 64];
    int descriptor, stage, failure;
    int has_delivered; /* then it is never declined as cold: its file may be deleted by now */
    const uint8_t *whole; /* verified, in the buffer */

    int is_fetching, is_closed, fetch_repeats, fetch_failure;
    uint64_t fetch_offset, fetch_size; /* in the file */
    int64_t queued_us, fetched_us; /* `queued_us` is 0 once the read has ended */
};

struct payload_pool {
    struct store_cluster *cluster;
    struct store_payload *free, *queued;
    size_t fetches; /* queued or running */
    struct store_payload payloads[PAYLOADS_MAX];
};

/* `buffers` has PAYLOAD_BUFFER_BYTES for each payload. */
void payload_pool_init(struct payload_pool *pool, struct store_cluster *cluster, uint8_t *buffers);

/* Returns NULL if too many are open. The first read finds and opens the file. */
struct store_payload *payload_new(struct payload_pool *pool, uint32_t device, const struct payload_key *key,
                                  uint64_t size);

/*
 * Reads whole blocks, of which only the payload's last may be short, and returns a status. If `sums`
 * is NULL, they are verified. Otherwise it receives their checksums, and the caller must verify them.
 */
int payload_read(struct store_payload *payload, uint64_t offset, size_t size, uint8_t *data, uint8_t *sums);
void payload_close(struct store_payload *payload);

/* Follows store_fetch, in the event loop. Returns whether somebody still waits for the payload. */
int payload_end_fetch(struct store_payload *payload);

#endif
