/*
 * See front.h. This file schedules the lent connections. Those that can go on wait in their tenant's queue,
 * and the tenants take one bounded step each, in turn. So neither a large body, nor a pipeline, nor a crowd
 * of connections delays another tenant.
 */
#define _GNU_SOURCE
#include <poll.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/queue.h>
#include <unistd.h>

#include "front/exchange.h"
#include "front/report.h"
#include "system/clock.h"

enum {
    SLICE_US = 200,      /* how often it looks for other work, its own and Python's */
    TURN_US_MAX = 10000, /* Python takes the log and updates the devices' state between turns */
    EVENTS_MAX = 64
};

struct queue {
    TAILQ_HEAD(, front_client) clients;
    TAILQ_ENTRY(queue) link;
};

struct front {
    struct service service;
    int epoll;
    int wakeup; /* an eventfd, which keeps `epoll` readable while clients are ready */
    struct queue ready[FRONT_TENANTS_MAX], returned;
    TAILQ_HEAD(, queue) tenants; /* the queues in `ready` that are not empty; the first has its turn next */
    size_t ready_count, tenant_count;
    int64_t turn_ended_cpu_us; /* in CPU time, so that Python's sleep does not count as its work */
};

struct front_client {
    struct front *front;
    int is_watched;
    struct queue *queue; /* the one that it is in, or NULL */
    TAILQ_ENTRY(front_client) link;
    struct exchange exchange;
};

/* Puts a client at the end of a queue, or with NULL in none. The tenant of the queue that it leaves goes last. */
static void move(struct front_client *client, struct queue *queue)
{
    struct front *front = client->front;
    struct queue *left = client->queue;
    if (left)
        TAILQ_REMOVE(&left->clients, client, link);
    if (left && left != &front->returned) {
        front->ready_count--;
        TAILQ_REMOVE(&front->tenants, left, link);
        if (TAILQ_EMPTY(&left->clients))
            front->tenant_count--;
        else
            TAILQ_INSERT_TAIL(&front->tenants, left, link);
    }
    if (queue && queue != &front->returned) {
        front->ready_count++;
        if (TAILQ_EMPTY(&queue->clients)) {
            front->tenant_count++;
            TAILQ_INSERT_TAIL(&front->tenants, queue, link);
        }
    }
    if ((client->queue = queue))
        TAILQ_INSERT_TAIL(&queue->clients, client, link);
}

static int watch(struct front *front, int descriptor, uint32_t events, void *owner)
{
    return !epoll_ctl(front->epoll, EPOLL_CTL_ADD, descriptor, &(struct epoll_event){events, {.ptr = owner}});
}

struct front *front_new(const struct front_settings *settings, struct front_shared *shared, struct store *store)
{
    struct front *front = calloc(1, sizeof *front);
    if (!front)
        return NULL;
    front->service.settings = settings;
    front->service.shared = shared;
    front->service.store = store;
    for (size_t i = 0; i < FRONT_TENANTS_MAX; i++)
        TAILQ_INIT(&front->ready[i].clients);
    TAILQ_INIT(&front->returned.clients);
    TAILQ_INIT(&front->tenants);
    front->epoll = epoll_create1(EPOLL_CLOEXEC);
    front->wakeup = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (front->epoll >= 0 && front->wakeup >= 0 && watch(front, front->wakeup, EPOLLIN | EPOLLET, NULL) &&
        watch(front, store_epoll(store), EPOLLIN, front))
        return front;
    front_free(front);
    return NULL;
}

void front_free(struct front *front)
{
    if (front->epoll >= 0)
        close(front->epoll);
    if (front->wakeup >= 0)
        close(front->wakeup);
    free(front);
}

int front_epoll(const struct front *front)
{
    return front->epoll;
}

int front_add_grant(struct front *front, struct front_grant *grant)
{
    return grant->user.size <= FRONT_NAME_BYTES_MAX && grants_add(&front->service.grants, grant);
}

void front_remove_grant(struct front *front, struct front_grant *grant)
{
    grant->expires_us = 0;
    grants_remove(&front->service.grants, grant);
}

static int is_lent(const struct front_client *client)
{
    return client->exchange.state < FRONT_RETURNED;
}

static void make_ready(struct front_client *client)
{
    if (is_lent(client) && !client->queue)
        move(client, &client->front->ready[client->exchange.tenant]);
}

static void collect_events(struct front *front)
{
    struct epoll_event events[EVENTS_MAX];
    int count = epoll_wait(front->epoll, events, EVENTS_MAX, 0);
    for (int i = 0; i < count; i++) {
        struct front_client *client = events[i].data.ptr;
        if (events[i].data.ptr == front) {
            while ((client = store_poll(front->service.store)))
                make_ready(client);
        } else if (client) {
            struct wire *wire = &client->exchange.wire;
            wire->has_hung_up |= (events[i].events & (EPOLLRDHUP | EPOLLHUP | EPOLLERR)) != 0;
            wire->is_readable |= (events[i].events & EPOLLIN) || wire->has_hung_up;
            if (wire->is_readable || client->exchange.state != FRONT_IDLE)
                make_ready(client);
        }
    }
}

