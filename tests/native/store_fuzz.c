/*
 * Fuzzes the native reader: the decoders of stored values, and both ends of a channel.
 *
 * An input has `struct options`, then the values that the index returns, one after the other, and then
 * what another node sends. All checksums are 0 here, so that damaged values reach the decoders.
 * Besides the sanitizers, it checks that a read delivers exactly its range, that a server's output
 * consists of whole responses, and that nothing stays open. test_store_fuzzer.py provides the files.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <unistd.h>

#include "kernels/gf256.h"
#include "kernels/rs.h"
#include "store/state.h"

#define REQUIRE(condition) ((condition) ? (void)0 : (fprintf(stderr, "%d: %s\n", __LINE__, #condition), abort()))

enum { SERVE, READ_LOCAL, READ_MIXED, READ_REMOTE, MODE_COUNT };
enum { DEVICES = 4, VALUES_MAX = 64, SUPPLIED_BYTES_MAX = 4096, DELIVERED_BYTES_MAX = 4 << 20 };

struct options {
    uint8_t mode, version, misses, step;
    uint8_t start, stop; /* in 255ths of the object */
    uint16_t index_size;
};

static struct options options;
static struct store_text index_input, network_input;
static void *values[VALUES_MAX];
static size_t value_count;
static uint64_t outcomes[MODE_COUNT][STORE_STATUS_COUNT];

static struct store_device devices[DEVICES];
static struct store_ring ring;
static struct store_cluster cluster = {.devices = devices, .device_count = DEVICES, .rings = &ring, .ring_count = 1, .floor = 1};
static struct store *store;
static struct store_index *shared_index;
static struct store_channel *channel;
static int peer;

static struct store_text take(struct store_text *input, size_t size)
{
    struct store_text taken = {input->data, min_size(size, input->size)};
    *input = (struct store_text){input->data + taken.size, input->size - taken.size};
    return taken;
}

/* LMDB and xxHash */

/* An entry has its key's part, or 255 if it is absent; a size of 16 bits; and the value. */
static int next_value(struct lmdb_value *value, char *part)
{
    struct store_text head = take(&index_input, 3);
    if (head.size < 3 || (*part = head.data[0]) == (char)255 || value_count == VALUES_MAX)
        return LMDB_NOT_FOUND;
    struct store_text data = take(&index_input, (uint8_t)head.data[1] | (size_t)(uint8_t)head.data[2] << 8);
    values[value_count] = memcpy(malloc(data.size), data.data, data.size); /* so that its ends are guarded */
    *value = (struct lmdb_value){data.size, values[value_count++]};
    return 0;
}

static int fake_get(void *txn, unsigned table, struct lmdb_value *key, struct lmdb_value *value)
{
    return next_value(value, &(char){0});
}

static int fake_seek(void *cursor, struct lmdb_value *key, struct lmdb_value *value, int operation)
{
    static char found[STORE_PREFIX_BYTES + 1];
    *key = (struct lmdb_value){sizeof found, memcpy(found, key->data, sizeof found)};
    return next_value(value, &found[STORE_PREFIX_BYTES]);
}

static volatile uint8_t sink;

static uint64_t fake_xxh3_64(const void *data, size_t size, uint64_t seed)
{
    if (size)
        sink = ((const uint8_t *)data)[0] ^ ((const uint8_t *)data)[size - 1];
    return 0;
}

static struct xxh3_128 fake_xxh3_128(const void *data, size_t size, uint64_t seed)
{
    return (struct xxh3_128){fake_xxh3_64(data, size, seed), 0};
}

static int fake_path(void *env, const char **path) { return *path = env, 0; }
static int fake_begin(void *env, void *parent, unsigned flags, void **txn) { return *txn = env, 0; }
static int fake_cursor(void *txn, unsigned table, void **cursor) { return *cursor = txn, 0; }
static int fake_table(void *txn, const char *name, unsigned flags, unsigned *table) { return 0; }
static int fake_renew(void *txn) { return 0; }
static int fake_renew_cursor(void *txn, void *cursor) { return 0; }
static void fake_end(void *handle) {}

/* The level is the portable one, because vector code takes long to compile with sanitizers. */
void rs_avx2(const struct rs_group *group) { abort(); }
void rs_avx512(const struct rs_group *group) { abort(); }

ssize_t __real_preadv2(int descriptor, const struct iovec *parts, int count, off_t offset, int flags);

