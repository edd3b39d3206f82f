/* The target of a request: its path, and the query parameters that the front knows. No I/O. */
#ifndef ATOLL_FRONT_TARGET_H
#define ATOLL_FRONT_TARGET_H

#include "front/text.h"

/* In the order of their names' bytes, which is the order of a signature's canonical query. */
enum parameter {
    PARAMETER_ALGORITHM,
    PARAMETER_CONTENT_SHA256,
    PARAMETER_CREDENTIAL,
    PARAMETER_DATE,
    PARAMETER_EXPIRES,
    PARAMETER_TOKEN,
    PARAMETER_SIGNATURE,
    PARAMETER_SIGNED_HEADERS,
    PARAMETER_CACHE_CONTROL,
    PARAMETER_CONTENT_DISPOSITION,
    PARAMETER_CONTENT_ENCODING,
    PARAMETER_CONTENT_LANGUAGE,
    PARAMETER_CONTENT_TYPE,
    PARAMETER_RESPONSE_EXPIRES,
    PARAMETER_VERSION_ID,
    PARAMETER_CHECKSUM_MODE,
    PARAMETER_OPERATION,
    PARAMETER_COUNT
};

extern const struct text PARAMETER_NAMES[PARAMETER_COUNT];

struct target {
    struct text raw_path, raw_query;         /* as sent */
    struct text path;                        /* decoded: UTF-8 without NUL that begins with a slash */
    struct text parameters[PARAMETER_COUNT]; /* decoded: printable, not empty; `data` is NULL if absent */
    char decoded[FRONT_HEAD_BYTES_MAX];
};

/* Returns 0, or the reason to decline. The result points into `raw`. */
int parse_target(struct target *target, struct text raw);

#endif
