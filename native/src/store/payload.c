/* See payload.h. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "store/cluster.h"
#include "store/payload.h"
#include "system/clock.h"
#include "system/page_cache.h"

enum { NEW, LOCATED, OPENED, MEASURED, READABLE };

enum {
    TAIL_BYTES = 40,
    DESCRIPTION_BYTES_MAX = 64 * 1024,
    WHOLE_BYTES_MAX = 128 * 1024, /* a smaller image is read at once, and needs no pin */
    FETCH_BYTES = 2 * 1024 * 1024,
    FETCHES_MAX = 32, /* for one device, because a disk that hangs keeps them */
    FETCH_REPEATS_MAX = 3,
    FETCHED_US_MAX = 1000 * 1000 /* for so long, what was fetched is assumed to be in memory */
};

void payload_pool_init(struct payload_pool *pool, struct store_cluster *cluster, uint8_t *buffers)
{
    pool->cluster = cluster;
    for (size_t i = PAYLOADS_MAX; i--;) {
        pool->payloads[i] = (struct store_payload){pool->free, pool, buffers + i * PAYLOAD_BUFFER_BYTES, .descriptor = -1};
        pool->free = &pool->payloads[i];
    }
}

struct store_payload *payload_new(struct payload_pool *pool, uint32_t device, const struct payload_key *key,
                                  uint64_t size)
{
    struct store_payload *payload = pool->free;
    if (payload) {
        pool->free = payload->next;
        *payload = (struct store_payload){
            NULL, pool, payload->buffer, .trims_left = 2, .key = *key, .device = device, .size = size, .descriptor = -1};
    }
    return payload;
}

static void close_file(struct store_payload *payload)
{
    if (payload->descriptor >= 0)
        close(payload->descriptor);
    payload->descriptor = -1;
}

void payload_close(struct store_payload *payload)
{
    payload->is_closed = 1;
    if (payload->is_fetching)
        return;
    close_file(payload);
    payload->next = payload->pool->free;
    payload->pool->free = payload;
}

/* Fetches */

static int is_disk_busy(const struct store_payload *payload)
{
    const struct payload_pool *pool = payload->pool;
    if (pool->fetches < FETCHES_MAX)
        return 0;
    size_t fetches = 0;
    for (size_t i = 0; i < PAYLOADS_MAX; i++)
        fetches += pool->payloads[i].is_fetching && pool->payloads[i].device == payload->device;
    return fetches >= FETCHES_MAX;
}

static int queue_fetch(struct store_payload *payload, uint64_t offset, uint64_t size)
{
    struct payload_pool *pool = payload->pool;
    payload->fetch_repeats = offset == payload->fetch_offset ? payload->fetch_repeats + 1 : 1;
    if (!payload->has_delivered && (is_disk_busy(payload) || payload->fetch_repeats > FETCH_REPEATS_MAX))
        return STORE_COLD;
    payload->fetch_offset = offset;
    payload->fetch_size = size;
    payload->is_fetching = 1;
    pool->fetches++;
    payload->queued_us = payload->queued_us ? payload->queued_us : now_us();
    payload->next = pool->queued;
    pool->queued = payload;
    cluster_call_python(pool->cluster);
    return STORE_WAITING;
}

void store_fetch(struct store_payload *payload)
{
    if (payload->descriptor < 0 && (payload->descriptor = page_cache_open(payload->path, 1)) < 0)
        payload->fetch_failure = errno == ENOENT ? STORE_ABSENT : STORE_UNAVAILABLE;
    else if (!page_cache_fill(payload->descriptor, payload->fetch_offset, payload->fetch_size))
        payload->fetch_failure = STORE_UNAVAILABLE;
    else if (payload->stage == READABLE && !payload->place.is_packed) /* while these bytes are sent */
        page_cache_request(payload->descriptor, payload->fetch_offset + payload->fetch_size, FETCH_BYTES);
}

int payload_end_fetch(struct store_payload *payload)
{
    payload->is_fetching = 0;
    payload->pool->fetches--;
    payload->fetched_us = now_us();
    payload->failure = payload->fetch_failure;
    if (!payload->is_closed)
        return 1;
    payload_close(payload);
    return 0;
}

