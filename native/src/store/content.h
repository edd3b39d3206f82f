/* Streams a range of an object: of its own payload, or of the parts that its manifest names. */
#ifndef ATOLL_STORE_CONTENT_H
#define ATOLL_STORE_CONTENT_H

#include "store/body.h"
#include "store/manifest.h"

enum { CONTENT_BUFFER_BYTES = BODY_BUFFER_BYTES + MANIFEST_BYTES_MAX };

struct content {
    int stage;
    const struct lookup *object;
    struct body body;
    /* A multipart object. */
    uint64_t position, stop;
    char *stored_manifest;
    size_t stored_size;
    struct manifest manifest;
    struct manifest_part part;
    uint64_t part_stop; /* in the object */
    struct lookup part_lookup;
};

/* `buffer` has CONTENT_BUFFER_BYTES. */
void content_open(struct content *content, struct reader *reader, const struct lookup *object, uint64_t start,
                  uint64_t stop, uint8_t *buffer);

/* See store_next. It must not be called again after a failure. */
int content_next(struct content *content, struct reader *reader, struct store_text *piece);

#endif
