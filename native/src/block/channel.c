/* The client's end of a channel: it sends requests, and copies each response to its destination. */
#define _GNU_SOURCE
#include <endian.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include "block/block.h"
#include "system/clock.h"

enum {
    HEADER_BYTES = sizeof(uint32_t),
    DIRECT_BYTES = 32 * 1024, /* so much of one response is received in place */
    REPEAT_US = 2000,         /* about what it costs to repeat a request as an object read */
    REPEATS_MAX = 100,
    EVENTS = 64
};

struct block_part {
    struct block_part *next;
    struct block_read *read; /* NULL once it was given up */
    uint8_t *data;
    uint32_t length, header;
    size_t received; /* with the header */
};

static uint8_t discarded[BLOCK_PART_BYTES]; /* for responses that come too late; never read */

static void settle_first(struct block_channel *channel)
{
    struct block_part *part = channel->first;
    int64_t wait_us = now_us() - channel->since_us;
    channel->since_us += wait_us;
    channel->waits_us[channel->responses++ % BLOCK_WAITS] = wait_us;
    channel->first = part->next;
    if (part->read) {
        if (part->received < HEADER_BYTES + part->length)
            block_read_fail(part->read, part->data, part->length);
        block_read_settle(part->read);
    } else if (wait_us > channel->stall_us) {
        channel->stall_us = wait_us;
    }
    free(part);
}

static void set_timer(struct block_channel *channel, int64_t at_us)
{
    struct itimerspec time = {.it_value = {at_us / 1000000, at_us % 1000000 * 1000}};
    channel->timer_us = at_us;
    timerfd_settime(channel->timer, TFD_TIMER_ABSTIME, &time, NULL);
}

/* Fails the reads in flight, so that their callers turn to other devices. The connection stays. */
static void give_up(struct block_channel *channel)
{
    channel->stall_us = now_us() - channel->since_us;
    for (struct block_part *part = channel->first; part; part = part->next) {
        block_read_fail(part->read, part->data, part->length);
        block_read_settle(part->read);
        part->read = NULL;
        part->data = discarded;
        channel->hedges++;
    }
}

/* Giving up a scattered read pays only after a longer wait, because each of its requests is repeated. */
static int64_t patience_us(const struct block_channel *channel)
{
    size_t repeats = channel->first && channel->first->read ? channel->first->read->requests - 1 : 0;
    return channel->patience_us + REPEAT_US * (int64_t)(repeats < REPEATS_MAX ? repeats : REPEATS_MAX);
}

/* Responses do not move the timer, so it costs one system call in each period of patience. */
static void check_timer(struct block_channel *channel, int64_t time_us)
{
    if (!channel->timer_us || time_us < channel->timer_us)
        return;
    int64_t due_us = channel->since_us + patience_us(channel);
    int is_waiting = channel->first && channel->patience_us;
    if (is_waiting && due_us <= time_us)
        give_up(channel);
    set_timer(channel, is_waiting && due_us > time_us ? due_us : 0);
}

int block_channel_connect(struct block_channel *channel, struct connection *connection)
{
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = channel};
    if ((channel->timer = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC)) < 0)
        return -1;
    if (epoll_ctl(channel->client->epoll, EPOLL_CTL_ADD, channel->timer, &event) ||
        epoll_ctl(channel->client->epoll, EPOLL_CTL_ADD, connection_socket(connection), &event)) {
        close(channel->timer);
        return -1;
    }
    channel->connection = connection;
    return 0;
}

void block_channel_disconnect(struct block_channel *channel)
{
    if (channel->connection) {
        epoll_ctl(channel->client->epoll, EPOLL_CTL_DEL, connection_socket(channel->connection), NULL);
        epoll_ctl(channel->client->epoll, EPOLL_CTL_DEL, channel->timer, NULL);
        close(channel->timer);
    }
    channel->timer_us = 0;
    channel->connection = NULL;
    free(channel->out);
    channel->out = NULL;
    channel->out_length = channel->out_capacity = 0;
    while (channel->first)
        settle_first(channel);
}

int block_channel_is_stalled(const struct block_channel *channel)
{
    return channel->first && !channel->first->read;
}

static int reserve(struct block_channel *channel, size_t length)
{
    size_t needed = channel->out_length + length;
    if (needed <= channel->out_capacity)
        return 0;
    uint8_t *out = realloc(channel->out, 2 * needed);
    if (!out)
        return -1;
    channel->out = out;
    channel->out_capacity = 2 * needed;
    return 0;
}