static int was_fetched(const struct store_payload *payload, uint64_t offset, size_t size)
{
    return payload->fetched_us && now_us() - payload->fetched_us < FETCHED_US_MAX &&
           offset >= payload->fetch_offset && offset + size <= payload->fetch_offset + payload->fetch_size;
}

/* Reads a part of the image. */
static int read_image(struct store_payload *payload, uint64_t at, size_t size, uint8_t *data)
{
    uint64_t offset = payload->place.offset + at;
    long before = page_cache_input();
    int error = page_cache_read(payload->descriptor, data, size, offset, 0);
    payload->pool->cluster->read_ahead += page_cache_input() - before;
    /* If memory is so short that fetched pages never stay, the only way to go on is to wait here. */
    int is_starved = error == EAGAIN && payload->has_delivered && payload->fetch_repeats >= FETCH_REPEATS_MAX;
    if ((error == EOPNOTSUPP || is_starved) && was_fetched(payload, offset, size))
        error = page_cache_read(payload->descriptor, data, size, offset, 1);
    if (error == EAGAIN || error == EOPNOTSUPP)
        return queue_fetch(payload, offset, min_size(FETCH_BYTES, payload->place.image_bytes - at));
    return !error ? STORE_READY : error == ENODATA ? STORE_DAMAGED : STORE_UNAVAILABLE;
}

/* The stages of opening */

static char *write_hex(char *text, const uint8_t *data, size_t size)
{
    for (size_t i = 0; i < size; i++) {
        *text++ = "0123456789abcdef"[data[i] >> 4];
        *text++ = "0123456789abcdef"[data[i] & 15];
    }
    *text = 0;
    return text;
}

static int locate(struct store_payload *payload, struct store_device *device)
{
    const struct payload_key *key = &payload->key;
    int status = entries_locate(device, key, payload->size, &payload->place, payload->buffer, PAYLOAD_BUFFER_BYTES);
    if (status)
        return status;
    if (payload->place.is_in_index) {
        payload->whole = payload->buffer + SUM_BYTES;
        return STORE_READY;
    }
    char *end = stpcpy(payload->path, device->folder);
    if (payload->place.is_packed) {
        write_hex(stpcpy(end, "/packs/"), payload->place.pack, PACK_ID_BYTES);
    } else {
        end = write_hex(stpcpy(end, "/"), &key->id[4], 1);
        end = write_hex(stpcpy(end, "/"), key->id, STORE_ID_BYTES);
        write_hex(end, &key->fragment, key->fragment != WHOLE_COPY);
    }
    return STORE_READY;
}

static int open_file(struct store_payload *payload)
{
    if (payload->descriptor >= 0 || (payload->descriptor = page_cache_open(payload->path, 0)) >= 0)
        return STORE_READY;
    if (errno != EAGAIN)
        return errno == ENOENT ? STORE_ABSENT : STORE_UNAVAILABLE;
    uint64_t skipped = payload->size <= FETCH_BYTES ? 0 : payload->size;
    uint64_t end = payload->size + blocks_of(payload->size) * SUM_BYTES + 4096; /* with a usual description */
    return queue_fetch(payload, payload->place.offset + skipped, end - skipped);
}

/*
 * Compaction turns a pack's dead entries into holes, unless they are pinned. So an entry that is
 * still live after it was pinned keeps its bytes until the file is closed.
 */
static int measure_or_pin(struct store_payload *payload, struct store_device *device)
{
    struct place *place = &payload->place;
    if (!place->is_packed) {
        struct stat status;
        if (fstat(payload->descriptor, &status))
            return STORE_UNAVAILABLE;
        place->image_bytes = (uint64_t)status.st_size;
    }
    if (!place->is_packed || place->image_bytes <= WHOLE_BYTES_MAX)
        return STORE_READY;
    struct flock pin = {F_RDLCK, SEEK_SET, (off_t)place->offset, (off_t)place->image_bytes, 0};
    return fcntl(payload->descriptor, F_OFD_SETLK, &pin) ? STORE_UNAVAILABLE : entries_confirm(device, &payload->key, place);
}

