/* Sends requests to the devices of other nodes, and delivers their responses; see wire.h. */
#ifndef ATOLL_STORE_CLIENT_H
#define ATOLL_STORE_CLIENT_H

#include "store/channel.h"

/* A read's place for one request at a time. */
struct call {
    struct store_channel *channel; /* NULL unless a request is under way, or a payload is open */
    uint32_t serial;               /* tells the response from those to cancelled requests */
    int status;                    /* STORE_WAITING until the response is complete */
    int traffic, is_last;
    uint16_t device;
    int64_t sent_us;
    uint8_t *data;
    size_t capacity;
    struct wire_response response;
};

struct client {
    struct store_cluster *cluster;
    struct store_channel *unsent;
    uint64_t woken[READS_MAX / 64]; /* a bit for each read that may be able to continue */
    struct call calls[CALLS_MAX];   /* CALLS_PER_READ for each read */
};

static inline void client_wake(struct client *client, size_t reader)
{
    client->woken[reader / 64] |= (uint64_t)1 << reader % 64;
}

/*
 * Queues a request, after filling in the call, the device's id and the epoch. The response's data
 * goes to `data`. If the request cannot be sent, the call fails at once.
 */
void client_request(struct client *client, struct call *call, struct wire_request *request, uint8_t *data,
                    size_t capacity);

/* Drops the response that a call waits for, and closes its payload. */
void client_cancel(struct client *client, struct call *call);

void client_send(struct client *client);
void client_run(struct client *client, struct store_channel *channel);

/* Forgets a channel that is about to be freed, and fails its calls. */
void client_end(struct client *client, struct store_channel *channel);

#endif
