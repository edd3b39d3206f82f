/*
 * Reads a record from a majority of its voters. It succeeds only if all that were asked have the
 * same; whatever needs more questions or a repair is for storage/proxy/registers/registers.py.
 */
#ifndef ATOLL_STORE_LOOKUP_H
#define ATOLL_STORE_LOOKUP_H

#include "store/name.h"
#include "store/reader.h"

struct lookup {
    int status;
    struct object_key key;
    uint64_t epoch;
    size_t voter_count, call_count;
    uint16_t voters[STORE_VOTERS_MAX];
    int has_vote;
    struct vote vote;
    uint32_t packed_size; /* 0 until a voter has supplied the record */
    struct record record;
    char packed[RECORD_BYTES_MAX];
};

void lookup_start(struct lookup *lookup, struct reader *reader, const struct path *path, uint32_t policy,
                  struct store_text version);

/* Returns a status. If it is STORE_READY, `record` is set. */
int lookup_result(struct lookup *lookup, struct reader *reader);

#endif
