/* What the steps of one read share. They run one after the other, so each may use all its calls. */
#ifndef ATOLL_STORE_READER_H
#define ATOLL_STORE_READER_H

#include "store/client.h"
#include "store/payload.h"

struct reader {
    struct store_cluster *cluster;
    struct client *client;
    struct payload_pool *pool;
    size_t number;
    struct call *calls; /* CALLS_PER_READ */
    /* Set by a step that returns STORE_WAITING. */
    uint32_t awaited_device;
    int awaited_traffic;
};

static inline int reader_await(struct reader *reader, uint32_t device, int traffic)
{
    reader->awaited_device = device;
    reader->awaited_traffic = traffic;
    return STORE_WAITING;
}

#endif
