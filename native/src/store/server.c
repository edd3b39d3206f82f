/* See server.h. The rules are those of storage/rpc/service.py. */
#include "store/server.h"
#include "store/cluster.h"

enum { RECEIVES_MAX = 4 };

/* Returns the device that a request names, or NULL if this node does not have it. */
static struct store_device *find_device(const struct store_channel *channel, const struct wire_request *request)
{
    struct store_device *device = cluster_device(channel->cluster, request->device);
    return device && device->index && !memcmp(device->id, request->device_id, sizeof device->id) ? device : NULL;
}

/* A cold index becomes warm only through Python's reads, and this process may have none. */
static void request_probe(struct store_channel *channel, const struct wire_request *request)
{
    struct store_device *device = find_device(channel, request);
    if (device && !device->has_probe) {
        device->has_probe = 1;
        memcpy(device->probe, request->key.object.prefix, STORE_PREFIX_BYTES);
        cluster_call_python(channel->cluster);
    }
}

static int vote(struct store_channel *channel, const struct wire_request *request, struct wire_response *response,
                uint8_t *data)
{
    struct store_device *device = find_device(channel, request);
    if (!device || request->epoch < channel->cluster->floor)
        return STORE_UNAVAILABLE;
    return entries_vote(device, &request->key.object, &response->vote,
                        request->kind == WIRE_RECORD ? (char *)data : NULL, &response->size);
}

static void close_served(struct served_payload *served)
{
    if (served->payload)
        payload_close(served->payload);
    served->payload = NULL;
    served->is_pending = 0;
}

static int read_payload(struct store_channel *channel, struct payload_pool *pool, const struct wire_request *request,
                        struct wire_response *response, uint8_t *data)
{
    struct served_payload *served = &channel->served[request->call];
    if (request->kind == WIRE_OPEN) {
        close_served(served);
        if (find_device(channel, request) &&
            (served->payload = payload_new(pool, request->device, &request->key, request->payload_size)))
            served->payload->channel = channel;
    }
    if (!served->payload)
        return STORE_UNAVAILABLE;
    int status = payload_read(served->payload, request->offset, request->size, data, response->sums);
    response->size = request->size;
    if ((served->is_pending = status == STORE_WAITING)) {
        served->request = *request;
        served->request.kind = WIRE_READ;
    } else if (status || request->is_last) {
        close_served(served);
    }
    return status;
}

static int is_valid(const struct wire_request *request)
{
    return wire_is_intact(request, sizeof *request) && request->call < CALLS_MAX && request->kind <= WIRE_CLOSE &&
           request->size <= WIRE_DATA_BYTES_MAX;
}

/* Returns 0 if the output has no room for the response; then nothing has happened. */
static int answer(struct store_channel *channel, struct payload_pool *pool, struct wire_request request)
{
    if (request.kind == WIRE_CLOSE) {
        close_served(&channel->served[request.call]);
        return 1;
    }
    struct wire_response response = {.call = request.call, .serial = request.serial, .sums = {0}};
    int is_vote = request.kind <= WIRE_RECORD;
    uint8_t *output = channel_reserve(channel, sizeof response + (is_vote ? RECORD_BYTES_MAX : request.size));
    if (!output)
        return 0;
    uint8_t *data = output + sizeof response;
    int status = is_vote ? vote(channel, &request, &response, data) : read_payload(channel, pool, &request, &response, data);
    if (status == STORE_WAITING)
        return 1;
    if (status == STORE_COLD)
        request_probe(channel, &request);
    response.status = (uint32_t)status;
    response.size = status ? 0 : response.size;
    wire_write(output, &response, sizeof response);
    channel->output_end += sizeof response + response.size;
    return 1;
}

/* These two return 0 if the output is full. */

static int answer_fetched(struct store_channel *channel, struct payload_pool *pool)
{
    for (size_t i = 0; channel->has_fetched && i < CALLS_MAX; i++) {
        const struct served_payload *served = &channel->served[i];
        if (served->is_pending && !served->payload->is_fetching && !answer(channel, pool, served->request))
            return 0;
    }
    channel->has_fetched = 0;
    return 1;
}

static int answer_input(struct store_channel *channel, struct payload_pool *pool)
{
    struct wire_request request;
    while (!channel->is_broken && channel_input_size(channel) >= sizeof request) {
        memcpy(&request, channel->input + channel->input_start, sizeof request);
        if (!is_valid(&request))
            channel_break(channel);
        else if (!answer(channel, pool, request))
            return 0;
        channel_take(channel, NULL, sizeof request);
        channel->messages++;
    }
    return 1;
}

void server_run(struct store_channel *channel, struct payload_pool *pool)
{
    int has_room = !channel->is_broken && answer_fetched(channel, pool) && answer_input(channel, pool);
    for (int i = 0; has_room && i < RECEIVES_MAX && (!i || connection_has_input(channel->connection)); i++)
        has_room = !channel_receive(channel) || answer_input(channel, pool);
    channel_send(channel, !has_room || connection_has_input(channel->connection));
}

void server_end(struct store_channel *channel)
{
    for (size_t i = 0; i < CALLS_MAX; i++)
        if (channel->served[i].payload)
            close_served(&channel->served[i]);
}
