/* See object_headers.h. */
#include "front/object_headers.h"
#include "front/dates.h"

#define CHECKSUM_PREFIX TEXT("x-checksum-")
#define TIMES TEXT("x-atoll-times")

enum { MILLISECONDS_BYTES = 6 }; /* a timestamp begins with them */

/* System metadata that is shown unchanged, and the parameters that override it; in Python's order. */
static const struct {
    struct text name, header;
    int override;
} SHOWN[] = {
    {LITERAL("content-language"), LITERAL("Content-Language"), PARAMETER_CONTENT_LANGUAGE},
    {LITERAL("expires"), LITERAL("Expires"), PARAMETER_RESPONSE_EXPIRES},
    {LITERAL("cache-control"), LITERAL("Cache-Control"), PARAMETER_CACHE_CONTROL},
    {LITERAL("content-disposition"), LITERAL("Content-Disposition"), PARAMETER_CONTENT_DISPOSITION},
    {LITERAL("content-encoding"), LITERAL("Content-Encoding"), PARAMETER_CONTENT_ENCODING},
    {LITERAL("x-website-redirect-location"), LITERAL("x-amz-website-redirect-location"), -1},
    {LITERAL("x-storage-class"), LITERAL("x-amz-storage-class"), -1},
    {LITERAL("x-object-lock-mode"), LITERAL("x-amz-object-lock-mode"), -1},
    {LITERAL("x-object-lock-hold"), LITERAL("x-amz-object-lock-legal-hold"), -1},
    {LITERAL("x-amz-replication-status"), LITERAL("x-amz-replication-status"), -1},
};

/* System metadata that adds no header here, and affects neither who may read nor what is read. */
static const struct text HIDDEN[] = {
    LITERAL("x-atoll-parts"), LITERAL("x-atoll-fragments"), LITERAL("x-atoll-payload"),
    LITERAL("x-atoll-lineage"), LITERAL("x-atoll-times"), LITERAL("x-atoll-written-elsewhere"),
    LITERAL("x-s3-replicated"), LITERAL("x-s3-replica-etags"), LITERAL("x-restored-version"),
    LITERAL("x-checksum-type"),
};

static const struct text ALGORITHMS[] = {
    LITERAL("crc32"), LITERAL("crc32c"), LITERAL("crc64nvme"), LITERAL("sha1"), LITERAL("sha256"),
    LITERAL("sha512"), LITERAL("md5"), LITERAL("xxhash64"), LITERAL("xxhash3"), LITERAL("xxhash128"),
};

/* Objects of these classes have a further header. */
static const struct text ARCHIVES[] = {LITERAL("GLACIER"), LITERAL("DEEP_ARCHIVE")};

static struct text system_value(const struct store_record *record, struct text name)
{
    for (size_t i = 0; i < record->system_count; i++)
        if (text_equals(text_of(record->system[i].name), name))
            return text_of(record->system[i].value);
    return (struct text){0};
}

int64_t object_modified_s(const struct store_record *record)
{
    struct text times = system_value(record, TIMES);
    uint8_t stamps[2 * STORE_ID_BYTES];
    if (times.size && !text_unhex(times, stamps, sizeof stamps))
        return -1;
    const uint8_t *stamp = times.size ? stamps : record->created;
    int64_t milliseconds = 0;
    for (int i = 0; i < MILLISECONDS_BYTES; i++)
        milliseconds = milliseconds << 8 | stamp[i];
    return milliseconds / 1000;
}

/* Returns 0 unless the value is printable ASCII. Python encodes other values in several ways. */
static int write_header(struct writer *writer, struct text name, struct text value)
{
    write_text(writer, name);
    WRITE(writer, ": ");
    write_text(writer, value);
    WRITE(writer, "\r\n");
    return text_is_printable(value);
}

