/* The I/O limits of a volume: token buckets that can go into debt. No I/O. */
#ifndef ATOLL_VOLUME_LIMITS_H
#define ATOLL_VOLUME_LIMITS_H

#include <stdint.h>

enum { VOLUME_BUCKETS = 8 };

struct volume_bucket {
    double per_s;
    double burst_s; /* how long the empty bucket takes to fill */
    double full_at_s;
    int limits_reads, limits_writes;
    int counts_bytes; /* or else requests */
};

struct volume_limits {
    struct volume_bucket buckets[VOLUME_BUCKETS]; /* unused if `per_s` is 0 */
    double clock_offset_s; /* the buckets' clock minus the monotonic clock */
};

/* Sets `clock_offset_s`. */
void volume_limits_set_time(struct volume_limits *limits, double now_s);

/* Returns in how many seconds the buckets will have the tokens for some requests. */
double volume_limits_delay(const struct volume_limits *limits, double now_s, int is_write,
                           uint64_t requests, uint64_t size_bytes);

/* Takes those tokens, even if the buckets lack them. */
void volume_limits_charge(struct volume_limits *limits, double now_s, int is_write,
                          uint64_t requests, uint64_t size_bytes);

#endif
