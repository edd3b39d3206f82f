/* Conditions and ranges, with the rules of storage/s3/objects/conditions.py and ranges.py. No I/O. */
#ifndef ATOLL_FRONT_CONDITIONS_H
#define ATOLL_FRONT_CONDITIONS_H

#include "front/request.h"

/* What a request gets of an object. */
struct selection {
    int status;           /* 200, 206 or 304 */
    uint64_t start, stop; /* the selected bytes */
};

/* Returns 0, or the reason to decline: the answer is an error, or a value has an unusual form. */
int select_bytes(const struct request *request, struct text etag, int64_t modified_s, uint64_t size,
                 struct selection *selection);

#endif