static int is_metadata_name(struct text name)
{
    for (size_t i = 0; i < name.size; i++) {
        char c = name.data[i];
        if (!((c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '-' || c == '_' || c == '.'))
            return 0;
    }
    return name.size > 0;
}

/* Removes the prefix from the name of a checksum. Returns whether it is one. */
static int is_checksum(struct text *name)
{
    return text_skip(name, CHECKSUM_PREFIX) && text_find(*name, ALGORITHMS, COUNT(ALGORITHMS)) >= 0;
}

static void write_tag_count(struct writer *writer, struct text tags)
{
    uint64_t count = 0;
    while (tags.size)
        count += text_split(&tags, '&').size > 0;
    if (count) {
        WRITE(writer, "x-amz-tagging-count: ");
        write_number(writer, count, 1);
        WRITE(writer, "\r\n");
    }
}

static int write_system(struct writer *writer, struct text name, struct text value,
                        const struct text *parameters)
{
    if (text_equals(name, TEXT("x-storage-class")) && text_find(value, ARCHIVES, COUNT(ARCHIVES)) >= 0)
        return 0;
    for (size_t i = 0; i < COUNT(SHOWN); i++)
        if (text_equals(name, SHOWN[i].name))
            return (SHOWN[i].override >= 0 && parameters[SHOWN[i].override].data) ||
                   write_header(writer, SHOWN[i].header, value);
    if (text_equals(name, TEXT("x-object-lock-until"))) {
        WRITE(writer, "x-amz-object-lock-retain-until-date: ");
        write_iso_date(writer, text_number(value));
        WRITE(writer, ".000Z\r\n");
    } else if (text_equals(name, TEXT("x-s3-replica"))) {
        WRITE(writer, "x-amz-replication-status: REPLICA\r\n");
    } else if (text_equals(name, TEXT("x-tagging"))) {
        write_tag_count(writer, value);
    } else {
        return text_find(name, HIDDEN, COUNT(HIDDEN)) >= 0 || is_checksum(&name);
    }
    return 1;
}

static void write_version(struct writer *writer, const struct store_record *record)
{
    WRITE(writer, "x-amz-version-id: ");
    if (record->is_null)
        WRITE(writer, "null");
    else
        write_in_hex(writer, record->write_id, STORE_ID_BYTES, 0);
    WRITE(writer, "\r\n");
}

int write_object_headers(struct writer *writer, const struct store_record *record, int is_versioned,
                         const struct text *parameters)
{
    int is_known = text_is_printable(text_of(record->etag));
    if (!parameters[PARAMETER_CONTENT_TYPE].data)
        is_known &= write_header(writer, TEXT("Content-Type"), text_of(record->content_type));
    WRITE(writer, "ETag: \"");
    write_text(writer, text_of(record->etag));
    WRITE(writer, "\"\r\nLast-Modified: ");
    write_http_date(writer, object_modified_s(record));
    WRITE(writer, "\r\nAccept-Ranges: bytes\r\n");
    for (size_t i = 0; i < record->metadata_count; i++) {
        struct text name = text_of(record->metadata[i].name);
        WRITE(writer, "x-amz-meta-");
        is_known &= is_metadata_name(name) && write_header(writer, name, text_of(record->metadata[i].value));
    }
    for (size_t i = 0; i < record->system_count; i++)
        is_known &= write_system(writer, text_of(record->system[i].name), text_of(record->system[i].value),
                                 parameters);
    if (is_versioned)
        write_version(writer, record);
    if (parameters[PARAMETER_CONTENT_TYPE].data)
        is_known &= write_header(writer, TEXT("Content-Type"), parameters[PARAMETER_CONTENT_TYPE]);
    for (size_t i = 0; i < COUNT(SHOWN); i++)
        if (SHOWN[i].override >= 0 && parameters[SHOWN[i].override].data)
            is_known &= write_header(writer, SHOWN[i].header, parameters[SHOWN[i].override]);
    return is_known;
}

int write_checksum_headers(struct writer *writer, const struct store_record *record)
{
    int is_known = 1, has_any = 0;
    for (size_t i = 0; i < record->system_count; i++) {
        struct text name = text_of(record->system[i].name);
        if (is_checksum(&name)) {
            WRITE(writer, "x-amz-checksum-");
            is_known &= write_header(writer, name, text_of(record->system[i].value));
            has_any = 1;
        }
    }
    struct text type = system_value(record, TEXT("x-checksum-type"));
    if (has_any)
        is_known &= write_header(writer, TEXT("x-amz-checksum-type"), type.data ? type : TEXT("FULL_OBJECT"));
    return is_known;
}
