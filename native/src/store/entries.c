/* See entries.h. storage/model/versions.py defines the keys of records. */
#include "store/entries.h"
#include "store/index.h"
#include "store/msgpack.h"

enum { SUMMARY, VERSIONS, DIRECTORY };
enum { FRAGMENT_VERSION = 1, FRAGMENT_FIELDS = 12, PLACE_FIELDS = 6 };

static const char TAIL_SUFFIX[] = "\0tail of it"; /* see storage/device/tails.py */

struct key {
    size_t size;
    char data[48];
};

static void append(struct key *key, const void *data, size_t size)
{
    memcpy(key->data + key->size, data, size);
    key->size += size;
}

static struct store_text text_of(const struct key *key)
{
    return (struct store_text){key->data, key->size};
}

static struct key key_in(const struct object_key *object, char part)
{
    struct key key = {0};
    append(&key, object->prefix, STORE_PREFIX_BYTES);
    append(&key, &part, 1);
    return key;
}

/* Replaces a stored value by its body. */
static int verify_value(struct store_text key, struct store_text *value)
{
    if (value->size < SUM_BYTES)
        return STORE_DAMAGED;
    const char *checksum = value->data;
    *value = (struct store_text){checksum + SUM_BYTES, value->size - SUM_BYTES};
    return has_sum(value->data, value->size, seed_of(key.data, key.size), checksum) ? STORE_READY : STORE_DAMAGED;
}

static int get(struct store_index *index, int table, const struct key *key, struct store_text *body)
{
    int status = index_get(index, table, text_of(key), body);
    return status ? status : verify_value(text_of(key), body);
}

/* Finds the first entry of a name from a part on. `part` receives the one that it is in. */
static int seek(struct store_index *index, const struct object_key *object, int *part, struct store_text *body)
{
    struct key start = key_in(object, (char)*part);
    struct store_text key = text_of(&start);
    int status = index_seek(index, &key, body);
    if (status)
        return status;
    if (key.size <= STORE_PREFIX_BYTES || memcmp(key.data, object->prefix, STORE_PREFIX_BYTES))
        return STORE_ABSENT;
    *part = key.data[STORE_PREFIX_BYTES];
    return verify_value(key, body);
}

static int find_newest(struct store_index *index, const struct object_key *object, uint8_t *marks,
                       struct store_text *body)
{
    int part = SUMMARY, status = seek(index, object, &part, body);
    if (!status && part == SUMMARY) {
        struct unpacker summary = {*body, 0};
        unpack_require(&summary, unpack_array(&summary) == 2);
        unpack_exactly(&summary, marks, DIGEST_BYTES);
        part = VERSIONS;
        status = summary.has_failed ? STORE_UNSUPPORTED : seek(index, object, &part, body);
    }
    return status || part == VERSIONS ? status : STORE_ABSENT;
}

static int follow_directory(struct store_index *index, const struct object_key *object, struct store_text *body)
{
    struct key entry = key_in(object, DIRECTORY), version = key_in(object, VERSIONS);
    append(&entry, object->version, object->version_size);
    int status = get(index, TABLE_OBJECTS, &entry, body);
    if (status)
        return status;
    struct unpacker pointer = {*body, 0};
    uint8_t created[STORE_ID_BYTES];
    unpack_exactly(&pointer, created, sizeof created);
    if (!unpack_is_complete(&pointer))
        return STORE_ABSENT; /* a tombstone */
    for (size_t i = 0; i < sizeof created; i++)
        version.data[version.size++] = (char)~created[i];
    return get(index, TABLE_OBJECTS, &version, body);
}

static int is_version(const struct record *record, const struct object_key *object)
{
    struct store_text version = {(const char *)object->version, object->version_size};
    return record->fields.is_null ? text_is(version, "null")
                                  : text_equals(version, record->fields.write_id, STORE_ID_BYTES);
}

static int find_record(struct store_index *index, const struct object_key *object, uint8_t *marks,
                       struct record *record)
{
    struct store_text body;
    int status = object->version_size > STORE_ID_BYTES ? STORE_UNSUPPORTED : find_newest(index, object, marks, &body);
    if (status)
        return status;
    status = record_decode(body, record);
    if (!object->version_size || (!status && is_version(record, object)))
        return status;
    if (status == STORE_ABSENT && !memcmp(record->fields.write_id, "forwarded\0\0", STORE_ID_BYTES))
        return STORE_ABSENT; /* the name has moved to another policy */
    if ((status = follow_directory(index, object, &body)) || (status = record_decode(body, record)))
        return status;
    return is_version(record, object) ? STORE_READY : STORE_DAMAGED;
}

void vote_digest(const struct object_key *key, const struct record *record, uint8_t *digest)
{
    write_digest(record->fields.packed.data, record->shared_bytes, seed_of(key, sizeof *key), digest);
}

int entries_vote(struct store_device *device, const struct object_key *key, struct vote *vote,
                 char *packed, uint32_t *packed_size)
{
    struct record record;
    int status = index_begin(device);
    if (status)
        return status;
    *vote = (struct vote){0};
    if (!(status = find_record(device->index, key, vote->marks, &record))) {
        vote_digest(key, &record, vote->digest);
        vote->is_inline = record.where == WHERE_INLINE;
        if (packed) {
            *packed_size = (uint32_t)record.fields.packed.size;
            memcpy(packed, record.fields.packed.data, *packed_size);
        }
    }
    index_end(device);
    return status;
}

