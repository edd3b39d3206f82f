/* Leaves a read to Python once it has waited too long for a device. One timer serves all reads. */
#include <sys/timerfd.h>

#include "store/cluster.h"
#include "store/state.h"
#include "system/clock.h"

enum {
    /* Within a body, giving up wastes what was read ahead, and Python has to open the payload anew. */
    STREAMING_PATIENCE_US_MIN = 1000 * 1000,
    ONLY_COPY_PATIENCE_US = 30 * 1000 * 1000
};

static void set_timer(struct store *store, int64_t at_us)
{
    store->timer_us = at_us;
    struct itimerspec time = {.it_value = {at_us / 1000000, at_us % 1000000 * 1000}};
    timerfd_settime(store->timer, TFD_TIMER_ABSTIME, &time, NULL);
}

static struct store_meter *awaited_meter(const struct store_read *read)
{
    struct store_device *device = cluster_device(read->reader.cluster, read->reader.awaited_device);
    return device ? &device->meters[read->reader.awaited_traffic] : NULL;
}

void deadline_start(struct store *store, struct store_read *read)
{
    const struct store_meter *meter = awaited_meter(read);
    int64_t patience_us = meter ? meter->patience_us : 0;
    if (read->has_bytes && patience_us < STREAMING_PATIENCE_US_MIN)
        patience_us = STREAMING_PATIENCE_US_MIN;
    if (read->lookup.voter_count == 1)
        patience_us = ONLY_COPY_PATIENCE_US;
    read->deadline_us = now_us() + patience_us;
    if (!store->timer_us || read->deadline_us < store->timer_us)
        set_timer(store, read->deadline_us);
}

void deadlines_expire(struct store *store)
{
    int64_t now = now_us(), next_us = 0;
    for (size_t i = 0; i < store->read_count; i++) {
        struct store_read *read = &store->reads[i];
        /* An answer that has arrived counts, even if this process was too busy to see it in time. */
        if (!read->deadline_us || store->client.woken[i / 64] >> i % 64 & 1)
            continue;
        if (read->deadline_us > now) {
            next_us = !next_us || read->deadline_us < next_us ? read->deadline_us : next_us;
            continue;
        }
        struct store_meter *meter = awaited_meter(read);
        if (meter)
            meter->late_answers++;
        read->failure = STORE_LATE;
        client_wake(&store->client, i);
    }
    set_timer(store, next_us); /* which also clears its expiry */
}
