/*
 * Reads objects without Python: the record from a majority of its devices, then verified bytes.
 *
 * Whatever is unusual is declined, and Python then handles it from the start. No call waits for the
 * network or for a payload's disk, and none allocates memory. All calls belong to the thread of the
 * event loop. docs/design/native.md has the design.
 */
#ifndef ATOLL_STORE_H
#define ATOLL_STORE_H

#include <stddef.h>
#include <stdint.h>

enum { STORE_ID_BYTES = 12, STORE_PAIRS_MAX = 64, STORE_READS_MAX = 128 };

/* Other nodes receive these numbers; see wire.h. */
enum store_status {
    STORE_READY,
    STORE_WAITING, /* store_poll will return the read's owner; then repeat the call */
    STORE_END,     /* the whole range was returned */
    /* The others are final, and are reasons to decline. */
    STORE_ABSENT,      /* no such object or version, or a delete marker */
    STORE_UNSUPPORTED, /* encrypted, in a tier, a link, expiring, or not fully understood */
    STORE_DIFFERENT,   /* the replicas differ */
    STORE_UNAVAILABLE, /* too few devices can be asked natively */
    STORE_COLD,        /* the index is not in memory */
    STORE_LATE,
    STORE_DAMAGED,
    STORE_STATUS_COUNT
};

/* Not terminated. Texts of a record are UTF-8, and may contain any character, such as a newline. */
struct store_text {
    const char *data;
    size_t size;
};

struct store_pair {
    struct store_text name, value;
};

struct store_name {
    struct store_text account, container, container_id, object;
    struct store_text version; /* empty for the current one; otherwise a write id, or "null" */
    uint32_t policy;
};

/* The record of a living object; see ObjectRecord in storage/model/object.py. */
struct store_record {
    struct store_text packed; /* all of it, as msgpack */
    struct store_text account, container, name, container_id, etag, content_type;
    uint8_t write_id[STORE_ID_BYTES], created[STORE_ID_BYTES], changed[STORE_ID_BYTES];
    uint64_t size_bytes, manifest_size_bytes;
    int is_null;
    size_t metadata_count, system_count;
    /* In stored order. The caller must decline names in `system` that it does not know. */
    struct store_pair metadata[STORE_PAIRS_MAX], system[STORE_PAIRS_MAX];
};

struct store;
struct store_read;

/* Readable when store_poll has something to do. */
int store_epoll(const struct store *store);

/*
 * Handles what has arrived, including the requests of other nodes. Returns the owner of a waiting
 * read that may be able to continue. Call it until it returns NULL.
 */
void *store_poll(struct store *store);

/* Sends the queued requests to other nodes, one message for each. Call it before waiting. */
void store_flush(struct store *store);

/* Starts a lookup, or returns NULL if too many reads are open. The name need not outlive the call. */
struct store_read *store_lookup(struct store *store, const struct store_name *name, void *owner);

/* Returns a status. If it is STORE_READY, `record` is set, and stays valid until store_close. */
int store_result(struct store_read *read, const struct store_record **record);

/* Selects the bytes from `start` up to `stop`, at most the size. Call it once, after STORE_READY. */
void store_select(struct store_read *read, uint64_t start, uint64_t stop);

/*
 * Returns a status. If it is STORE_READY, `piece` has the next verified bytes, at least one, and
 * stays valid until the next call for this read. A failure can follow pieces; Python must then send
 * the rest.
 */
int store_next(struct store_read *read, struct store_text *piece);

/*
 * Like store_next, for Python, which calls it if it cannot open the rest of a body itself. The read
 * waits again for a device that was late, and from now on signals `attention` (see setup.h).
 */
int store_continue(struct store_read *read, struct store_text *piece);

/* Returns the verified manifest of a read that has returned a piece; it is empty for a plain object. */
struct store_text store_manifest(const struct store_read *read);

/* Ends a read, in any state. */
void store_close(struct store_read *read);

#endif
