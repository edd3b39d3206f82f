/* See channel.h. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <unistd.h>

#include "store/channel.h"
#include "store/cluster.h"

struct store_channel *channel_new(struct store_cluster *cluster, int epoll, struct connection *connection, int is_server)
{
    /* A mapping takes memory only for the parts of the buffers that are used. */
    struct store_channel *channel = mmap(NULL, sizeof *channel, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (channel == MAP_FAILED)
        return NULL;
    madvise(channel, sizeof *channel, MADV_NOHUGEPAGE); /* adjacent channels would share large pages */
    channel->cluster = cluster;
    channel->epoll = epoll;
    channel->is_server = is_server;
    /* TLS may hold input that the socket does not report, so a first event is forced. */
    channel->awaits_output = 1;
    struct epoll_event event = {EPOLLIN | EPOLLOUT, {.ptr = channel}};
    int socket = fcntl(connection_socket(connection), F_DUPFD_CLOEXEC, 0);
    if (socket >= 0 && !epoll_ctl(epoll, EPOLL_CTL_ADD, socket, &event)) {
        if ((channel->connection = connection_move(connection, socket)))
            return channel;
        epoll_ctl(epoll, EPOLL_CTL_DEL, socket, NULL);
    }
    if (socket >= 0)
        close(socket);
    munmap(channel, sizeof *channel);
    return NULL;
}

void channel_break(struct store_channel *channel)
{
    if (channel->is_broken)
        return;
    channel->is_broken = 1;
    epoll_ctl(channel->epoll, EPOLL_CTL_DEL, connection_socket(channel->connection), NULL);
    connection_shutdown(channel->connection);
    channel->cluster->has_broken_channel = 1;
    cluster_call_python(channel->cluster);
}

void channel_free(struct store_channel *channel)
{
    channel_break(channel);
    close(connection_socket(channel->connection));
    connection_free(channel->connection);
    munmap(channel, sizeof *channel);
}

int64_t store_channel_messages(const struct store_channel *channel)
{
    return channel->is_broken ? -1 : channel->messages;
}

static size_t receive_into(struct store_channel *channel, void *data, size_t capacity)
{
    int64_t count = channel->is_broken ? 0 : connection_receive(channel->connection, data, capacity);
    if (count < 0)
        channel_break(channel);
    return count > 0 ? (size_t)count : 0;
}

int channel_receive(struct store_channel *channel)
{
    size_t kept = channel_input_size(channel);
    memmove(channel->input, channel->input + channel->input_start, kept);
    channel->input_start = 0;
    channel->input_end = kept + receive_into(channel, channel->input + kept, CHANNEL_INPUT_BYTES - kept);
    return channel->input_end > kept;
}

size_t channel_take(struct store_channel *channel, void *data, size_t size)
{
    if (!channel_input_size(channel) && data && size >= CHANNEL_INPUT_BYTES)
        return receive_into(channel, data, size); /* saves a copy */
    size = min_size(size, channel_input_size(channel));
    if (data)
        memcpy(data, channel->input + channel->input_start, size);
    channel->input_start += size;
    return size;
}

uint8_t *channel_reserve(struct store_channel *channel, size_t size)
{
    return size <= CHANNEL_OUTPUT_BYTES - channel->output_end ? channel->output + channel->output_end : NULL;
}

void channel_send(struct store_channel *channel, int has_work)
{
    if (channel->is_broken)
        return;
    int64_t sent = connection_send(channel->connection, channel->output + channel->output_start,
                                   channel->output_end - channel->output_start);
    if (sent < 0) {
        channel_break(channel);
        return;
    }
    if ((channel->output_start += (size_t)sent) == channel->output_end)
        channel->output_start = channel->output_end = 0;
    int awaits_output = has_work || channel->output_end;
    if (awaits_output == channel->awaits_output)
        return;
    channel->awaits_output = awaits_output;
    /* A server takes no further requests while its responses are stuck. */
    uint32_t events = !awaits_output ? EPOLLIN : channel->is_server ? EPOLLOUT : EPOLLIN | EPOLLOUT;
    struct epoll_event event = {events, {.ptr = channel}};
    if (epoll_ctl(channel->epoll, EPOLL_CTL_MOD, connection_socket(channel->connection), &event))
        channel_break(channel);
}