/* Takes as many steps as clients are ready now, within a slice. Returns 0 if the log's room ran out. */
static int serve_ready(struct front *front)
{
    struct front_shared *shared = front->service.shared;
    int64_t stop_us = now_us() + SLICE_US;
    for (size_t left = front->ready_count; left; left--) {
        if (sizeof shared->log - shared->log_bytes < LOG_LINE_BYTES_MAX)
            return 0;
        struct front_client *client = TAILQ_FIRST(&TAILQ_FIRST(&front->tenants)->clients);
        int can_go_on = exchange_step(&client->exchange);
        move(client, is_lent(client) ? NULL : &front->returned);
        if (can_go_on)
            make_ready(client);
        if (now_us() >= stop_us)
            break;
    }
    return 1;
}

/* Waits for the front's work, unless it has some. Returns 0 if the caller's work or the time limit comes first. */
static int await_work(struct front *front, int interrupt, int64_t limit_us)
{
    struct pollfd waits[] = {{front->epoll, POLLIN, 0}, {interrupt, POLLIN, 0}};
    struct timespec pause = {0, front->ready_count ? 0 : 1000 * limit_us};
    return limit_us > 0 && ppoll(waits, COUNT(waits), &pause, NULL) >= 0 && !waits[1].revents &&
           (waits[0].revents || front->ready_count);
}

static void request_turn(struct front *front)
{
    if (front->ready_count)
        eventfd_write(front->wakeup, 1); /* each write is an edge, and the count cannot overflow in practice */
}

/* How long the front may keep Python waiting: as long as Python has just run, or less if that has more tenants. */
static int64_t share_us(const struct front *front, int64_t away_us)
{
    int64_t ours = (int64_t)front->tenant_count, theirs = front->service.shared->rivals;
    int64_t share = ours < theirs ? away_us * ours / theirs : away_us;
    return !ours ? 0 : share < SLICE_US ? SLICE_US : share > TURN_US_MAX ? TURN_US_MAX : share;
}

void front_turn(struct front *front, int interrupt, uint32_t idle_us)
{
    int64_t started_us = now_us(), away_us = thread_cpu_us() - front->turn_ended_cpu_us;
    int64_t offered_us = idle_us < TURN_US_MAX ? idle_us : TURN_US_MAX;
    for (int may_go_on = 1; may_go_on;) {
        collect_events(front);
        may_go_on = serve_ready(front) && TAILQ_EMPTY(&front->returned.clients);
        store_flush(front->service.store);
        int64_t elapsed_us = now_us() - started_us;
        if (may_go_on && elapsed_us >= share_us(front, away_us))
            may_go_on = await_work(front, interrupt, offered_us - elapsed_us);
    }
    request_turn(front);
    front->turn_ended_cpu_us = thread_cpu_us();
}

int front_next_returned(struct front *front)
{
    struct front_client *client = TAILQ_FIRST(&front->returned.clients);
    if (!client)
        return -1;
    move(client, NULL);
    return client->exchange.wire.socket;
}

size_t front_client_size(void)
{
    return sizeof(struct front_client);
}

int front_lend(struct front *front, struct front_client *client, int socket, struct connection *tls,
               const char *address, size_t address_size, const char *input, size_t input_size)
{
    struct exchange *exchange = &client->exchange;
    if (!input_size || input_size > WIRE_INPUT_BYTES || address_size > FRONT_NAME_BYTES_MAX) {
        front->service.shared->outcomes[FRONT_INCOMPLETE]++;
        return -1;
    }
    client->front = front;
    client->is_watched = 0;
    client->queue = NULL;
    exchange_open(exchange, &front->service, client, (struct text){address, address_size});
    wire_open(&exchange->wire, socket, tls, (struct text){input, input_size});
    int can_go_on = exchange_step(exchange);
    if (exchange->state == FRONT_RETURNED)
        return -1;
    if (is_lent(client)) {
        /* Input that has arrived meanwhile counts as an edge. */
        client->is_watched = watch(front, socket, EPOLLIN | EPOLLOUT | EPOLLRDHUP | EPOLLET, client);
        if (!client->is_watched)
            exchange_close(exchange, 0);
        else if (can_go_on)
            make_ready(client);
        collect_events(front); /* so does a writable socket, which would cost a pass of Python's event loop */
    }
    store_flush(front->service.store);
    request_turn(front);
    return exchange->state;
}

int front_client_state(const struct front_client *client)
{
    return client->exchange.state;
}

uint64_t front_client_moved_bytes(const struct front_client *client)
{
    return client->exchange.wire.moved_bytes;
}

void front_client_rest(const struct front_client *client, struct front_rest *rest)
{
    const struct exchange *exchange = &client->exchange;
    struct selection selection = exchange->response.selection;
    *rest = (struct front_rest){exchange->grant, {exchange->record->packed.data, exchange->record->packed.size},
                                exchange->read, selection.start + exchange->queued_bytes, selection.stop};
}

int front_recall(struct front_client *client)
{
    client->exchange.is_recalled = 1;
    if (client->exchange.state == FRONT_IDLE) {
        client->exchange.state = FRONT_RETURNED;
        move(client, NULL);
    }
    return client->exchange.state;
}

struct text front_release(struct front_client *client, uint64_t sent_bytes)
{
    struct wire *wire = &client->exchange.wire;
    move(client, NULL);
    if (client->is_watched)
        epoll_ctl(client->front->epoll, EPOLL_CTL_DEL, wire->socket, NULL);
    client->is_watched = 0;
    exchange_close(&client->exchange, sent_bytes);
    store_flush(client->front->service.store);
    return (struct text){wire->input, wire->input_size};
}