int block_channel_request(struct block_channel *channel, const char *name, uint64_t offset,
                          uint32_t length, int hint, uint8_t *data, struct block_read *read)
{
    uint16_t name_length = (uint16_t)strlen(name);
    struct block_request request = {htole64(offset), htole32(length), htole16(name_length), htole16(hint)};
    struct block_part *part;
    if (channel->is_avoided || block_channel_is_stalled(channel))
        return -1;
    if (!channel->connection || reserve(channel, sizeof request + name_length) ||
        !(part = malloc(sizeof *part)))
        return -1;
    *part = (struct block_part){.read = read, .data = data, .length = length};
    read->requests++;
    if (!channel->first)
        channel->since_us = now_us();
    if (channel->patience_us && !channel->timer_us)
        set_timer(channel, channel->since_us + channel->patience_us);
    *(channel->first ? &channel->last->next : &channel->first) = part;
    channel->last = part;
    memcpy(mempcpy(channel->out + channel->out_length, &request, sizeof request), name, name_length);
    channel->out_length += sizeof request + name_length;
    if (!channel->is_unsent) {
        channel->is_unsent = 1;
        channel->next_unsent = channel->client->unsent;
        channel->client->unsent = channel;
    }
    return 0;
}

/* What a full socket refuses is sent after the next response, which that socket's requests cause. */
static void send_requests(struct block_channel *channel)
{
    while (channel->out_length) {
        int64_t sent = connection_send(channel->connection, channel->out, channel->out_length);
        if (sent < 0)
            block_channel_disconnect(channel);
        if (sent <= 0)
            return;
        channel->out_length -= (size_t)sent;
        memmove(channel->out, channel->out + sent, channel->out_length);
    }
}

void block_client_send(struct block_client *client)
{
    for (; client->unsent; client->unsent = client->unsent->next_unsent) {
        client->unsent->is_unsent = 0;
        send_requests(client->unsent);
    }
}

/* Where the next bytes of a response belong, and how many. */
static size_t destination(struct block_part *part, uint8_t **into)
{
    int is_header = part->received < HEADER_BYTES;
    *into = is_header ? (uint8_t *)&part->header + part->received
                      : part->data + (part->received - HEADER_BYTES);
    return HEADER_BYTES + (is_header ? 0 : part->length) - part->received;
}

/* Returns -1 if the bytes are no responses to the requests. */
static int parse(struct block_channel *channel, const uint8_t *data, size_t length)
{
    while (length) {
        struct block_part *part = channel->first;
        if (!part)
            return -1;
        uint8_t *into;
        size_t wanted = destination(part, &into), step = wanted < length ? wanted : length;
        if (into != data)
            memcpy(into, data, step);
        data += step;
        length -= step;
        if ((part->received += step) < HEADER_BYTES)
            continue;
        if (part->header && le32toh(part->header) != part->length)
            return -1;
        if (!part->header || part->received == HEADER_BYTES + part->length)
            settle_first(channel);
    }
    return 0;
}

/* Whether the next response is long, and TLS can supply some of it without a system call. */
static int is_buffered(const struct block_channel *channel)
{
    return channel->first && channel->first->length >= DIRECT_BYTES / 2 && connection_has_input(channel->connection);
}

/* Takes a limited amount, so that large reads do not hold up the caller. */
static void receive_responses(struct block_channel *channel)
{
    uint8_t buffer[2 * DIRECT_BYTES];
    size_t total = 0;
    do {
        uint8_t *into;
        size_t room = channel->first ? destination(channel->first, &into) : 0;
        if (room < DIRECT_BYTES && !is_buffered(channel)) {
            into = buffer;
            room = sizeof buffer;
        }
        int64_t got = connection_receive(channel->connection, into, room);
        if (!got)
            return;
        if (got < 0 || parse(channel, into, (size_t)got)) {
            block_channel_disconnect(channel);
            return;
        }
        total += (size_t)got;
    } while ((channel->first && total < 4 * BLOCK_PART_BYTES) || connection_has_input(channel->connection));
}

void block_client_receive(struct block_client *client)
{
    struct epoll_event events[EVENTS];
    for (int i = epoll_wait(client->epoll, events, EVENTS, 0); i > 0; i--) {
        struct block_channel *channel = events[i - 1].data.ptr;
        if (!channel->connection) /* its other event has found it broken */
            continue;
        int64_t time_us = now_us(); /* first, so that a pause of this process makes nobody late */
        receive_responses(channel);
        send_requests(channel);
        check_timer(channel, time_us);
    }
}
