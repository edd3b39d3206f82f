/*
 * Reads the MessagePack types that stored values use. Nothing is read beyond the input. After an
 * error, such as another type, every function returns zero or an empty text.
 */
#ifndef ATOLL_STORE_MSGPACK_H
#define ATOLL_STORE_MSGPACK_H

#include <string.h>

#include "store/store.h"

struct unpacker {
    struct store_text rest;
    int has_failed;
};

uint64_t unpack_unsigned(struct unpacker *input);
int unpack_boolean(struct unpacker *input);
struct store_text unpack_string(struct unpacker *input);
struct store_text unpack_bytes(struct unpacker *input);
struct store_text unpack_string_or_bytes(struct unpacker *input);

/* Copies bytes that must have exactly this size. */
void unpack_exactly(struct unpacker *input, void *copy, size_t size);

/* These return the number of items or pairs that follow. */
size_t unpack_array(struct unpacker *input);
size_t unpack_map(struct unpacker *input);

static inline void unpack_require(struct unpacker *input, int condition)
{
    input->has_failed |= !condition;
}

static inline int unpack_is_complete(const struct unpacker *input)
{
    return !input->has_failed && !input->rest.size;
}

static inline int text_equals(struct store_text text, const void *data, size_t size)
{
    return text.size == size && (!size || !memcmp(text.data, data, size));
}

static inline int text_is(struct store_text text, const char *string)
{
    return text_equals(text, string, strlen(string));
}

#endif
