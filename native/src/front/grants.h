/* The table of grants, and the search for the one that covers a request. No I/O. */
#ifndef ATOLL_FRONT_GRANTS_H
#define ATOLL_FRONT_GRANTS_H

#include "front/signature.h"

struct grants {
    size_t count;
    uint32_t hashes[FRONT_GRANTS_MAX]; /* of credential and host, which makes a scan cheap */
    struct front_grant *entries[FRONT_GRANTS_MAX];
};

int grants_add(struct grants *grants, struct front_grant *grant);
void grants_remove(struct grants *grants, const struct front_grant *grant);

/*
 * Returns a grant that covers the request at this time, or NULL, and sets the name of the object.
 * The request's signature is not checked here.
 */
struct front_grant *grants_find(const struct grants *grants, const struct request *request,
                                const struct claim *claim, int is_tls, int64_t now_us, struct text *name);

#endif
