/*
 * Streams a range of a stored payload, from one copy or from the fastest k fragments. Other nodes
 * send the next stripe while the caller sends this one. The first failure ends the stream.
 */
#ifndef ATOLL_STORE_BODY_H
#define ATOLL_STORE_BODY_H

#include "store/layout.h"
#include "store/lookup.h"

/* Two stripes, and one decoded piece. */
enum { BODY_BUFFER_BYTES = 2 * SEGMENT_BYTES_MAX + WIRE_DATA_BYTES_MAX };

struct source {
    uint16_t device;
    int is_local, is_open;
    struct store_payload *payload; /* if it is local; otherwise the call of the same number has it */
};

struct body {
    uint8_t *buffer; /* BODY_BUFFER_BYTES, which the owner provides */
    int status;
    struct payload_key key;
    const uint8_t *write_id; /* of its record */
    struct layout layout;
    uint64_t position, stop;
    size_t source_count;
    struct source sources[DATA_COUNT_MAX];
    uint8_t numbers[DATA_COUNT_MAX]; /* of the sources' fragments */
    int has_remote, has_decoder;
    uint8_t decoder[DATA_COUNT_MAX][DATA_COUNT_MAX];
    struct stripe stripe;
    int side;         /* the half of the buffer that has the stripe */
    uint32_t missing; /* the sources that have not delivered it yet */
    int is_loaded;
    size_t decoded; /* the piece of the stripe that is decoded, or SIZE_MAX */
};

/* Starts to read the stored bytes from `start` up to `stop` of a record that was looked up. */
void body_open(struct body *body, struct reader *reader, const struct lookup *lookup, uint64_t start, uint64_t stop);

/* See store_next. */
int body_next(struct body *body, struct reader *reader, struct store_text *piece);

/* It may be closed already. */
void body_close(struct body *body, struct reader *reader);

#endif
