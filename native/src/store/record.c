/* See record.h. */
#include "store/record.h"
#include "store/msgpack.h"

enum { RECORD_VERSION = 2, FIELD_COUNT = 18, STATE_DATA = 0 };

static const uint64_t SIZE_BYTES_MAX = (uint64_t)1 << 50; /* so that no sum of sizes overflows */

/* With one of these in its system metadata, an object is not simply its stored bytes. */
static const char *const UNSUPPORTED[] = {
    "x-atoll-stored-size", "x-atoll-seal",      "x-atoll-tier",
    "x-delete-at",         "x-object-manifest", "x-symlink-target",
};

static size_t unpack_pairs(struct unpacker *input, struct store_pair *pairs)
{
    size_t count = unpack_map(input);
    unpack_require(input, count <= STORE_PAIRS_MAX);
    for (size_t i = 0; i < count && !input->has_failed; i++) {
        pairs[i].name = unpack_string(input);
        pairs[i].value = unpack_string(input);
    }
    return input->has_failed ? 0 : count;
}

static int parse_id(struct store_text hex, uint8_t *id)
{
    if (hex.size != 2 * STORE_ID_BYTES)
        return 0;
    for (size_t i = 0; i < hex.size; i++) {
        static const char DIGITS[] = "0123456789abcdef";
        const char *digit = memchr(DIGITS, hex.data[i], 16);
        if (!digit)
            return 0;
        id[i / 2] = (uint8_t)(id[i / 2] << 4 | (digit - DIGITS));
    }
    return 1;
}

/* Returns whether the payload can be read natively. */
static int apply_system_pair(struct record *record, const struct store_pair *pair)
{
    if (text_is(pair->name, "x-atoll-payload"))
        return parse_id(pair->value, record->payload_id);
    if (text_is(pair->name, "x-atoll-fragments")) {
        record->fragments = pair->value;
        return pair->value.size != 0;
    }
    for (size_t i = 0; i < sizeof UNSUPPORTED / sizeof *UNSUPPORTED; i++)
        if (text_is(pair->name, UNSUPPORTED[i]))
            return 0;
    return 1;
}

int record_decode(struct store_text packed, struct record *record)
{
    struct unpacker input = {packed, packed.size > RECORD_BYTES_MAX};
    struct store_record *fields = &record->fields;
    fields->packed = packed;
    unpack_require(&input, unpack_array(&input) == FIELD_COUNT);
    unpack_require(&input, unpack_unsigned(&input) == RECORD_VERSION);
    fields->account = unpack_string(&input);
    fields->container = unpack_string(&input);
    fields->name = unpack_string(&input);
    fields->container_id = unpack_bytes(&input);
    unpack_exactly(&input, fields->write_id, STORE_ID_BYTES);
    unpack_exactly(&input, fields->created, STORE_ID_BYTES);
    unpack_exactly(&input, fields->changed, STORE_ID_BYTES);
    uint64_t state = unpack_unsigned(&input);
    fields->size_bytes = unpack_unsigned(&input);
    fields->etag = unpack_string(&input);
    fields->content_type = unpack_string(&input);
    fields->metadata_count = unpack_pairs(&input, fields->metadata);
    fields->system_count = unpack_pairs(&input, fields->system);
    unpack_bytes(&input); /* the payload's BLAKE3, which only audits use */
    fields->is_null = unpack_boolean(&input);
    fields->manifest_size_bytes = unpack_unsigned(&input);
    record->shared_bytes = packed.size - input.rest.size;
    unpack_require(&input, unpack_array(&input) == 2);
    record->where = unpack_unsigned(&input);
    record->checksum = unpack_bytes(&input);
    if (!unpack_is_complete(&input) || (fields->size_bytes | fields->manifest_size_bytes) >= SIZE_BYTES_MAX)
        return STORE_UNSUPPORTED;
    if (state != STATE_DATA)
        return STORE_ABSENT;
    record->stored_bytes = fields->manifest_size_bytes ? fields->manifest_size_bytes : fields->size_bytes;
    record->fragments = (struct store_text){"", 0};
    memcpy(record->payload_id, fields->write_id, STORE_ID_BYTES);
    for (size_t i = 0; i < fields->system_count; i++)
        if (!apply_system_pair(record, &fields->system[i]))
            return STORE_UNSUPPORTED;
    return STORE_READY;
}
