/* See client.h. */
#include "store/client.h"
#include "store/cluster.h"
#include "system/clock.h"

static int queue(struct client *client, struct call *call, struct wire_request *request)
{
    struct store_channel *channel = call->channel;
    uint8_t *output = channel->is_broken ? NULL : channel_reserve(channel, sizeof *request);
    if (!output) {
        channel_break(channel); /* its node has not read thousands of requests */
        return 0;
    }
    request->call = (uint32_t)(call - client->calls);
    request->serial = call->serial;
    wire_write(output, request, sizeof *request);
    channel->output_end += sizeof *request;
    if (!channel->is_unsent) {
        channel->is_unsent = 1;
        channel->next_unsent = client->unsent;
        client->unsent = channel;
    }
    return 1;
}

void client_request(struct client *client, struct call *call, struct wire_request *request, uint8_t *data,
                    size_t capacity)
{
    const struct store_device *device = cluster_device(client->cluster, request->device);
    call->serial++;
    call->traffic = request->kind <= WIRE_RECORD ? STORE_RECORDS : STORE_PAYLOADS;
    call->is_last = call->traffic == STORE_RECORDS || request->is_last;
    call->device = request->device;
    call->sent_us = now_us();
    call->data = data;
    call->capacity = capacity;
    if (request->kind != WIRE_READ && (call->channel = device ? device->channels[call->traffic] : NULL))
        memcpy(request->device_id, device->id, sizeof device->id);
    request->epoch = client->cluster->epoch;
    call->status = call->channel && queue(client, call, request) ? STORE_WAITING : STORE_UNAVAILABLE;
}

void client_cancel(struct client *client, struct call *call)
{
    call->serial++;
    if (call->channel && call->traffic == STORE_PAYLOADS)
        queue(client, call, &(struct wire_request){.kind = WIRE_CLOSE});
    call->channel = NULL;
    call->status = STORE_UNAVAILABLE;
}

void client_send(struct client *client)
{
    for (struct store_channel *channel; (channel = client->unsent);) {
        client->unsent = channel->next_unsent;
        channel->is_unsent = 0;
        channel_send(channel, 0);
    }
}

/* Returns the call that waits for the arriving response, or NULL if it was cancelled. */
static struct call *find_call(struct client *client, const struct store_channel *channel)
{
    struct call *call = &client->calls[channel->head.call];
    return call->channel == channel && call->serial == channel->head.serial && call->status == STORE_WAITING ? call : NULL;
}

static void complete(struct client *client, struct call *call, const struct wire_response *head)
{
    struct store_device *device = cluster_device(client->cluster, call->device);
    if (device) {
        device->meters[call->traffic].answers++;
        device->meters[call->traffic].wait_us = now_us() - call->sent_us;
    }
    call->response = *head;
    call->status = (int)head->status;
    if (call->status || call->is_last)
        call->channel = NULL;
    client_wake(client, head->call / CALLS_PER_READ);
}

static int is_valid(const struct wire_response *head)
{
    /* Only our own timer makes a read late: store_continue relies on its calls still being under way. */
    int is_decline = head->status >= STORE_ABSENT && head->status < STORE_STATUS_COUNT && head->status != STORE_LATE;
    return wire_is_intact(head, sizeof *head) && head->call < CALLS_MAX && head->size <= WIRE_DATA_BYTES_MAX &&
           (head->status == STORE_READY || is_decline);
}

/* Takes a part of a response. Returns 0 if it needs more input. */
static int take_response(struct client *client, struct store_channel *channel)
{
    struct wire_response *head = &channel->head;
    if (!channel->has_head) {
        if (channel_input_size(channel) < sizeof *head)
            return 0;
        channel_take(channel, head, sizeof *head);
        channel->has_head = is_valid(head);
        channel->received = 0;
    }
    struct call *call = channel->has_head ? find_call(client, channel) : NULL;
    if (!channel->has_head || (call && head->size > call->capacity)) {
        channel_break(channel);
        return 0;
    }
    if (channel->received < head->size) {
        size_t count = channel_take(channel, call ? call->data + channel->received : NULL, head->size - channel->received);
        channel->received += count;
        return count != 0;
    }
    if (call)
        complete(client, call, head);
    channel->has_head = 0;
    channel->messages++;
    return 1;
}

void client_run(struct client *client, struct store_channel *channel)
{
    /* This ends, because no requests are added meanwhile. The epoll reports what the socket still has. */
    do {
        channel_receive(channel);
        while (!channel->is_broken && take_response(client, channel))
            continue;
    } while (!channel->is_broken && connection_has_input(channel->connection));
    if (channel->awaits_output)
        channel_send(channel, 0);
}

void client_end(struct client *client, struct store_channel *channel)
{
    for (size_t i = 0; i < client->cluster->device_count; i++)
        for (int traffic = 0; traffic < STORE_TRAFFIC_COUNT; traffic++)
            if (client->cluster->devices[i].channels[traffic] == channel)
                client->cluster->devices[i].channels[traffic] = NULL;
    for (struct store_channel **link = &client->unsent; *link; link = &(*link)->next_unsent)
        if (*link == channel) {
            *link = channel->next_unsent;
            break;
        }
    for (size_t i = 0; i < CALLS_MAX; i++) {
        struct call *call = &client->calls[i];
        if (call->channel != channel)
            continue;
        call->channel = NULL;
        if (call->status == STORE_WAITING)
            call->status = STORE_UNAVAILABLE;
        client_wake(client, i / CALLS_PER_READ);
    }
}
