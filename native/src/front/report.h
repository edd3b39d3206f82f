/* Counts a response and writes its line of the access log, as atoll/access_log.py would. No I/O. */
#ifndef ATOLL_FRONT_REPORT_H
#define ATOLL_FRONT_REPORT_H

#include "front/response.h"

enum {
    LOG_TARGET_BYTES_MAX = 2048,
    LOG_LINE_BYTES_MAX = LOG_TARGET_BYTES_MAX + 3 * FRONT_NAME_BYTES_MAX + 512
};

struct report {
    const struct request *request;
    const struct response *response;
    struct text address; /* as a JSON string */
    uint64_t sent_bytes;
    int64_t wall_us, duration_us;
    int64_t client_wait_us;
};

void count_response(struct front_grant *grant, const struct report *report);
void write_log_line(struct writer *writer, const struct report *report);

#endif
