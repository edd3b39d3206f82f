/* See target.h. */
#include "front/target.h"

const struct text PARAMETER_NAMES[PARAMETER_COUNT] = {
    [PARAMETER_ALGORITHM] = LITERAL("X-Amz-Algorithm"),
    [PARAMETER_CONTENT_SHA256] = LITERAL("X-Amz-Content-Sha256"),
    [PARAMETER_CREDENTIAL] = LITERAL("X-Amz-Credential"),
    [PARAMETER_DATE] = LITERAL("X-Amz-Date"),
    [PARAMETER_EXPIRES] = LITERAL("X-Amz-Expires"),
    [PARAMETER_TOKEN] = LITERAL("X-Amz-Security-Token"),
    [PARAMETER_SIGNATURE] = LITERAL("X-Amz-Signature"),
    [PARAMETER_SIGNED_HEADERS] = LITERAL("X-Amz-SignedHeaders"),
    [PARAMETER_CACHE_CONTROL] = LITERAL("response-cache-control"),
    [PARAMETER_CONTENT_DISPOSITION] = LITERAL("response-content-disposition"),
    [PARAMETER_CONTENT_ENCODING] = LITERAL("response-content-encoding"),
    [PARAMETER_CONTENT_LANGUAGE] = LITERAL("response-content-language"),
    [PARAMETER_CONTENT_TYPE] = LITERAL("response-content-type"),
    [PARAMETER_RESPONSE_EXPIRES] = LITERAL("response-expires"),
    [PARAMETER_VERSION_ID] = LITERAL("versionId"),
    [PARAMETER_CHECKSUM_MODE] = LITERAL("x-amz-checksum-mode"),
    [PARAMETER_OPERATION] = LITERAL("x-id"), /* AWS's SDKs add it, and it has no effect */
};

/*
 * Whether a target needs no escaping in the access log. A second question mark is refused too, because
 * Python's log would look for secrets after it.
 */
static int is_plain(struct text raw)
{
    for (size_t i = 0; i < raw.size; i++) {
        uint8_t c = (uint8_t)raw.data[i];
        if (c <= ' ' || c > '~' || c == '"' || c == '\\' || c == '#' || c == '?')
            return 0;
    }
    return 1;
}

/* Appends percent-decoded text to the writer and returns it. Its `data` is NULL if it is malformed. */
static struct text decode(struct writer *writer, struct text raw, int is_query)
{
    size_t start = writer->size;
    for (size_t i = 0; i < raw.size; i++) {
        uint8_t byte = is_query && raw.data[i] == '+' ? ' ' : (uint8_t)raw.data[i];
        if (byte == '%') {
            if (raw.size - i < 3 || !text_unhex((struct text){raw.data + i + 1, 2}, &byte, 1))
                return (struct text){0};
            i += 2;
        }
        write_text(writer, (struct text){(char *)&byte, 1});
    }
    return writer->has_overflowed ? (struct text){0} : (struct text){writer->data + start, writer->size - start};
}

/* Whether a text is UTF-8 (RFC 3629 section 4) without NUL. */
static int is_utf8(struct text text)
{
    static const uint32_t LOWEST[] = {1, 0x80, 0x800, 0x10000};
    for (size_t i = 0; i < text.size;) {
        uint32_t code = (uint8_t)text.data[i++];
        size_t more = code >= 0xf0 ? 3 : code >= 0xe0 ? 2 : code >= 0xc0 ? 1 : 0;
        if (code >= 0xf8 || (code >= 0x80 && !more) || more > text.size - i)
            return 0;
        if (more)
            code &= 0x3fu >> more;
        for (size_t end = i + more; i < end; i++) {
            if ((text.data[i] & 0xc0) != 0x80)
                return 0;
            code = code << 6 | (text.data[i] & 0x3f);
        }
        if (code < LOWEST[more] || code > 0x10ffff || (code >= 0xd800 && code < 0xe000))
            return 0;
    }
    return 1;
}

int parse_target(struct target *target, struct text raw)
{
    struct writer writer = {target->decoded, 0, sizeof target->decoded, 0};
    target->raw_path = text_split(&raw, '?');
    target->raw_query = raw;
    if (!text_starts(target->raw_path, TEXT("/")) || !is_plain(target->raw_path) || !is_plain(raw))
        return FRONT_SYNTAX;
    target->path = decode(&writer, target->raw_path, 0);
    if (!target->path.data || !is_utf8(target->path))
        return FRONT_SYNTAX;
    memset(target->parameters, 0, sizeof target->parameters);
    while (raw.size) {
        struct text value = text_split(&raw, '&');
        int parameter = text_find(text_split(&value, '='), PARAMETER_NAMES, PARAMETER_COUNT);
        if (parameter < 0 || target->parameters[parameter].data)
            return FRONT_PARAMETER;
        value = target->parameters[parameter] = decode(&writer, value, 1);
        if (!value.size || !text_is_printable(value))
            return FRONT_PARAMETER;
    }
    return 0;
}
