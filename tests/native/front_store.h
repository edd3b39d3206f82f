/* A store for the front's fuzzer. The fuzzer's input decides what it finds, and when it waits or fails. */
#include <sys/eventfd.h>

#include "front/text.h"
#include "store/store.h"

enum { READS_MAX = 2, PIECE_BYTES_MAX = 40000 };

struct store_read {
    void *owner; /* NULL if it is free */
    int is_waiting, is_ready, is_selected;
    uint64_t at, stop;
    char *piece; /* allocated for each piece, so that a late use is noticed */
};

struct store {
    int wakeup;
    struct store_record record;
    struct store_read reads[READS_MAX];
    uint64_t choices;
    int fails, waits; /* whether it does so now and then */
    void (*on_lookup)(const struct store_name *name);
};

static struct store store;

static uint64_t choose(uint64_t below)
{
    store.choices = store.choices * 6364136223846793005u + 1442695040888963407u;
    return (store.choices >> 33) % below;
}

/* Every block of an object differs from the others. */
static char object_byte(uint64_t at)
{
    return (char)((at * 0x9e3779b97f4a7c15u) >> 56);
}

int store_epoll(const struct store *self)
{
    return self->wakeup;
}

void *store_poll(struct store *self)
{
    for (int i = 0; i < READS_MAX; i++) {
        if (self->reads[i].owner && self->reads[i].is_waiting) {
            self->reads[i].is_waiting = 0;
            return self->reads[i].owner;
        }
    }
    eventfd_read(self->wakeup, &(eventfd_t){0});
    return NULL;
}

void store_flush(struct store *self)
{
    for (int i = 0; i < READS_MAX; i++)
        if (self->reads[i].owner && self->reads[i].is_waiting)
            eventfd_write(self->wakeup, 1);
}

struct store_read *store_lookup(struct store *self, const struct store_name *name, void *owner)
{
    self->on_lookup(name);
    for (int i = 0; i < READS_MAX && !(self->fails && !choose(16)); i++) {
        if (!self->reads[i].owner) {
            self->reads[i] = (struct store_read){.owner = owner};
            return &self->reads[i];
        }
    }
    return NULL;
}

static int next_status(struct store_read *read)
{
    check(read->owner, "a closed read is not used");
    if (read->is_waiting || (store.waits && !choose(3))) {
        read->is_waiting = 1;
        return STORE_WAITING;
    }
    return store.fails && !choose(6) ? STORE_END + (int)choose(STORE_STATUS_COUNT - STORE_END) : STORE_READY;
}

int store_result(struct store_read *read, const struct store_record **record)
{
    int status = next_status(read);
    if ((read->is_ready = status == STORE_READY))
        *record = &store.record;
    return status;
}

void store_select(struct store_read *read, uint64_t start, uint64_t stop)
{
    check(read->is_ready && !read->is_selected, "bytes are selected once, after the record");
    check(start < stop && stop <= store.record.size_bytes, "the selection lies within the object");
    *read = (struct store_read){read->owner, 0, 1, 1, start, stop, NULL};
}

int store_next(struct store_read *read, struct store_text *piece)
{
    check(read->is_selected && read->at < read->stop, "only selected bytes are read");
    free(read->piece);
    read->piece = NULL;
    int status = next_status(read);
    if (status != STORE_READY)
        return status;
    uint64_t size = 1 + choose(PIECE_BYTES_MAX);
    size = size < read->stop - read->at ? size : read->stop - read->at;
    read->piece = malloc(size);
    for (uint64_t i = 0; i < size; i++)
        read->piece[i] = object_byte(read->at++);
    *piece = (struct store_text){read->piece, size};
    return STORE_READY;
}

void store_close(struct store_read *read)
{
    check(read->owner, "a read is closed once");
    free(read->piece);
    *read = (struct store_read){0};
}
