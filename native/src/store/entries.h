/*
 * What a local device's index says about an object. Every value's checksum is verified. Absence is not
 * proven here: STORE_ABSENT leaves the request to Python, which checks the adjacent keys.
 */
#ifndef ATOLL_STORE_ENTRIES_H
#define ATOLL_STORE_ENTRIES_H

#include "store/checksum.h"
#include "store/record.h"

enum { WHOLE_COPY = 255, PACK_ID_BYTES = 8 };

/* These three structures are also sent to other nodes, so they consist of bytes. */

struct object_key {
    uint8_t prefix[STORE_PREFIX_BYTES];
    uint8_t version_size; /* 0 for the current version */
    uint8_t version[STORE_ID_BYTES];
};

struct payload_key {
    struct object_key object;
    uint8_t id[STORE_ID_BYTES];
    uint8_t fragment; /* its number, or WHOLE_COPY */
};

/* Replicas agree if their votes are equal. */
struct vote {
    uint8_t digest[DIGEST_BYTES]; /* of the record without its location */
    uint8_t marks[DIGEST_BYTES];  /* of the name's tombstones */
    uint8_t is_inline;            /* Python repairs a replica that has lost a small payload */
};

/* Where the image of a payload is; see storage/device/payload.py. */
struct place {
    int is_in_index; /* then nothing else is set */
    int is_packed;   /* otherwise it has a file of its own */
    uint8_t pack[PACK_ID_BYTES];
    uint64_t offset, image_bytes;
    uint8_t checksum[DIGEST_BYTES];
};

void vote_digest(const struct object_key *key, const struct record *record, uint8_t *digest);

/* Returns a status. Unless `packed` is NULL, it receives the record: at most RECORD_BYTES_MAX. */
int entries_vote(struct store_device *device, const struct object_key *key, struct vote *vote,
                 char *packed, uint32_t *packed_size);

/*
 * Finds a payload of `size` bytes, and returns a status. One that is in the index is verified, and
 * copied to `buffer` + SUM_BYTES.
 */
int entries_locate(struct store_device *device, const struct payload_key *key, uint64_t size,
                   struct place *place, uint8_t *buffer, size_t capacity);

/* Returns STORE_READY if a packed payload is still at that place. */
int entries_confirm(struct store_device *device, const struct payload_key *key, const struct place *place);

#endif
