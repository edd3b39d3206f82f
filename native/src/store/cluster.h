/* Looks things up in what Python has said about the cluster. */
#ifndef ATOLL_STORE_CLUSTER_H
#define ATOLL_STORE_CLUSTER_H

#include <sys/eventfd.h>

#include "store/setup.h"

/* Returns NULL if there is none. The pointer must not be kept, because Python may replace the array. */
static inline struct store_device *cluster_device(const struct store_cluster *cluster, uint32_t number)
{
    return number < cluster->device_count ? &cluster->devices[number] : NULL;
}

/* Returns the ring of a name's policy, or NULL. That pointer must not be kept either. */
static inline const struct store_ring *cluster_ring(const struct store_cluster *cluster, const uint8_t *prefix)
{
    for (size_t i = 0; i < cluster->ring_count; i++)
        if (cluster->rings[i].policy == (uint32_t)(prefix[0] << 8 | prefix[1]))
            return &cluster->rings[i];
    return NULL;
}

static inline const uint16_t *table_row(const struct store_table *table, const uint8_t *prefix)
{
    return table->devices + ((uint64_t)(prefix[2] << 8 | prefix[3]) * table->parts >> 16) * table->width;
}

static inline void cluster_call_python(const struct store_cluster *cluster)
{
    eventfd_write(cluster->attention, 1);
}

/*
 * Returns the position of the device that should be asked first, among those that can be asked and
 * whose bits are not set in `taken`; or -1.
 */
static inline int cluster_choose(const struct store_cluster *cluster, const uint16_t *numbers, size_t count,
                                 uint32_t taken, int traffic)
{
    int best = -1;
    uint32_t best_rank = UINT32_MAX;
    for (size_t i = 0; i < count; i++) {
        const struct store_device *device = cluster_device(cluster, numbers[i]);
        if (taken >> i & 1 || !device || !device->is_usable || device->meters[traffic].rank >= best_rank)
            continue;
        if (device->index ? !device->is_cold : device->channels[traffic] != NULL) {
            best = (int)i;
            best_rank = device->meters[traffic].rank;
        }
    }
    return best;
}

#endif
