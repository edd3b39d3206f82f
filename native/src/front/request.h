/*
 * Parses the head of a GET or HEAD (RFC 9112). No I/O. It accepts only the simplest form of each
 * element, and only headers on its list, so it cannot frame a request differently from Python's parser.
 */
#ifndef ATOLL_FRONT_REQUEST_H
#define ATOLL_FRONT_REQUEST_H

#include "front/target.h"

/* The headers that have an effect. Those that have none follow, up to FRONT_HEADERS_MAX. */
enum header {
    HEADER_HOST,
    HEADER_AUTHORIZATION,
    HEADER_DATE,
    HEADER_CONTENT_SHA256,
    HEADER_TOKEN,
    HEADER_CHECKSUM_MODE,
    HEADER_RANGE,
    HEADER_IF_MATCH,
    HEADER_IF_NONE_MATCH,
    HEADER_IF_MODIFIED_SINCE,
    HEADER_IF_UNMODIFIED_SINCE,
    HEADER_CONNECTION,
    HEADER_CONTENT_LENGTH,
    HEADER_IGNORED
};

/* In lower case. Unused entries at the end are empty. */
extern const struct text HEADER_NAMES[FRONT_HEADERS_MAX];

struct request {
    size_t size; /* of the head, which is all of the request */
    int is_head;
    int says_close, says_keep_alive;
    struct text headers[FRONT_HEADERS_MAX]; /* printable and trimmed; `data` is NULL if absent */
    struct target target;
};

/* Parses the request at the start of `input`. Returns 0, or the reason to decline. */
int parse_request(struct request *request, struct text input, size_t head_bytes_max);

#endif
