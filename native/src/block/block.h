/*
 * Block reads: exactly the needed blocks of a volume, from the device that has them.
 *
 * What is not in this node's page cache is requested over a channel, a connection to a thread that
 * reads one device. Local devices have channels too, so no thread shares memory with the client, and
 * a hung disk looks like a hung node. The client never waits. Only block_read_cached may run beside
 * its other functions.
 *
 * native/blocks.py checks all arguments. docs/design/volume-log.md has the protocol.
 */
#ifndef ATOLL_BLOCK_H
#define ATOLL_BLOCK_H

#include <stddef.h>
#include <stdint.h>

#include "connection/connection.h"

enum {
    BLOCK_NAME_BYTES = 320,     /* at most, of a file's name below its device's folder */
    BLOCK_PART_BYTES = 1 << 18, /* at most, of one request */
    BLOCK_WAITS = 32,
    BLOCK_BUCKETS = 4096
};

/* block/server.c */

enum block_hint {
    BLOCK_PLAIN,
    BLOCK_AROUND, /* also bring the aligned BLOCK_PART_BYTES around it into the cache */
    BLOCK_ONCE    /* it need not enter the cache */
};

/* The name follows. The response is `length` as 32 bits and the data; or 0, if it cannot be read. */
struct block_request {
    uint64_t offset;
    uint32_t length;
    uint16_t name_length;
    uint16_t hint;
};

/* Answers requests in order, until the client leaves, breaks the protocol, or idles for so long. */
void block_serve(struct connection *connection, const char *folder, int idle_s);

/* block/descriptors.c: a direct-mapped cache of open files */

struct block_descriptor {
    uint64_t key; /* a hash of the path; 0: unused. The blocks' checksums would expose a collision. */
    int descriptor;
    char is_busy;
};

uint64_t block_path_key(const char *path);

/* Returns a descriptor that is valid until the next call, or -1. */
int block_open(struct block_descriptor *cache, size_t size, uint64_t key, const char *path,
               int may_wait);
void block_close(struct block_descriptor *cache, size_t size, uint64_t key);
void block_close_all(struct block_descriptor *cache, size_t size);

/* Whether the page cache had all the bytes. If not, the disk has begun to read them. */
int block_read_nowait(int descriptor, uint8_t *data, size_t length, uint64_t offset);

/* block/channel.c */

struct block_read;
struct block_part;

struct block_client {
    int level;  /* of the checksum kernels */
    int epoll;  /* readable when a channel has responses */
    struct block_channel *unsent;
    struct block_descriptor *descriptors;
    size_t descriptor_count;
    size_t reads; /* in flight, of all queues */
    int pollers;  /* queues whose callers watch `epoll` right now */
    int unpolled; /* for the event loop: readable like `epoll`, unless there are pollers */
};

struct block_channel {
    struct block_client *client;
    struct connection *connection;   /* NULL while it is disconnected */
    struct block_part *first, *last; /* requests without a complete response */
    uint64_t responses;
    uint8_t *out;
    size_t out_length, out_capacity;
    struct block_channel *next_unsent;
    int is_unsent;
    /* Hedging. A wait lasts from a request, or from the preceding response if that is later. */
    int is_avoided;                /* requests fail at once */
    int64_t patience_us;           /* the reads in flight fail after at least this wait; 0: never */
    int64_t waits_us[BLOCK_WAITS]; /* a ring, indexed by `responses` */
    uint64_t hedges;               /* requests that have failed for that reason */
    int64_t stall_us;              /* the longest wait for one of them */
    int64_t since_us, timer_us;    /* when this wait began, and when the timer expires, or 0 */
    int timer;
};

/* The caller keeps the connection, and disconnects before closing it. Returns 0 or -1. */
int block_channel_connect(struct block_channel *channel, struct connection *connection);

/* Fails the requests in flight. Errors of the connection do that, too. */
void block_channel_disconnect(struct block_channel *channel);

/* Whether requests that were given up still await their responses. New ones fail until those arrive. */
int block_channel_is_stalled(const struct block_channel *channel);

