/*
 * Fuzzes the native reader: the decoders of stored values, and both ends of a channel.
 *
 * An input has `struct options`, then the values that the index returns, one after the other, and then
 * what another node sends. All checksums are 0 here, so that damaged values reach the decoders.
 * Besides the sanitizers, it checks that a read delivers exactly its range, that a server's output
 * consists of whole responses, and that nothing stays open. A download that fails within its body is
 * continued, as Python does. test_store_fuzzer.py provides the files.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/timerfd.h>
#include <sys/uio.h>
#include <unistd.h>

#include "kernels/gf256.h"
#include "kernels/rs.h"
#include "store/state.h"

#define REQUIRE(condition) ((condition) ? (void)0 : (fprintf(stderr, "%d: %s\n", __LINE__, #condition), abort()))

enum { SERVE, READ_LOCAL, READ_MIXED, READ_REMOTE, MODE_COUNT };
enum { DEVICES = 4, VALUES_MAX = 64, SUPPLIED_BYTES_MAX = 4096, DELIVERED_BYTES_MAX = 4 << 20 };

/* What happens between two calls for a body. Without an event, a waiting read gets its answer. */
enum { NO_EVENT, TIMEOUT, ANSWER, DISCONNECT, RING_CHANGE, INDEX_REVOKED, TRIM, CANCEL, EVENT_COUNT };

struct options {
    uint8_t mode, version, misses, step;
    uint8_t start, stop; /* in 255ths of the object */
    uint16_t index_size;
    uint8_t events[14];
};

static struct options options;
static struct store_text index_input, network_input;
static void *values[VALUES_MAX];
static size_t value_count, event_count, response_count;

/* These cover all runs, and are printed at the end. */
static uint64_t outcomes[MODE_COUNT][STORE_STATUS_COUNT];
static uint64_t continued[MODE_COUNT][STORE_STATUS_COUNT]; /* what store_continue has returned */
static uint64_t digest; /* of each piece's size and first byte, which tells the blocks apart */

static struct store_device devices[DEVICES];
static struct store_ring ring;
static struct store_cluster cluster = {.devices = devices, .device_count = DEVICES, .rings = &ring, .floor = 1};
static struct store *store;
static struct store_index *shared_index;
static struct store_channel *channel;
static int peer;
static int has_woken_owner, is_index_revoked;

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

/* This process's page faults and disk reads are not part of the input. A page fault would make the reader
 * avoid the index. */
int __wrap_getrusage(int who, struct rusage *usage)
{
    *usage = (struct rusage){0};
    return 0;
}

static void share_index(void)
{
    static _Alignas(8) char environment[256] = "index";
    static const uint8_t flag;
    REQUIRE((shared_index = store_index_new(&(void *){environment}, sizeof(void *), "index", &flag)));
}

static void set_up(void)
{
    borrowed = (struct borrowed){fake_path, fake_begin, fake_renew, fake_end, fake_end, fake_table, fake_get,
                                 fake_cursor, fake_renew_cursor, fake_seek, fake_end, fake_xxh3_64, fake_xxh3_128};
    gf256_init();
    cluster.attention = eventfd(0, EFD_NONBLOCK);
    share_index();
    REQUIRE((store = store_new(&cluster)));
}

/* The other node */

static void handle_wakeups(void)
{
    while (store_poll(store))
        has_woken_owner = 1;
    store_flush(store);
}

