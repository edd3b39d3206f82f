/* A connection to another node's worker, with its buffers. client.c and server.c use its two ends. */
#ifndef ATOLL_STORE_CHANNEL_H
#define ATOLL_STORE_CHANNEL_H

#include "store/wire.h"

enum { CHANNEL_INPUT_BYTES = 32 * 1024, CHANNEL_OUTPUT_BYTES = WIRE_DATA_BYTES_MAX + 64 * 1024 };

/* A payload that is open for the other node. */
struct served_payload {
    struct store_payload *payload;
    int is_pending; /* `request` waits for the disk */
    struct wire_request request;
};

struct store_channel {
    struct store_cluster *cluster;
    struct connection *connection;
    int epoll, is_server, is_broken, awaits_output;
    int64_t messages;
    size_t input_start, input_end, output_start, output_end;

    /* The client's end. */
    struct store_channel *next_unsent;
    int is_unsent, has_head;
    struct wire_response head; /* of the response that is arriving */
    size_t received;           /* of its data */

    /* The server's end. */
    int has_fetched; /* a pending request can continue */
    struct served_payload served[CALLS_MAX];

    uint8_t input[CHANNEL_INPUT_BYTES], output[CHANNEL_OUTPUT_BYTES];
};

struct store_channel *channel_new(struct store_cluster *cluster, int epoll, struct connection *connection, int is_server);
void channel_free(struct store_channel *channel);

/* Stops all input and output, and has Python close the channel. */
void channel_break(struct store_channel *channel);

/* Receives into the input buffer. Returns whether anything has arrived. */
int channel_receive(struct store_channel *channel);

/* Returns how many of the next bytes it has moved to `data`, or dropped if that is NULL. */
size_t channel_take(struct store_channel *channel, void *data, size_t size);

static inline size_t channel_input_size(const struct store_channel *channel)
{
    return channel->input_end - channel->input_start;
}

/* Returns room for output, or NULL. Add what is written to `output_end`. */
uint8_t *channel_reserve(struct store_channel *channel, size_t size);

/* Sends what the socket takes. The epoll reports when it takes more, if there is more or `has_work`. */
void channel_send(struct store_channel *channel, int has_work);

#endif
