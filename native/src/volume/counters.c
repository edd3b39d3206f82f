/* Counts a volume's requests, bytes and latencies. */
#include "volume/counters.h"

void volume_count(struct volume_counters *counters, int operation, uint64_t requests,
                  uint64_t size_bytes, int64_t latency_us)
{
    struct volume_totals *totals = &counters->totals[operation];
    uint64_t latency = latency_us > 0 ? (uint64_t)latency_us : 0;
    int bucket = latency ? 64 - __builtin_clzll(latency) : 0;
    totals->size_bytes += size_bytes;
    totals->latency_us += requests * latency;
    totals->histogram[bucket < VOLUME_LATENCIES ? bucket : VOLUME_LATENCIES - 1] += requests;
}
