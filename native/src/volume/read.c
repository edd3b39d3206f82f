/* Connects volume_serve to the block client, which the calls for all volumes share. */
#define _GNU_SOURCE
#include <poll.h>
#include <pthread.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>

#include "system/clock.h"
#include "volume/read.h"
#include "volume/turn.h"

enum {
    BLOCK = VOLUME_BLOCK_BYTES,
    BLOCKS_MAX = 4096,  /* of one client that are not answered yet */
    WAIT_US = 300       /* enough for an SSD, also that of another node */
};

/* For channels and queues. Python needs none: it does not run beside volume_serve. */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static _Thread_local uint64_t places[VOLUME_SERVE_BYTES / BLOCK];

int volume_read_cached(int level, const struct volume_front *front, uint64_t address, size_t count,
                       uint8_t *data)
{
    if (volume_map_read(front->map, address, count, places) ||
        (front->files ? !block_read_cached(front->files, places, count, data)
                      : volume_gather(front->descriptors, places, count, data, NULL)) ||
        volume_verify(level, data, places, count) != count)
        return 0;
    volume_decrypt(front->cipher, places, count, data);
    return 1;
}

int read_group_add(const struct volume_front *front, struct read_group *group, uint64_t cookie,
                   uint64_t offset, size_t count)
{
    const struct block_queue *queue = front->reads;
    if (!queue || queue->reads + group->count >= READS_MAX ||
        queue->blocks + group->blocks + count > BLOCKS_MAX)
        return 0;
    size_t queued = queue->blocks + group->blocks;
    if (queued && front->share_bytes && (queued + count) * BLOCK > front->share_bytes)
        return 0;
    group->reads[group->count].tag = (struct block_tag){cookie, offset, front->received_us};
    group->reads[group->count++].count = count;
    group->blocks += count;
    return 1;
}

/* While any client polls the channels itself, their responses need not interrupt its round. */
static void set_polled(struct volume_front *front, int is_polled)
{
    struct block_client *client = front->files->client;
    if (front->reads->is_polled == is_polled)
        return;
    front->reads->is_polled = is_polled;
    if (!(is_polled ? client->pollers++ : --client->pollers))
        epoll_ctl(client->unpolled, EPOLL_CTL_MOD, client->epoll,
                  &(struct epoll_event){.events = is_polled ? 0 : EPOLLIN});
}

int volume_reads_exchange(struct volume_front *front, const struct read_group *group)
{
    int result = 0;
    if (!group->count && !volume_has_reads(front))
        return 0;
    pthread_mutex_lock(&lock);
    set_polled(front, 1);
    for (size_t i = 0; !result && i < group->count; i++) {
        uint64_t address = group->reads[i].tag.offset / BLOCK;
        size_t count = group->reads[i].count;
        int has_gap = volume_map_read(front->map, address, count, places);
        result = block_read_start(front->reads, front->files, group->reads[i].tag,
                                  has_gap ? NULL : places, count);
        if (count > front->missed_count) {
            front->missed_address = address;
            front->missed_count = count;
        }
    }
    block_client_send(front->files->client);
    block_client_receive(front->files->client);
    pthread_mutex_unlock(&lock);
    return result;
}

int volume_has_reads(const struct volume_front *front)
{
    return front->reads && front->reads->reads;
}

struct block_read *volume_reads_take(struct volume_front *front)
{
    struct block_queue *queue = front->reads;
    struct block_read *taken = NULL, **end = &taken, *read;
    size_t length = front->out_length;
    if (!volume_has_reads(front))
        return NULL;
    pthread_mutex_lock(&lock);
    while ((read = queue->first) && read->is_intact &&
           (length += (read->count + 1) * BLOCK) <= VOLUME_SERVE_BYTES) { /* a block for the header */
        *end = block_queue_take(queue);
        end = &read->next;
    }
    *end = NULL;
    pthread_mutex_unlock(&lock);
    return taken;
}

int volume_reads_wait(struct volume_front *front, int64_t stop_us)
{
    const struct block_client *client = front->files->client;
    pthread_mutex_lock(&lock);
    int has_finished = front->reads->first != NULL;
    int is_alone = client->reads == front->reads->in_flight; /* or else others would wait, too */
    pthread_mutex_unlock(&lock);
    struct pollfd ready[] = {{connection_socket(front->client), POLLIN, 0}, {client->epoll, POLLIN, 0},
                             {volume_interrupt(), POLLIN, 0}};
    int64_t left_us = volume_interrupt() < 0 ? 0 : (stop_us - now_us()) / 3;
    struct timespec wait = {0, is_alone ? (left_us > WAIT_US ? left_us : WAIT_US) * 1000 : 0};
    return !has_finished && ppoll(ready, 3, &wait, NULL) > 0 && (ready[0].revents || ready[1].revents);
}

void volume_reads_leave(struct volume_front *front)
{
    if (!front->reads || !front->reads->is_polled)
        return;
    pthread_mutex_lock(&lock);
    set_polled(front, 0);
    if (front->reads->first)
        eventfd_write(front->reads->event, 1);
    pthread_mutex_unlock(&lock);
}
