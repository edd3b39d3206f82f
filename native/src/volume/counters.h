/* Counts a volume's requests, bytes and latencies. */
#ifndef ATOLL_VOLUME_COUNTERS_H
#define ATOLL_VOLUME_COUNTERS_H

#include <stdint.h>

enum { VOLUME_OP_READ, VOLUME_OP_WRITE, VOLUME_OP_FLUSH, VOLUME_OP_TRIM, VOLUME_OPS };
enum { VOLUME_LATENCIES = 26 };

struct volume_totals {
    uint64_t size_bytes, latency_us;
    uint64_t histogram[VOLUME_LATENCIES]; /* i: below 2^i microseconds; the last has no bound */
};

struct volume_counters {
    struct volume_totals totals[VOLUME_OPS];
};

/* Counts requests that each had this latency, and together this size. */
void volume_count(struct volume_counters *counters, int operation, uint64_t requests,
                  uint64_t size_bytes, int64_t latency_us);

#endif
