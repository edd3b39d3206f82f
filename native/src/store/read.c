/* The life of one read; see store.h. */
#include "store/state.h"

static struct store_read *take_read(struct store *store)
{
    struct store_read *read = store->free;
    if (read) {
        store->free = read->next_free;
    } else if (store->read_count < READS_MAX) {
        size_t number = store->read_count++;
        read = &store->reads[number];
        read->store = store;
        read->reader = (struct reader){store->cluster, &store->client, &store->pool, number,
                                       &store->client.calls[number * CALLS_PER_READ], 0, 0};
    }
    return read;
}

struct store_read *store_lookup(struct store *store, const struct store_name *name, void *owner)
{
    struct store_read *read = take_read(store);
    if (!read)
        return NULL;
    read->owner = owner;
    read->trims_left = 2;
    read->has_bytes = 0;
    if ((read->failure = name->container_id.size == STORE_ID_BYTES ? 0 : STORE_UNSUPPORTED))
        return read;
    memcpy(read->container_id, name->container_id.data, STORE_ID_BYTES);
    struct path path;
    path_start(&path, name->account, name->container);
    path_append(&path, name->object);
    lookup_start(&read->lookup, &read->reader, &path, name->policy, name->version);
    return read;
}

/* Keeps a failure, and starts or ends the time limit. */
static int conclude(struct store_read *read, int status)
{
    if (status != STORE_WAITING)
        read->deadline_us = 0;
    else if (!read->deadline_us)
        deadline_start(read->store, read);
    if (status > STORE_END)
        read->failure = status;
    return status;
}

int store_result(struct store_read *read, const struct store_record **record)
{
    int status = read->failure ? read->failure : lookup_result(&read->lookup, &read->reader);
    *record = &read->lookup.record.fields;
    if (!status && !text_equals((*record)->container_id, read->container_id, STORE_ID_BYTES))
        status = STORE_ABSENT; /* it was in an earlier container of this name */
    return conclude(read, status);
}

void store_select(struct store_read *read, uint64_t start, uint64_t stop)
{
    content_open(&read->content, &read->reader, &read->lookup, start, stop, read->store->read_buffers[read->reader.number]);
}

int store_next(struct store_read *read, struct store_text *piece)
{
    int status = read->failure ? read->failure : content_next(&read->content, &read->reader, piece);
    read->has_bytes |= status == STORE_READY;
    return conclude(read, status);
}

int store_continue(struct store_read *read, struct store_text *piece)
{
    read->owner = NULL;
    if (read->failure == STORE_LATE)
        read->failure = 0;
    return store_next(read, piece);
}

struct store_text store_manifest(const struct store_read *read)
{
    return (struct store_text){read->content.stored_manifest, read->content.stored_size};
}

void store_close(struct store_read *read)
{
    struct store *store = read->store;
    body_close(&read->content.body, &read->reader);
    for (size_t i = 0; i < CALLS_PER_READ; i++)
        if (read->reader.calls[i].channel)
            client_cancel(&store->client, &read->reader.calls[i]);
    read->deadline_us = 0;
    read->next_free = store->free;
    store->free = read;
}