/* Queues a request, which block_read_settle later settles. Returns 0 or -1. */
int block_channel_request(struct block_channel *channel, const char *name, uint64_t offset,
                          uint32_t length, int hint, uint8_t *data, struct block_read *read);

/* Sends the queued requests, in one message for each channel. */
void block_client_send(struct block_client *client);
void block_client_receive(struct block_client *client);

/* block/table.c */

/* A copy of a payload, or one of its data fragments. */
struct block_file {
    struct block_channel *channel; /* NULL if no reachable device has it */
    const char *name;
    const char *path; /* NULL unless it is on this node */
    uint64_t key;     /* of the path */
    uint64_t offset;  /* of the payload or fragment in the file; 0 unless that is a pack */
};

/* Where a segment is. Its payload is striped over the files as in storage/model/fragments.py. */
struct block_location {
    uint32_t segment, file_count;
    struct block_file *files;
    uint64_t size_bytes, piece_bytes;
    uint64_t offset;        /* of the first stored block in the payload */
    const uint64_t *bitmap; /* of the stored blocks; NULL if all are */
    const uint16_t *ranks;  /* for each word of the bitmap, the number of bits set before it */
    struct block_location *next;
    int64_t scan_us;        /* see is_scanned in block/read.c */
    uint64_t scan_misses;
};

/* The known locations of a family's segments. The caller owns them. */
struct block_table {
    struct block_client *client;
    struct block_location *buckets[BLOCK_BUCKETS];
};

struct block_extent {
    const struct block_file *file; /* NULL for zeroes, and if the location is not known */
    uint64_t offset;
    size_t length;
    struct block_location *location;
};

void block_table_add(struct block_table *table, struct block_location *location);
void block_table_remove(struct block_table *table, struct block_location *location);

/* Finds the contiguous bytes from byte `at` of some blocks on: between 1 and BLOCK_PART_BYTES. */
struct block_extent block_table_find(const struct block_table *table, const uint64_t *places,
                                     size_t count, size_t at);

/* block/queue.c */

/* What the caller wants to remember of a read. */
struct block_tag {
    uint64_t cookie, offset;
    int64_t start_us;
};

struct block_read {
    struct block_read *next;
    struct block_queue *queue;
    struct block_client *client;
    struct block_tag tag;
    size_t count, requests, unsettled;
    int is_intact;           /* once it has finished: whether no block is missing */
    uint64_t *places;
    uint8_t *data;
    uint8_t *is_missing;     /* for each block: it could not be read, or is damaged */
};

/* The reads of one caller. */
struct block_queue {
    int event;     /* an eventfd, signalled when a read finishes; -1 once the queue is closed */
    int is_polled; /* the caller is about to look, and needs no signal */
    struct block_read *first, *last; /* finished */
    size_t in_flight;
    size_t reads, blocks;            /* in flight or finished */
};

struct block_queue *block_queue_new(void);

/* Frees the queue, as soon as its last read has finished. */
void block_queue_close(struct block_queue *queue);

/* Removes the oldest finished read, if there is one. The caller frees it. */
struct block_read *block_queue_take(struct block_queue *queue);
int64_t block_read_age_us(const struct block_read *read);
void block_read_free(struct block_read *read);

/* Records that some bytes of a read's data could not be read. */
void block_read_fail(struct block_read *read, uint8_t *data, size_t length);

/* Records that one request of a read has its response, or has failed. */
void block_read_settle(struct block_read *read);

/* block/read.c */

/* Reads blocks, unverified. Returns 0 unless this node's page cache has all of them. */
int block_read_cached(const struct block_table *table, const uint64_t *places, size_t count,
                      uint8_t *data);

/*
 * Starts a read; block_client_send must follow. Without `places`, it fails at once, and has no data.
 * Returns 0, or -1 if there is no memory.
 */
int block_read_start(struct block_queue *queue, const struct block_table *table,
                     struct block_tag tag, const uint64_t *places, size_t count);

#endif
