/* The headers that describe an object, as in storage/s3/attributes/headers.py. No I/O. */
#ifndef ATOLL_FRONT_OBJECT_HEADERS_H
#define ATOLL_FRONT_OBJECT_HEADERS_H

#include "front/target.h"
#include "store/store.h"

static inline struct text text_of(struct store_text text)
{
    return (struct text){text.data, text.size};
}

/* Returns when an object was last modified, in seconds since 1970, or -1 if that is not understood. */
int64_t object_modified_s(const struct store_record *record);

/*
 * Writes all headers but the checksums, with the overrides among the request's parameters. These
 * functions return 0 if the record has a name or a value that they do not understand.
 */
int write_object_headers(struct writer *writer, const struct store_record *record, int is_versioned,
                         const struct text *parameters);
int write_checksum_headers(struct writer *writer, const struct store_record *record);

#endif