/* Two bits of `misses` decide each non-blocking read. */
ssize_t __wrap_preadv2(int descriptor, const struct iovec *parts, int count, off_t offset, int flags)
{
    int miss = flags ? options.misses & 3 : 0;
    if (flags)
        options.misses = (uint8_t)(options.misses >> 2 | miss << 6);
    errno = miss == 2 ? EAGAIN : EOPNOTSUPP;
    return miss >= 2 ? -1 : __real_preadv2(descriptor, parts, count, offset, 0);
}

static void set_up(void)
{
    static _Alignas(8) char environment[256] = "index";
    static const uint8_t flag;
    borrowed = (struct borrowed){fake_path, fake_begin, fake_renew, fake_end, fake_end, fake_table, fake_get,
                                 fake_cursor, fake_renew_cursor, fake_seek, fake_end, fake_xxh3_64, fake_xxh3_128};
    gf256_init();
    cluster.attention = eventfd(0, EFD_NONBLOCK);
    REQUIRE((shared_index = store_index_new(&(void *){environment}, sizeof(void *), "index", &flag)));
    REQUIRE((store = store_new(&cluster)));
}

/* The other node */

static void poll_store(void)
{
    uint32_t device;
    for (struct store_payload *payload; (payload = store_take_fetch(store, &device));) {
        store_fetch(payload);
        store_end_fetch(store, payload);
    }
    while (store_poll(store))
        continue;
    store_flush(store);
    for (size_t i = 0; i < DEVICES; i++)
        devices[i].is_cold = 0; /* a page fault of this process is no part of the input */
}

static struct wire_response response;
static size_t response_bytes;

/* Takes all output. That of a server must be responses. Returns whether there was any. */
static int drain(void)
{
    static uint8_t data[256 * 1024];
    ssize_t size = recv(peer, data, sizeof data, MSG_DONTWAIT);
    for (size_t at = 0; options.mode == SERVE && (ssize_t)at < size;) {
        int is_head = response_bytes < sizeof response;
        size_t count = min_size((size_t)size - at, sizeof response + (is_head ? 0 : response.size) - response_bytes);
        if (is_head)
            memcpy((char *)&response + response_bytes, data + at, count);
        at += count;
        if ((response_bytes += count) < sizeof response)
            break;
        REQUIRE(response.call < CALLS_MAX && response.size <= WIRE_DATA_BYTES_MAX && response.status < STORE_STATUS_COUNT);
        REQUIRE(!response.status || (response.status > STORE_END && !response.size));
        if (response_bytes == sizeof response + response.size) {
            outcomes[SERVE][response.status]++;
            response_bytes = 0;
        }
    }
    return size > 0;
}

static void feed(const void *data, size_t size, size_t step)
{
    for (size_t at = 0; at < size && !channel->is_broken;) {
        ssize_t sent = send(peer, (const char *)data + at, min_size(size - at, step), MSG_DONTWAIT | MSG_NOSIGNAL);
        at += sent > 0 ? (size_t)sent : 0;
        poll_store();
        if (sent <= 0)
            drain();
    }
}

static size_t step_bytes(void)
{
    return options.step < 32 ? SIZE_MAX : options.step;
}

/* Sends one response. Its serial is relative to that of its call, and large data is made up. */
static int feed_response(void)
{
    static const uint8_t filler[WIRE_DATA_BYTES_MAX];
    struct wire_response head;
    if (network_input.size < sizeof head || channel->is_broken)
        return 0;
    memcpy(&head, take(&network_input, sizeof head).data, sizeof head);
    head.serial += store->client.calls[head.call % CALLS_MAX].serial;
    feed(&head, sizeof head, step_bytes());
    if (head.size > SUPPLIED_BYTES_MAX) {
        feed(filler, min_size(head.size, sizeof filler), SIZE_MAX);
    } else {
        struct store_text data = take(&network_input, head.size);
        feed(data.data, data.size, step_bytes());
    }
    return 1;
}

/* Scenarios */

static void close_channel(void)
{
    if (channel)
        store_channel_close(store, channel);
    for (size_t i = 0; i < DEVICES; i++)
        REQUIRE(!devices[i].channels[STORE_RECORDS] && !devices[i].channels[STORE_PAYLOADS]);
    channel = NULL;
}

static void await(void)
{
    store_flush(store);
    if (store->pool.queued)
        poll_store();
    else if (!feed_response())
        close_channel();
}

static void touch(struct store_text text)
{
    static char copy[256 * 1024];
    REQUIRE(text.size <= sizeof copy);
    memcpy(copy, text.data, text.size);
}