/* Sets all of a place, if the payload is packed; see storage/device/pack_index.py. */
static int find_in_packs(struct store_index *index, const struct payload_key *key, struct place *place)
{
    struct key name = {2, "pn"};
    append(&name, key->id, STORE_ID_BYTES);
    append(&name, &key->fragment, key->fragment != WHOLE_COPY);
    struct unpacker input = {0};
    int status = get(index, TABLE_FACTS, &name, &input.rest);
    if (status)
        return status;
    unpack_require(&input, unpack_array(&input) == PLACE_FIELDS);
    unpack_exactly(&input, place->pack, PACK_ID_BYTES);
    place->offset = unpack_unsigned(&input);
    place->image_bytes = unpack_unsigned(&input);
    unpack_unsigned(&input); /* the sizes of the header and the payload */
    unpack_unsigned(&input);
    unpack_exactly(&input, place->checksum, DIGEST_BYTES);
    place->is_packed = 1;
    return unpack_is_complete(&input) && !((place->offset | place->image_bytes) >> 48) ? STORE_READY : STORE_UNSUPPORTED;
}

/* Finds the image with a checksum, in a pack or else in a file. */
static int find_image(struct store_index *index, const struct payload_key *key, struct store_text checksum,
                      struct place *place)
{
    if (checksum.size != DIGEST_BYTES)
        return STORE_UNSUPPORTED;
    int status = find_in_packs(index, key, place);
    memcpy(place->checksum, checksum.data, DIGEST_BYTES);
    return status == STORE_ABSENT ? STORE_READY : status;
}

static int find_fragment(struct store_index *index, const struct payload_key *key, struct place *place)
{
    struct key name = {0};
    append(&name, key->object.prefix, STORE_PREFIX_BYTES);
    append(&name, key->id, STORE_ID_BYTES);
    append(&name, &key->fragment, 1);
    struct unpacker input = {0};
    int status = get(index, TABLE_FRAGMENTS, &name, &input.rest);
    if (status)
        return status;
    /* See Fragment in storage/model/fragments.py. The fields before the checksum repeat the key and the map. */
    unpack_require(&input, unpack_array(&input) == FRAGMENT_FIELDS);
    unpack_require(&input, unpack_unsigned(&input) == FRAGMENT_VERSION);
    unpack_unsigned(&input);
    unpack_bytes(&input);
    unpack_bytes(&input);
    for (int i = 0; i < 5; i++)
        unpack_unsigned(&input);
    struct store_text checksum = unpack_bytes(&input);
    unpack_bytes(&input);
    if (unpack_boolean(&input))
        return STORE_ABSENT; /* it is in quarantine */
    return unpack_is_complete(&input) ? find_image(index, key, checksum, place) : STORE_UNSUPPORTED;
}

static int copy_inline(struct store_index *index, const struct payload_key *key, uint64_t size,
                       uint8_t *buffer, size_t capacity)
{
    struct key name = {0};
    struct store_text front, tail = {"", 0};
    append(&name, key->id, STORE_ID_BYTES);
    int status = index_get(index, TABLE_INLINE, text_of(&name), &front);
    if (status)
        return status;
    append(&name, TAIL_SUFFIX, sizeof TAIL_SUFFIX - 1);
    if (size > capacity - SUM_BYTES)
        return STORE_UNSUPPORTED;
    if (front.size < SUM_BYTES + size && index_get(index, TABLE_INLINE, text_of(&name), &tail))
        return STORE_DAMAGED;
    if (front.size + tail.size != SUM_BYTES + size)
        return STORE_DAMAGED;
    memcpy(buffer, front.data, front.size);
    memcpy(buffer + front.size, tail.data, tail.size);
    return has_sum(buffer + SUM_BYTES, size, seed_of(key->id, STORE_ID_BYTES), buffer) ? STORE_READY : STORE_DAMAGED;
}

static int find_copy(struct store_index *index, const struct payload_key *key, uint64_t size,
                     struct place *place, uint8_t *buffer, size_t capacity)
{
    struct record own;
    uint8_t marks[DIGEST_BYTES];
    int status = find_record(index, &key->object, marks, &own);
    if (status)
        return status;
    if (memcmp(own.payload_id, key->id, STORE_ID_BYTES) || own.stored_bytes != size)
        return STORE_DIFFERENT;
    if (own.where == WHERE_FILE)
        return find_image(index, key, own.checksum, place);
    if (own.where != WHERE_INLINE)
        return STORE_ABSENT; /* it is in quarantine */
    status = copy_inline(index, key, size, buffer, capacity);
    place->is_in_index = status == STORE_READY;
    return status == STORE_ABSENT ? find_in_packs(index, key, place) : status;
}

int entries_locate(struct store_device *device, const struct payload_key *key, uint64_t size,
                   struct place *place, uint8_t *buffer, size_t capacity)
{
    int status = index_begin(device);
    if (status)
        return status;
    *place = (struct place){0};
    status = key->fragment == WHOLE_COPY ? find_copy(device->index, key, size, place, buffer, capacity)
                                         : find_fragment(device->index, key, place);
    index_end(device);
    return status;
}

int entries_confirm(struct store_device *device, const struct payload_key *key, const struct place *place)
{
    struct place now;
    int status = index_begin(device);
    if (status)
        return status;
    status = find_in_packs(device->index, key, &now);
    index_end(device);
    if (status)
        return status;
    return now.offset == place->offset && !memcmp(now.pack, place->pack, PACK_ID_BYTES) ? STORE_READY : STORE_ABSENT;
}
