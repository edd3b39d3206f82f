/* See index.h. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "store/borrowed.h"
#include "store/index.h"
#include "system/clock.h"

enum {
    MISS_US_MIN = 100,    /* as in storage/replica/page_cache.py */
    ENVIRONMENT_BYTES = 128 /* LMDB's environment is larger, and has its path in this part */
};

static const char *const TABLE_NAMES[TABLE_COUNT] = {"objects", "inline", "facts", "fragments"};

struct store_index {
    pthread_mutex_t lock; /* held during a snapshot, because any thread may revoke the index */
    void *txn, *cursor;   /* NULL once it is revoked */
    unsigned tables[TABLE_COUNT];
    const volatile uint8_t *flag;
    int64_t began_us;
    long faults;
};

/* Copies memory through a pipe, so that an invalid address is an error and not a crash. */
static int copy_safely(const void *address, void *copy, size_t size)
{
    int ends[2];
    if (size > PIPE_BUF || pipe2(ends, O_CLOEXEC | O_NONBLOCK))
        return 0;
    int is_copied = write(ends[1], address, size) == (ssize_t)size && read(ends[0], copy, size) == (ssize_t)size;
    close(ends[0]);
    close(ends[1]);
    return is_copied;
}

static int is_environment(void *candidate, const char *path)
{
    char copy[PIPE_BUF];
    const char *its_path;
    size_t size = strlen(path) + 1;
    return !((uintptr_t)candidate % sizeof candidate) && copy_safely(candidate, copy, ENVIRONMENT_BYTES) &&
           !borrowed.env_get_path(candidate, &its_path) && copy_safely(its_path, copy, size) &&
           !memcmp(copy, path, size);
}

/*
 * py-lmdb has no function that returns its environment, and the layout of its objects is private. So
 * LMDB is asked for the path of each pointer in the object. Exactly one must have the right one.
 */
static void *find_environment(void *const *words, size_t count, const char *path)
{
    void *found = NULL;
    for (size_t i = 0; i < count; i++) {
        if (!words[i] || !is_environment(words[i], path))
            continue;
        if (found)
            return NULL;
        found = words[i];
    }
    return found;
}

static long major_faults(void)
{
    struct rusage usage;
    return getrusage(RUSAGE_THREAD, &usage) ? 0 : usage.ru_majflt;
}

/* Python has opened the tables, so this only finds their numbers. */
static int open_tables(struct store_index *index)
{
    for (int i = 0; i < TABLE_COUNT; i++)
        if (borrowed.dbi_open(index->txn, TABLE_NAMES[i], 0, &index->tables[i]))
            return 0;
    return !borrowed.cursor_open(index->txn, index->tables[TABLE_OBJECTS], &index->cursor);
}

struct store_index *store_index_new(const void *object, size_t object_size, const char *path,
                                    const uint8_t *flag)
{
    void *environment = find_environment(object, object_size / sizeof(void *), path);
    struct store_index *index = environment ? calloc(1, sizeof *index) : NULL;
    if (!index)
        return NULL;
    pthread_mutex_init(&index->lock, NULL);
    if (borrowed.txn_begin(environment, NULL, LMDB_READ_ONLY, &index->txn) || !open_tables(index)) {
        store_index_free(index);
        return NULL;
    }
    borrowed.txn_reset(index->txn);
    index->flag = flag;
    index->faults = major_faults();
    return index;
}

void store_index_revoke(struct store_index *index)
{
    pthread_mutex_lock(&index->lock);
    if (index->cursor)
        borrowed.cursor_close(index->cursor);
    if (index->txn)
        borrowed.txn_abort(index->txn);
    index->txn = index->cursor = NULL;
    pthread_mutex_unlock(&index->lock);
}

void store_index_free(struct store_index *index)
{
    store_index_revoke(index);
    pthread_mutex_destroy(&index->lock);
    free(index);
}

int index_begin(struct store_device *device)
{
    struct store_index *index = device->index;
    if (!index || !device->is_usable)
        return STORE_UNAVAILABLE;
    if (device->is_cold)
        return STORE_COLD;
    pthread_mutex_lock(&index->lock);
    index->began_us = now_us();
    /* Python follows a compaction, or enlarges the map, and then shares the index anew. */
    if (index->txn && !*index->flag && !borrowed.txn_renew(index->txn))
        return STORE_READY;
    pthread_mutex_unlock(&index->lock);
    return STORE_UNAVAILABLE;
}

void index_end(struct store_device *device)
{
    struct store_index *index = device->index;
    borrowed.txn_reset(index->txn);
    pthread_mutex_unlock(&index->lock);
    int64_t took_us = now_us() - index->began_us;
    if (took_us <= MISS_US_MIN)
        return;
    long faults = major_faults();
    if (faults != index->faults) {
        index->faults = faults;
        device->is_cold = 1;
        device->miss_us = took_us;
    }
}

static int convert(int error, struct lmdb_value found, struct store_text *value)
{
    *value = (struct store_text){found.data, found.size};
    return !error ? STORE_READY : error == LMDB_NOT_FOUND ? STORE_ABSENT : STORE_DAMAGED;
}

int index_get(struct store_index *index, int table, struct store_text key, struct store_text *value)
{
    struct lmdb_value sought = {key.size, key.data}, found = {0};
    int error = borrowed.get(index->txn, index->tables[table], &sought, &found);
    return convert(error, found, value);
}

int index_seek(struct store_index *index, struct store_text *key, struct store_text *value)
{
    struct lmdb_value sought = {key->size, key->data}, found = {0};
    int error = borrowed.cursor_renew(index->txn, index->cursor);
    if (!error)
        error = borrowed.cursor_get(index->cursor, &sought, &found, LMDB_SET_RANGE);
    *key = (struct store_text){sought.data, sought.size};
    return convert(error, found, value);
}