static int read_trailer(struct store_payload *payload)
{
    uint64_t total = payload->place.image_bytes, size = payload->size;
    uint64_t least = size + blocks_of(size) * SUM_BYTES + TAIL_BYTES;
    if (total < least || total - least > DESCRIPTION_BYTES_MAX)
        return STORE_DAMAGED;
    uint64_t skipped = total <= WHOLE_BYTES_MAX ? 0 : size;
    if (total - skipped > PAYLOAD_BUFFER_BYTES)
        return STORE_UNSUPPORTED;
    int status = read_image(payload, skipped, total - skipped, payload->buffer);
    if (status)
        return status;
    const uint8_t *trailer = payload->buffer + (size - skipped), *checksum = payload->place.checksum;
    size_t covered = total - size - DIGEST_BYTES;
    if (memcmp(trailer + covered, checksum, DIGEST_BYTES) || !has_digest(trailer, covered, 0, checksum))
        return STORE_DAMAGED;
    if (skipped)
        return STORE_READY;
    close_file(payload);
    payload->whole = payload->buffer;
    return are_blocks_intact(payload->whole, size, trailer) ? STORE_READY : STORE_DAMAGED;
}

static int run_stage(struct store_payload *payload, struct store_device *device)
{
    switch (payload->stage) {
    case NEW:
        return locate(payload, device);
    case LOCATED:
        return open_file(payload);
    case OPENED:
        return measure_or_pin(payload, device);
    default:
        return read_trailer(payload);
    }
}

static int prepare(struct store_payload *payload)
{
    struct store_device *device = cluster_device(payload->pool->cluster, payload->device);
    /* Even if its first piece is cached: after that it is never declined, so a hung disk would keep it. */
    int status = payload->stage == NEW && is_disk_busy(payload) ? STORE_COLD : STORE_READY;
    while (!status && payload->stage != READABLE)
        if (!(status = device ? run_stage(payload, device) : STORE_UNAVAILABLE))
            payload->stage = payload->whole ? READABLE : payload->stage + 1;
    return status;
}

static int read_blocks(struct store_payload *payload, uint64_t offset, size_t size, uint8_t *data, uint8_t *sums)
{
    if (payload->whole) {
        memcpy(data, payload->whole + offset, size);
        for (size_t at = 0; sums && at < size; at += BLOCK_BYTES, sums += SUM_BYTES)
            write_sum(data + at, min_size(size - at, BLOCK_BYTES), 0, sums);
        return STORE_READY;
    }
    const uint8_t *table = payload->buffer + offset / BLOCK_BYTES * SUM_BYTES;
    int status = read_image(payload, offset, size, data);
    if (status)
        return status;
    if (!sums)
        return are_blocks_intact(data, size, table) ? STORE_READY : STORE_DAMAGED;
    memcpy(sums, table, blocks_of(size) * SUM_BYTES);
    return STORE_READY;
}

static void measure(struct store_payload *payload)
{
    struct store_device *device = cluster_device(payload->pool->cluster, payload->device);
    if (device) {
        device->meters[STORE_PAYLOADS].answers++;
        device->meters[STORE_PAYLOADS].wait_us = payload->queued_us ? payload->fetched_us - payload->queued_us : 0;
    }
    payload->queued_us = 0;
}

int payload_read(struct store_payload *payload, uint64_t offset, size_t size, uint8_t *data, uint8_t *sums)
{
    if (payload->is_fetching)
        return STORE_WAITING;
    if (payload->failure)
        return payload->failure;
    if (payload->size >> 50 || offset % BLOCK_BYTES || offset > payload->size || size > payload->size - offset ||
        (size % BLOCK_BYTES && offset + size != payload->size))
        return STORE_UNSUPPORTED;
    int status = prepare(payload);
    if (!status)
        status = read_blocks(payload, offset, size, data, sums);
    if (!status)
        measure(payload);
    payload->has_delivered |= !status;
    if (status != STORE_WAITING)
        payload->failure = status;
    return status;
}