static void poll_store(void)
{
    uint32_t device;
    for (struct store_payload *payload; (payload = store_take_fetch(store, &device));) {
        store_fetch(payload);
        store_end_fetch(store, payload);
    }
    handle_wakeups();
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
    static uint8_t filler[WIRE_DATA_BYTES_MAX];
    struct wire_response head;
    if (network_input.size < sizeof head || !channel || channel->is_broken)
        return 0;
    filler[0] = (uint8_t)++response_count;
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
    if (channel) {
        int64_t messages = store_channel_messages(channel);
        REQUIRE((messages < 0) == channel->is_broken && (channel->is_server || messages <= (int64_t)response_count));
        store_channel_close(store, channel);
    }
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

/* Lets the time limit of a waiting read pass, while its disk and the other node do nothing. */
static void time_out(struct store_read *read)
{
    REQUIRE(read->deadline_us);
    read->deadline_us = 1;
    timerfd_settime(store->timer, 0, &(struct itimerspec){.it_value.tv_nsec = 1}, NULL);
    while (poll(&(struct pollfd){store->timer, POLLIN, 0}, 1, -1) < 1)
        continue;
    REQUIRE(poll(&(struct pollfd){store_epoll(store), POLLIN, 0}, 1, 0));
}

/* Applies the next event. Returns 0 if the download is cancelled. */
static int pass_time(struct store_read *read, int is_waiting)
{
    REQUIRE(!is_waiting || channel || store->pool.queued);
    int event = event_count < sizeof options.events ? options.events[event_count++] % EVENT_COUNT : NO_EVENT;
    store_flush(store);
    if (event == ANSWER || (event == NO_EVENT && is_waiting)) {
        await();
    } else if (event == TIMEOUT && is_waiting) {
        time_out(read);
    } else if (event == DISCONNECT) {
        close_channel();
    } else if (event == RING_CHANGE) {
        cluster.epoch++;
        cluster.ring_count = !cluster.ring_count; /* there are none while Python converts the new ones */
    } else if (event == INDEX_REVOKED) {
        store_index_revoke(shared_index);
        is_index_revoked = 1;
    } else if (event == TRIM) {
        store_trim(store);
    }
    handle_wakeups();
    return event != CANCEL;
}

struct download {
    struct store_read *read;
    uint64_t position, stop;
    int is_continued; /* by Python */
};

/* Returns whether the download's caller was woken since the last call: the front as owner, or Python. */
static int take_wakeup(const struct download *download)
{
    int has_attention = !eventfd_read(cluster.attention, &(eventfd_t){0}), has_owner = has_woken_owner;
    has_woken_owner = 0;
    REQUIRE(!download->is_continued || !has_owner);
    return download->is_continued ? has_attention : has_owner;
}

/* Takes pieces until the download ends, fails or is cancelled. Returns the last status. */
static int take_pieces(struct download *download)
{
    int (*next)(struct store_read *, struct store_text *) = download->is_continued ? store_continue : store_next;
    uint64_t limit = download->position + DELIVERED_BYTES_MAX;
    struct store_text piece;
    int status = STORE_READY;
    do {
        int is_asleep = !take_wakeup(download) && status == STORE_WAITING;
        status = next(download->read, &piece);
        take_wakeup(download); /* a fetch that the call has queued is no answer yet */
        continued[options.mode][status] += download->is_continued;
        /* No wakeup is lost. Only a change of the rings ends a wait without one. */
        REQUIRE(!is_asleep || status == STORE_WAITING || (status == STORE_UNAVAILABLE && cluster.epoch));
        if (status == STORE_READY) {
            touch(piece);
            REQUIRE(piece.size && (download->position += piece.size) <= download->stop);
            digest = (digest * 1000003 + piece.size) * 257 + (uint8_t)piece.data[0];
        }
    } while (status < STORE_END && download->position < limit && pass_time(download->read, status == STORE_WAITING));
    REQUIRE(status != STORE_END || download->position == download->stop);
    REQUIRE(status < STORE_END || next(download->read, &piece) == status);
    return status;
}

/* Does what NativeReads.resume does after a failure within a body, if Python cannot open the rest. */
static int resume(struct download *download, const struct store_record *record, int failure)
{
    uint64_t position = download->position;
    if (!pass_time(download->read, 0))
        return failure;
    check_record(record);
    struct store_text manifest = store_manifest(download->read);
    REQUIRE(manifest.size == record->manifest_size_bytes && (!manifest.size || !memcmp(manifest.data, "ATOLLCM", 7)));
    download->is_continued = 1;
    int status = take_pieces(download);
    REQUIRE(status != STORE_LATE);
    REQUIRE(failure == STORE_LATE || (status == failure && download->position == position));
    return status;
}

static int read_body(struct store_read *read, const struct store_record *record)
{
    uint64_t start = record->size_bytes * options.start / 255, stop = record->size_bytes * options.stop / 255;
    struct download download = {read, start, stop, 0};
    store_select(read, start, stop);
    int status = take_pieces(&download);
    return status > STORE_END && download.position > start ? resume(&download, record, status) : status;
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
    response_bytes = event_count = response_count = 0;
    cluster.epoch = 0, cluster.ring_count = 1;
    connect_devices();
    (options.mode == SERVE ? serve : read_object)();
    close_channel();
    poll_store();
    close(peer);
    if (is_index_revoked) {
        store_index_free(shared_index);
        share_index();
        is_index_revoked = 0;
    }
    while (value_count)
        free(values[--value_count]);
    size_t free_count = 0;
    for (const struct store_payload *payload = store->pool.free; payload; payload = payload->next, free_count++)
        REQUIRE(payload->descriptor < 0 && free_count < PAYLOADS_MAX);
    REQUIRE(free_count == PAYLOADS_MAX && store->read_count <= 1 && !store->client.unsent);
    return 0;
}

static void print_counts(uint64_t counts[MODE_COUNT][STORE_STATUS_COUNT])
{
    for (size_t mode = 0; mode < MODE_COUNT; mode++)
        for (size_t status = 0; status < STORE_STATUS_COUNT; status++)
            printf("%llu%c", (unsigned long long)counts[mode][status], status + 1 < STORE_STATUS_COUNT ? ' ' : '\n');
}

__attribute__((destructor)) static void finish(void)
{
    print_counts(outcomes);
    print_counts(continued);
    printf("%llu\n", (unsigned long long)digest);
    if (store)
        store_free(store);
}
