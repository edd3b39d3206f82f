/* The head of a response, byte for byte as Python would send it. No I/O. */
#ifndef ATOLL_FRONT_RESPONSE_H
#define ATOLL_FRONT_RESPONSE_H

#include "front/conditions.h"
#include "store/store.h"

struct response {
    const struct front_settings *settings;
    const struct front_grant *grant;
    uint32_t id;
    struct selection selection;
};

void write_request_id(struct writer *writer, const struct response *response);

/* Sets the selection, and writes the head. Returns 0, or the reason to decline. */
int write_response(struct writer *writer, struct response *response, const struct request *request,
                   const struct store_record *record, int64_t now_s);

#endif
