/* Walks the manifest of a multipart object, as storage/proxy/manifest.py stores it. */
#ifndef ATOLL_STORE_MANIFEST_H
#define ATOLL_STORE_MANIFEST_H

#include "store/msgpack.h"

enum { MANIFEST_BYTES_MAX = 1024 * 1024 };

struct manifest {
    struct store_text container, common; /* of all parts; `common` is how their names begin */
    struct unpacker rows;
};

struct manifest_part {
    struct store_text name_rest;
    uint8_t write_id[STORE_ID_BYTES];
    uint64_t start, size; /* the bytes of the part's object that are used */
};

/*
 * Verifies a manifest whose parts must have `size` bytes in all, and returns a status. Swift's static
 * large objects, with segments in several containers, inline or without a write id, are unsupported.
 */
int manifest_open(struct manifest *manifest, struct store_text stored, uint64_t size);

/* Returns 0 after the last part. */
int manifest_next(struct manifest *manifest, struct manifest_part *part);

#endif
