/* See content.h. The rules for parts are those of storage/proxy/segments.py. */
#include "store/content.h"

enum { PLAIN, MANIFEST, NEXT_PART, PART_RECORD, PART_BYTES, UNSUPPORTED };

void content_open(struct content *content, struct reader *reader, const struct lookup *object, uint64_t start,
                  uint64_t stop, uint8_t *buffer)
{
    const struct store_record *fields = &object->record.fields;
    content->object = object;
    content->body.buffer = buffer;
    content->stored_manifest = (char *)buffer + BODY_BUFFER_BYTES;
    content->stored_size = content->part_stop = 0;
    content->position = start;
    content->stop = stop;
    content->stage = fields->manifest_size_bytes ? MANIFEST : PLAIN;
    if (start > stop || stop > fields->size_bytes || fields->manifest_size_bytes > MANIFEST_BYTES_MAX)
        content->stage = UNSUPPORTED;
    else if (content->stage == PLAIN)
        body_open(&content->body, reader, object, start, stop);
    else
        body_open(&content->body, reader, object, 0, fields->manifest_size_bytes);
}

/* Each of these steps returns STORE_READY once it has moved on to another stage. */

static int read_manifest(struct content *content, struct reader *reader)
{
    struct store_text piece;
    int status;
    while (!(status = body_next(&content->body, reader, &piece))) {
        memcpy(content->stored_manifest + content->stored_size, piece.data, piece.size);
        content->stored_size += piece.size;
    }
    if (status != STORE_END)
        return status;
    content->stage = NEXT_PART;
    return manifest_open(&content->manifest, (struct store_text){content->stored_manifest, content->stored_size},
                         content->object->record.fields.size_bytes);
}

/*
 * Parts are sought in the policy of their object, where they usually are. Their container need not be
 * looked up: a record with the write id from the manifest is the part, and any other is declined.
 */
static int look_up_part(struct content *content, struct reader *reader)
{
    body_close(&content->body, reader);
    if (content->position == content->stop)
        return STORE_END;
    for (; content->part_stop <= content->position; content->part_stop += content->part.size)
        if (!manifest_next(&content->manifest, &content->part))
            return STORE_DAMAGED;
    const uint8_t *prefix = content->object->key.prefix;
    struct path path;
    path_start(&path, content->object->record.fields.account, content->manifest.container);
    path_append(&path, content->manifest.common);
    path_append(&path, content->part.name_rest);
    lookup_start(&content->part_lookup, reader, &path, (uint32_t)(prefix[0] << 8 | prefix[1]), (struct store_text){0});
    content->stage = PART_RECORD;
    return STORE_READY;
}

static int open_part(struct content *content, struct reader *reader)
{
    int status = lookup_result(&content->part_lookup, reader);
    if (status)
        return status;
    const struct store_record *fields = &content->part_lookup.record.fields;
    const struct manifest_part *part = &content->part;
    if (memcmp(fields->write_id, part->write_id, STORE_ID_BYTES) || fields->size_bytes < part->start + part->size)
        return STORE_ABSENT;
    if (fields->manifest_size_bytes)
        return STORE_UNSUPPORTED;
    uint64_t part_start = content->part_stop - part->size, stop = min_size(content->stop, content->part_stop);
    body_open(&content->body, reader, &content->part_lookup, part->start + (content->position - part_start),
              part->start + (stop - part_start));
    content->position = stop;
    content->stage = PART_BYTES;
    return STORE_READY;
}

int content_next(struct content *content, struct reader *reader, struct store_text *piece)
{
    int status = STORE_READY;
    while (!status) {
        switch (content->stage) {
        case PLAIN:
            return body_next(&content->body, reader, piece);
        case MANIFEST:
            status = read_manifest(content, reader);
            break;
        case NEXT_PART:
            status = look_up_part(content, reader);
            break;
        case PART_RECORD:
            status = open_part(content, reader);
            break;
        case PART_BYTES:
            if ((status = body_next(&content->body, reader, piece)) != STORE_END)
                return status;
            content->stage = NEXT_PART;
            status = STORE_READY;
            break;
        default:
            return STORE_UNSUPPORTED;
        }
    }
    return status;
}
