/* See manifest.h. */
#include "store/manifest.h"
#include "store/checksum.h"

static const char HEAD[] = "ATOLLCM\1";

enum { HEAD_BYTES = sizeof HEAD - 1, BODY_AT = HEAD_BYTES + DIGEST_BYTES, ROW_FIELDS = 8 };

int manifest_next(struct manifest *manifest, struct manifest_part *part)
{
    struct unpacker *input = &manifest->rows;
    if (!input->rest.size)
        return 0;
    unpack_require(input, unpack_array(input) == ROW_FIELDS);
    unpack_unsigned(input); /* its number */
    unpack_require(input, unpack_unsigned(input) == 0); /* which container */
    part->name_rest = unpack_string(input);
    unpack_exactly(input, part->write_id, STORE_ID_BYTES);
    part->size = unpack_unsigned(input);
    unpack_string_or_bytes(input); /* its ETag and checksum */
    unpack_bytes(input);
    part->start = unpack_unsigned(input);
    unpack_require(input, !((part->size | part->start) >> 44)); /* so that no sum overflows */
    return !input->has_failed;
}

int manifest_open(struct manifest *manifest, struct store_text stored, uint64_t size)
{
    if (stored.size < BODY_AT || memcmp(stored.data, HEAD, HEAD_BYTES))
        return STORE_UNSUPPORTED;
    struct unpacker input = {{stored.data + BODY_AT, stored.size - BODY_AT}, 0};
    if (!has_digest(input.rest.data, input.rest.size, seed_of(HEAD, HEAD_BYTES), stored.data + HEAD_BYTES))
        return STORE_DAMAGED;
    unpack_require(&input, unpack_array(&input) == 3);
    unpack_require(&input, unpack_array(&input) == 1);
    manifest->container = unpack_string(&input);
    manifest->common = unpack_string(&input);
    size_t count = unpack_array(&input);
    manifest->rows = input;
    /* Check all rows now, while the request can still be declined. */
    struct manifest copy = *manifest;
    for (struct manifest_part part; manifest_next(&copy, &part); count--)
        size -= part.size;
    return unpack_is_complete(&copy.rows) && !count && !size && manifest->container.size ? STORE_READY : STORE_UNSUPPORTED;
}