static void check_record(const struct store_record *record)
{
    const struct store_text *texts = &record->account;
    const char *start = record->packed.data, *end = start + record->packed.size;
    for (; texts <= &record->content_type; texts++)
        REQUIRE(texts->data >= start && texts->data + texts->size <= end);
    for (size_t i = 0; i < record->metadata_count + record->system_count; i++) {
        const struct store_pair *pair = i < record->metadata_count ? &record->metadata[i] : &record->system[i - record->metadata_count];
        REQUIRE(pair->name.data >= start && pair->value.data + pair->value.size <= end);
    }
}

static int read_body(struct store_read *read, const struct store_record *record)
{
    uint64_t start = record->size_bytes * options.start / 255, stop = record->size_bytes * options.stop / 255, size = 0;
    struct store_text piece;
    int status;
    store_select(read, start, stop);
    while ((status = store_next(read, &piece)) < STORE_END && size < DELIVERED_BYTES_MAX) {
        if (status == STORE_WAITING) {
            REQUIRE(channel || store->pool.queued);
            await();
            continue;
        }
        touch(piece);
        REQUIRE(piece.size && start + (size += piece.size) <= stop);
    }
    REQUIRE(status != STORE_END || start + size == stop);
    REQUIRE(status < STORE_END || store_next(read, &piece) == status);
    return status;
}

static void read_object(void)
{
    static const char id[STORE_ID_BYTES];
    const struct store_text versions[] = {{"", 0}, {"null", 4}, {id, sizeof id}};
    struct store_name name = {{"a", 1}, {"c", 1}, {id, sizeof id}, {"o", 1}, versions[options.version % 3], 0};
    struct store_read *read = store_lookup(store, &name, &name);
    const struct store_record *record;
    int status;
    while ((status = store_result(read, &record)) == STORE_WAITING) {
        REQUIRE(channel);
        await();
    }
    if (!status) {
        check_record(record);
        status = read_body(read, record);
    }
    outcomes[options.mode][status]++;
    store_close(read);
}

static void serve(void)
{
    feed(network_input.data, network_input.size, step_bytes());
    for (int i = 0; i < 64 && (poll_store(), drain() || store->pool.queued); i++)
        continue;
}

static void connect_devices(void)
{
    static const uint16_t NUMBERS[DEVICES] = {0, 3, 1, 2}; /* so fragments 0 and 2 are chosen, and 1 is decoded */
    int ends[2];
    REQUIRE(!socketpair(AF_UNIX, SOCK_STREAM, 0, ends));
    struct connection *connection = connection_new(ends[0]);
    REQUIRE((channel = store_channel_open(store, connection, options.mode == SERVE)));
    connection_free(connection);
    close(ends[0]);
    peer = ends[1];
    ring = (struct store_ring){0, {1, options.mode == READ_LOCAL ? 1 : 3, NUMBERS}, {1, DEVICES, NUMBERS}};
    for (size_t i = 0; i < DEVICES; i++) {
        int is_local = options.mode <= READ_LOCAL || (options.mode == READ_MIXED && !i);
        struct store_meter meter = {.rank = i == 3 ? 9 : i, .patience_us = 3600e6};
        devices[i] = (struct store_device){.is_usable = 1, .meters = {meter, meter}, .folder = "payload"};
        if (is_local)
            devices[i].index = shared_index;
        else
            devices[i].channels[STORE_RECORDS] = devices[i].channels[STORE_PAYLOADS] = channel;
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < sizeof options)
        return 0;
    if (!store)
        set_up();
    network_input = (struct store_text){(const char *)data, size};
    memcpy(&options, take(&network_input, sizeof options).data, sizeof options);
    index_input = take(&network_input, options.index_size);
    options.mode %= MODE_COUNT;
    response_bytes = 0;
    connect_devices();
    (options.mode == SERVE ? serve : read_object)();
    close_channel();
    poll_store();
    close(peer);
    while (value_count)
        free(values[--value_count]);
    size_t free_count = 0;
    for (const struct store_payload *payload = store->pool.free; payload; payload = payload->next, free_count++)
        REQUIRE(payload->descriptor < 0 && free_count < PAYLOADS_MAX);
    REQUIRE(free_count == PAYLOADS_MAX && store->read_count <= 1 && !store->client.unsent);
    return 0;
}

__attribute__((destructor)) static void report(void)
{
    for (size_t mode = 0; mode < MODE_COUNT; mode++)
        for (size_t status = 0; status < STORE_STATUS_COUNT; status++)
            printf("%llu%c", (unsigned long long)outcomes[mode][status], status + 1 < STORE_STATUS_COUNT ? ' ' : '\n');
}
