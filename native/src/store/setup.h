/* What Python tells the native reader about the cluster, and does for it; see native/store.py. */
#ifndef ATOLL_STORE_SETUP_H
#define ATOLL_STORE_SETUP_H

#include "connection/connection.h"
#include "store/store.h"

enum {
    STORE_PREFIX_BYTES = 18, /* a policy and the hash of a name */
    STORE_VOTERS_MAX = 16,
    STORE_NO_DEVICE = 65535,
    STORE_FOLDER_BYTES = 512
};

/* Records and payloads have separate channels, so that a large transfer delays no lookup. */
enum store_traffic { STORE_RECORDS, STORE_PAYLOADS, STORE_TRAFFIC_COUNT };

struct store_index;
struct store_channel;
struct store_payload;

/* One kind of request to one device. Python sets the first two fields, and resets the others. */
struct store_meter {
    uint32_t rank;       /* devices are asked in this order, and then in that of the ring */
    int64_t patience_us; /* a read that waits longer is left to Python */
    uint32_t answers, late_answers;
    int64_t wait_us; /* for the last answer */
};

struct store_device {
    uint8_t id[16]; /* a hash of its id; other nodes must name it, so a replaced disk is noticed */
    int is_usable;  /* it has not failed, and has a vote */
    struct store_meter meters[STORE_TRAFFIC_COUNT];
    /* A device of another node. */
    struct store_channel *channels[STORE_TRAFFIC_COUNT];
    /* A device of this node. */
    struct store_index *index;
    const char *folder; /* of its payloads; shorter than STORE_FOLDER_BYTES */
    int is_cold;        /* its index must not be read in the event loop */
    int64_t miss_us;    /* how long a lookup has waited for the disk; Python resets it */
    int has_probe;      /* a lookup of `probe` was declined as cold; Python resets it */
    uint8_t probe[STORE_PREFIX_BYTES];
};

/* For each of `parts` equal parts of all hashes, `width` devices, padded with STORE_NO_DEVICE. */
struct store_table {
    uint32_t parts, width;
    const uint16_t *devices;
};

struct store_ring {
    uint32_t policy;
    struct store_table voters;
    struct store_table holders; /* of the fragments, in their order; its width is 0 for copies */
};

/* A payload that has failed its check. Python asks the device to quarantine it. */
struct store_damage {
    int is_found; /* Python resets it; until then, no other damage is noted */
    uint32_t device;
    uint8_t prefix[STORE_PREFIX_BYTES], write_id[STORE_ID_BYTES];
    int fragment; /* its number, or -1 for a whole copy */
    uint64_t block;
};

/* Python owns the arrays, and may replace them between any two calls. */
struct store_cluster {
    uint8_t salt[32];
    int level;             /* of the kernels */
    int attention;         /* an eventfd that is signalled when there is work for Python */
    uint64_t epoch, floor; /* see storage/placement/epochs.py */
    long read_ahead;       /* disk input that non-blocking reads have started; Python resets it */
    int has_broken_channel; /* Python resets it */
    struct store_damage damage;
    struct store_device *devices;
    size_t device_count;
    const struct store_ring *rings;
    size_t ring_count;
};

/* Finds LMDB and xxHash in these libraries, which must be loaded. Returns whether they have all. */
int store_borrow(const char *lmdb_library, const char *xxhash_library);

/*
 * Shares the LMDB environment of a py-lmdb object, which has the folder `path` open. `flag` is the
 * byte that compaction sets. Returns NULL if the object has no such environment.
 */
struct store_index *store_index_new(const void *object, size_t object_size, const char *path,
                                    const uint8_t *flag);

/* Ends all use of the environment and the flag. Any thread may call this; it waits for a lookup. */
void store_index_revoke(struct store_index *index);
void store_index_free(struct store_index *index);

/* Returns NULL if memory or descriptors are lacking. Close all channels before freeing it. */
struct store *store_new(struct store_cluster *cluster);
void store_free(struct store *store);

/* Returns the memory of buffers that were not used since the last call, to the system. */
void store_trim(struct store *store);

/*
 * Returns a payload that needs its disk, or NULL. Pass it to store_fetch in a thread, which blocks,
 * and then to store_end_fetch.
 */
struct store_payload *store_take_fetch(struct store *store, uint32_t *device);
void store_fetch(struct store_payload *payload);
void store_end_fetch(struct store *store, struct store_payload *payload);

/* Takes over an authenticated connection, on a duplicate of its socket. Returns NULL on failure. */
struct store_channel *store_channel_open(struct store *store, struct connection *connection,
                                         int is_server);

/* Returns how many messages it has received, or -1 once it is broken. */
int64_t store_channel_messages(const struct store_channel *channel);

/* Also removes it from the devices, and fails the reads that wait for it. */
void store_channel_close(struct store *store, struct store_channel *channel);

#endif
