/*
 * The messages of a channel, version 1: requests of a fixed size, and responses with a fixed head.
 * Numbers are little-endian. storage/node/read_channels.py opens the connection.
 *
 * A client has at most one request under way for each call number, and responses may come in any order.
 * Requests and heads end with a checksum: without TLS, a flipped bit could select other, intact blocks.
 */
#ifndef ATOLL_STORE_WIRE_H
#define ATOLL_STORE_WIRE_H

#include "store/entries.h"

enum { READS_MAX = STORE_READS_MAX, CALLS_PER_READ = 16, CALLS_MAX = READS_MAX * CALLS_PER_READ };
enum { WIRE_BLOCKS_MAX = 16, WIRE_DATA_BYTES_MAX = WIRE_BLOCKS_MAX * BLOCK_BYTES };

enum wire_kind {
    WIRE_VOTE,   /* the response has a vote */
    WIRE_RECORD, /* the same, and the record as its data */
    WIRE_OPEN,   /* opens a payload under the call's number, and reads from it */
    WIRE_READ,   /* the response has blocks as its data, and their checksums */
    WIRE_CLOSE   /* has no response, and cancels a request that is under way */
};

struct wire_request {
    uint32_t call, serial;
    uint64_t epoch; /* of the client's rings */
    uint64_t payload_size, offset;
    uint32_t size;
    uint16_t device;
    uint8_t kind;
    uint8_t is_last; /* the payload is closed after this read */
    uint8_t device_id[16];
    struct payload_key key;
    uint8_t unused[4];
    uint8_t checksum[SUM_BYTES];
};

struct wire_response {
    uint32_t call, serial;
    uint32_t status; /* STORE_READY, or a reason to decline */
    uint32_t size;   /* of the data that follows */
    union {
        struct vote vote;
        uint8_t sums[WIRE_BLOCKS_MAX * SUM_BYTES];
    };
    uint8_t checksum[SUM_BYTES];
};

_Static_assert(sizeof(struct wire_request) == 112 && sizeof(struct wire_response) == 152, "no padding");
_Static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "structures are sent as they are");

/* Copies a request or a head to the output, and fills in its checksum there. */
static inline void wire_write(uint8_t *output, const void *message, size_t size)
{
    memcpy(output, message, size - SUM_BYTES);
    write_sum(output, size - SUM_BYTES, 0, output + size - SUM_BYTES);
}

static inline int wire_is_intact(const void *message, size_t size)
{
    return has_sum(message, size - SUM_BYTES, 0, (const uint8_t *)message + size - SUM_BYTES);
}

#endif
