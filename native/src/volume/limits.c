/* The I/O limits of a volume: token buckets that can go into debt. No I/O. */
#include "volume/limits.h"
#include "system/clock.h"

void volume_limits_set_time(struct volume_limits *limits, double now_s)
{
    limits->clock_offset_s = now_s - (double)now_us() / 1e6;
}

/* Returns how long a bucket takes to earn the tokens for some requests. */
static double cost_s(const struct volume_bucket *bucket, int is_write, uint64_t requests,
                     uint64_t size_bytes)
{
    if (bucket->per_s <= 0 || !(is_write ? bucket->limits_writes : bucket->limits_reads))
        return 0;
    return (double)(bucket->counts_bytes ? size_bytes : requests) / bucket->per_s;
}

static double max(double a, double b)
{
    return a > b ? a : b;
}

double volume_limits_delay(const struct volume_limits *limits, double now_s, int is_write,
                           uint64_t requests, uint64_t size_bytes)
{
    double delay_s = 0;
    for (int i = 0; i < VOLUME_BUCKETS; i++) {
        const struct volume_bucket *bucket = &limits->buckets[i];
        double cost = cost_s(bucket, is_write, requests, size_bytes);
        if (cost > 0)
            delay_s = max(delay_s, max(bucket->full_at_s - now_s, 0) + cost - bucket->burst_s);
    }
    return delay_s;
}

void volume_limits_charge(struct volume_limits *limits, double now_s, int is_write,
                          uint64_t requests, uint64_t size_bytes)
{
    for (int i = 0; i < VOLUME_BUCKETS; i++) {
        struct volume_bucket *bucket = &limits->buckets[i];
        double cost = cost_s(bucket, is_write, requests, size_bytes);
        if (cost > 0)
            bucket->full_at_s = max(bucket->full_at_s, now_s) + cost;
    }
}
