/* The reader as a whole: its memory, and the events that let reads continue; see store.h and setup.h. */
#define _GNU_SOURCE
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/timerfd.h>
#include <time.h>
#include <unistd.h>

#include "store/cluster.h"
#include "store/server.h"
#include "store/state.h"

enum { EVENTS_MAX = 64 };

static int watch(struct store *store, int *descriptor)
{
    return !epoll_ctl(store->epoll, EPOLL_CTL_ADD, *descriptor, &(struct epoll_event){EPOLLIN, {.ptr = descriptor}});
}

struct store *store_new(struct store_cluster *cluster)
{
    struct store *store = mmap(NULL, sizeof *store, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (store == MAP_FAILED)
        return NULL;
    madvise(store, sizeof *store, MADV_NOHUGEPAGE); /* or each small read would occupy megabytes */
    store->cluster = store->client.cluster = cluster;
    payload_pool_init(&store->pool, cluster, (uint8_t *)store->payload_buffers);
    store->epoll = epoll_create1(EPOLL_CLOEXEC);
    store->timer = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC | TFD_NONBLOCK);
    store->wakeup = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (watch(store, &store->timer) && watch(store, &store->wakeup))
        return store;
    store_free(store);
    return NULL;
}

void store_free(struct store *store)
{
    for (size_t i = 0; i < PAYLOADS_MAX; i++)
        if (store->pool.payloads[i].descriptor >= 0)
            close(store->pool.payloads[i].descriptor);
    close(store->epoll);
    close(store->timer);
    close(store->wakeup);
    munmap(store, sizeof *store);
}

void store_trim(struct store *store)
{
    for (struct store_read *read = store->free; read; read = read->next_free)
        if (read->trims_left && !--read->trims_left)
            madvise(store->read_buffers[read->reader.number], CONTENT_BUFFER_BYTES, MADV_DONTNEED);
    for (struct store_payload *payload = store->pool.free; payload; payload = payload->next)
        if (payload->trims_left && !--payload->trims_left)
            madvise(payload->buffer, PAYLOAD_BUFFER_BYTES, MADV_DONTNEED);
}

int store_epoll(const struct store *store)
{
    return store->epoll;
}

static void handle_events(struct store *store)
{
    struct epoll_event events[EVENTS_MAX];
    int count = epoll_wait(store->epoll, events, EVENTS_MAX, 0), has_expired = 0;
    for (int i = 0; i < count; i++) {
        void *source = events[i].data.ptr;
        if (source == &store->timer)
            has_expired = 1;
        else if (source == &store->wakeup)
            eventfd_read(store->wakeup, &(eventfd_t){0});
        else if (((struct store_channel *)source)->is_server)
            server_run(source, &store->pool);
        else
            client_run(&store->client, source);
    }
    if (has_expired)
        deadlines_expire(store);
}

void *store_poll(struct store *store)
{
    if (!store->has_polled)
        handle_events(store);
    store->has_polled = 1;
    for (size_t i = 0; i < READS_MAX / 64; i++) {
        for (uint64_t *woken = &store->client.woken[i]; *woken;) {
            struct store_read *read = &store->reads[64 * i + (size_t)__builtin_ctzll(*woken)];
            *woken &= *woken - 1;
            if (!read->deadline_us)
                continue;
            read->deadline_us = 0; /* each wait has a time limit of its own */
            if (read->owner)
                return read->owner;
            cluster_call_python(store->cluster);
        }
    }
    store->has_polled = 0;
    return NULL;
}

void store_flush(struct store *store)
{
    client_send(&store->client);
}

struct store_payload *store_take_fetch(struct store *store, uint32_t *device)
{
    struct store_payload *payload = store->pool.queued;
    if (payload) {
        store->pool.queued = payload->next;
        *device = payload->device;
    }
    return payload;
}

void store_end_fetch(struct store *store, struct store_payload *payload)
{
    if (!payload_end_fetch(payload))
        return;
    if (payload->channel) {
        payload->channel->has_fetched = 1;
        channel_send(payload->channel, 1);
    } else {
        client_wake(&store->client, payload->reader);
        eventfd_write(store->wakeup, 1);
    }
}

struct store_channel *store_channel_open(struct store *store, struct connection *connection, int is_server)
{
    return channel_new(store->cluster, store->epoll, connection, is_server);
}

void store_channel_close(struct store *store, struct store_channel *channel)
{
    if (channel->is_server)
        server_end(channel);
    else
        client_end(&store->client, channel);
    channel_free(channel);
    eventfd_write(store->wakeup, 1);
}
