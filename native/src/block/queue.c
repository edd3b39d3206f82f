/* The end of a read: its requests are settled, it is verified, and queued for its caller. */
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "block/block.h"
#include "system/clock.h"
#include "volume_log/log.h"

enum { BLOCK = VOLUME_BLOCK_BYTES };

struct block_queue *block_queue_new(void)
{
    struct block_queue *queue = calloc(1, sizeof *queue);
    if (queue && (queue->event = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)) >= 0)
        return queue;
    free(queue);
    return NULL;
}

struct block_read *block_queue_take(struct block_queue *queue)
{
    struct block_read *read = queue->first;
    if (read) {
        queue->first = read->next;
        queue->reads--;
        queue->blocks -= read->count;
    }
    return read;
}

int64_t block_read_age_us(const struct block_read *read)
{
    return now_us() - read->tag.start_us;
}

void block_read_free(struct block_read *read)
{
    free(read);
}

static void discard_finished(struct block_queue *queue)
{
    while (queue->first)
        block_read_free(block_queue_take(queue));
    if (!queue->in_flight)
        free(queue);
}

void block_queue_close(struct block_queue *queue)
{
    close(queue->event);
    queue->event = -1;
    discard_finished(queue);
}

/* The checksum cannot be left to notice: one block in 2^27 has that of zeroes. */
void block_read_fail(struct block_read *read, uint8_t *data, size_t length)
{
    size_t at = (size_t)(data - read->data), first = at / BLOCK;
    memset(read->is_missing + first, 1, (at + length - 1) / BLOCK + 1 - first);
    memset(data, 0, length);
}

static int verify(struct block_read *read)
{
    for (size_t i = 0; i < read->count; i++)
        if (!volume_verify(read->client->level, read->data + i * BLOCK, read->places + i, 1))
            read->is_missing[i] = 1;
    return !memchr(read->is_missing, 1, read->count);
}

void block_read_settle(struct block_read *read)
{
    struct block_queue *queue = read->queue;
    if (--read->unsettled)
        return;
    read->is_intact = read->data && verify(read);
    read->client->reads--;
    queue->in_flight--;
    *(queue->first ? &queue->last->next : &queue->first) = read;
    queue->last = read;
    if (queue->event < 0)
        discard_finished(queue);
    else if (!queue->is_polled && queue->first == read)
        eventfd_write(queue->event, 1);
}
