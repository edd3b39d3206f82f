/*
 * The fast path of NBD: volume_serve answers the requests that are quick and need no decision, for a
 * moment, and leaves the rest to its caller.
 */
#ifndef ATOLL_VOLUME_SERVE_H
#define ATOLL_VOLUME_SERVE_H

#include "block/block.h"
#include "connection/connection.h"
#include "volume/cipher.h"
#include "volume/counters.h"
#include "volume/files.h"
#include "volume/limits.h"
#include "volume/map.h"

enum {
    VOLUME_FLUSHES = 256,          /* of one call */
    VOLUME_SYNC_ENTRIES = 64,      /* a flush of more is always left to the caller */
    VOLUME_SERVE_BYTES = 1 << 22   /* of each of the two buffers, which have more room for heads */
};

enum volume_outcome {
    VOLUME_IDLE,    /* the client has nothing more to ask for now */
    VOLUME_OTHER,   /* `received` begins with what the caller has to do */
    VOLUME_BLOCKED, /* the socket is full, or the turn is over; send the rest of `out`, and call again */
    VOLUME_GONE,    /* the client is gone */
    VOLUME_FAILED,  /* a write or sync failed: the log must take no more; else as VOLUME_OTHER */
    VOLUME_THROTTLED /* the limits admit the next request after `delay_s`; call again then */
};

/*
 * A connection to a mirror that a flush needs. It carries appends: this head, entries, and their
 * blocks. The mirror syncs each, and answers with the head's `check`.
 */
struct volume_append {
    uint32_t check;         /* CRC-32C of the rest of the append */
    uint32_t index;         /* of the first entry */
    uint16_t count;         /* of the entries */
    uint16_t skips_sync;    /* if so, it is neither synced nor answered */
    uint32_t block, blocks;
};

struct volume_line {
    struct connection *connection; /* NULL if a flush needs no mirror */
    int is_broken;         /* a part of an append was sent: nothing may follow */
    uint32_t sent, synced; /* entries; while they differ, an answer is owed */
    uint32_t check;        /* of the last append */
    int patience_us;       /* for the mirror; then the caller does the rest */
};

/* What volume_serve may use. The caller sets all of it before each call, but for the buffers. */
struct volume_front {
    struct volume_map *map;
    struct block_table *files;
    struct volume_file *descriptors; /* instead, if `files` and `reads` are NULL */
    struct block_queue *reads; /* those that missed the cache; if NULL, they are left to the caller */
    uint64_t missed_address, missed_count; /* the blocks of the largest of them */
    uint64_t size_bytes;   /* of the volume */
    uint64_t data_offset;  /* of the first block in the segment that takes writes */
    struct connection *client;
    struct volume_counters *counters;
    struct volume_limits *limits; /* NULL if there are none */
    struct volume_cipher *cipher; /* NULL for a plain volume */
    double delay_s;        /* not 0 if the next request was throttled before */
    int64_t received_us, flush_us; /* when the last bytes arrived, and the first of `flushes` */
    size_t share_bytes;    /* if not 0, further reads are queued only while all fit in it */
    size_t slice_bytes;    /* if not 0, a turn can end after writing so many; whole blocks */
    size_t sliced_bytes;   /* of the write that `received` begins with: those that are in the log */
    int has_chunks;        /* whether reads get structured replies */
    int syncs_writes;      /* whether every write is treated as if it had the flag FUA */
    int log;               /* the segment that takes writes, -1 if none may be taken */
    uint32_t segment, index, block, blocks; /* its number, its next entry and block, its size */
    uint64_t key;
    uint32_t lag;
    uint64_t start;      /* the position of the segment's first entry in the log */
    uint64_t *watermark; /* if not NULL, two positions: what is acknowledged, and what is flushed */
    uint8_t *received, *out;
    size_t received_length, out_length;
    uint64_t flushes[VOLUME_FLUSHES]; /* cookies, as they came, that the caller answers after a flush */
    size_t flush_count;
    int may_sync;                /* whether a flush may be done here, by syncing `log` and `line` */
    struct volume_line line;
    struct volume_line second_line; /* if connected, it is synced instead of `log`, which has no vote */
    uint32_t synced, sync_count; /* `index` at the last of these syncs, and how many there were */
    int64_t sync_us_max;
    int outcome;  /* of the last volume_serve, for callers that store it */
    int is_brisk; /* whether the last request came so soon that it pays to stay awake for the next */
};

int volume_serve(int level, struct volume_front *front, int budget_us);

/* Answers finished reads, up to the first that has failed or does not fit. The caller sends `out`. */
void volume_answer_reads(struct volume_front *front);

#endif
