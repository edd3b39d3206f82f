/* The state of a worker's native reader, which read.c, events.c and deadlines.c share. */
#ifndef ATOLL_STORE_STATE_H
#define ATOLL_STORE_STATE_H

#include "store/content.h"

struct store_read {
    struct store *store;
    struct store_read *next_free;
    void *owner;    /* NULL once Python continues it */
    int trims_left; /* until its buffer is returned to the system */
    int failure, has_bytes;
    int64_t deadline_us; /* 0 unless it is waiting */
    struct reader reader;
    char container_id[STORE_ID_BYTES];
    struct lookup lookup;
    struct content content;
};

/* It is one mapping, which takes memory only where it is used. Free lists reuse the latest entry first. */
struct store {
    uint8_t read_buffers[READS_MAX][CONTENT_BUFFER_BYTES];
    uint8_t payload_buffers[PAYLOADS_MAX][PAYLOAD_BUFFER_BYTES];
    struct store_cluster *cluster;
    int epoll, timer, wakeup;
    int has_polled;   /* since store_poll last returned NULL */
    int64_t timer_us; /* when the timer expires, or 0 */
    struct client client;
    struct payload_pool pool;
    struct store_read *free;
    size_t read_count; /* that were ever used */
    struct store_read reads[READS_MAX];
};

/* deadlines.c */

/* Starts the time limit for the device that a read waits for. */
void deadline_start(struct store *store, struct store_read *read);

/* Fails and wakes the reads whose time is over. */
void deadlines_expire(struct store *store);

#endif
