/*
 * Seeded fuzzers of the volumes' core, built with sanitizers and run by test_volume_fuzzers.py.
 *
 *   nbd   sends requests, most of them valid, in arbitrary pieces. Checks each answer against a model.
 *   log   opens damaged and forged entries, and applies them to a map with arbitrary stored pages.
 *
 * block_fuzz.h has the others.
 */
#define _GNU_SOURCE
#include <endian.h>

#include "block_fuzz.h"
#include "device_fuzz.h"

enum {
    BLOCKS = 2048,
    BUFFER_BYTES = VOLUME_SERVE_BYTES + BLOCK, /* as native/volume.py allocates */
    DATA_OFFSET = BLOCK + VOLUME_SEGMENT_BLOCKS * VOLUME_ENTRY_BYTES,
    SEGMENT = 5,
    REQUEST_BYTES = 28,
    BATCH_MAX = 400,
    ENTRIES = 64
};

struct request {
    uint32_t magic;
    uint16_t flags, command;
    uint64_t cookie, offset;
    uint32_t length;
} __attribute__((packed));

struct session {
    struct volume_front front;
    int client;
    uint8_t model[BLOCKS]; /* the byte that fills each block */
    struct request batch[BATCH_MAX];
    uint8_t stream[4 * BUFFER_BYTES], answers[4 * BUFFER_BYTES];
    size_t stream_length, answers_length;
};

/* Drains the client's socket, and then what the server could not send. */
static void collect(struct session *s)
{
    ssize_t got;
    while ((got = recv(s->client, s->answers + s->answers_length,
                       sizeof s->answers - s->answers_length, MSG_DONTWAIT)) > 0)
        s->answers_length += (size_t)got;
    need(s->answers_length + s->front.out_length < sizeof s->answers, "answers without end");
    memcpy(s->answers + s->answers_length, s->front.out, s->front.out_length);
    s->answers_length += s->front.out_length;
    s->front.out_length = 0;
}

/* Answers the reads that the server has left to its caller, as far as check_answers looks. */
static void answer_reads(struct session *s)
{
    for (struct block_read *read; (read = block_queue_take(s->front.reads)); block_read_free(read)) {
        uint8_t *at = s->answers + s->answers_length;
        size_t header = s->front.has_chunks ? 28 : 16;
        s->answers_length += header + read->count * BLOCK;
        need(read->is_intact && s->answers_length < sizeof s->answers, "a read failed");
        memcpy(at, &(uint32_t){htobe32(s->front.has_chunks ? 0x668e33ef : 0x67446698)}, 4);
        memcpy(at + 8, &(uint64_t){htobe64(read->tag.cookie)}, 8);
        volume_decrypt(s->front.cipher, read->places, read->count, read->data);
        memcpy(at + header, read->data, read->count * BLOCK);
    }
}

/* Sends the stream in pieces. Returns whether the server has left a request to its caller. */
static int converse(struct session *s)
{
    int budget_us = 50;
    for (size_t sent = 0, idle = 0; idle < 3;) {
        size_t left = s->stream_length - sent, piece = 1 + draw(draw(3) ? 200000 : 64);
        ssize_t done = send(s->client, s->stream + sent, piece < left ? piece : left, MSG_DONTWAIT);
        size_t before = s->answers_length + s->front.received_length;
        sent += done > 0 ? (size_t)done : 0;
        s->front.slice_bytes = draw(2) ? 0 : draw(draw(2) ? 3 : 600) * BLOCK;
        int outcome = volume_serve(0, &s->front, budget_us);
        need(outcome != VOLUME_FAILED && outcome != VOLUME_GONE, "the server gave up");
        need(s->front.flush_count <= VOLUME_FLUSHES, "too many flushes");
        need(s->front.index <= s->front.blocks, "the segment overflows");
        collect(s);
        answer_reads(s);
        if (outcome == VOLUME_OTHER)
            return 1;
        uint8_t byte;
        int is_drained = !left && recv(connection_socket(s->front.client), &byte, 1, MSG_DONTWAIT | MSG_PEEK) < 0;
        int is_unchanged = before == s->answers_length + s->front.received_length && !s->front.sliced_bytes;
        idle = is_drained && is_unchanged && !s->front.reads->reads ? idle + 1 : 0;
        /* Under ASan a call may need more time to get to its socket, but an idle one spins it away. */
        budget_us = is_unchanged && !is_drained ? 2 * budget_us : 50;
        need(budget_us < 10000000, "the server receives no more");
    }
    return 0;
}

static void add_request(struct session *s, size_t i, uint16_t command, uint64_t first, uint64_t count)
{
    struct request *request = &s->batch[i];
    *request = (struct request){htobe32(0x25609513), htobe16(command == 1 && !draw(8)),
                                htobe16(command), i, htobe64(first * BLOCK),
                                htobe32((uint32_t)(count * BLOCK))};
    memcpy(s->stream + s->stream_length, request, sizeof *request);
    s->stream_length += sizeof *request;
    for (uint64_t k = 0; command == 1 && k < count; k++, s->stream_length += BLOCK)
        memset(s->stream + s->stream_length, s->model[first + k] = (uint8_t)draw(256), BLOCK);
}

/* A batch only reads or only writes, because NBD does not order the requests that are in flight. */
static void add_batch(struct session *s, uint16_t command)
{
    size_t count = 1 + draw(draw(6) ? 8 : BATCH_MAX), budget = VOLUME_SERVE_BYTES / BLOCK * 2;
    s->stream_length = s->answers_length = 0;
    for (size_t i = 0; i < count; i++) {
        uint64_t blocks = draw(60) ? 1 + draw(draw(20) ? 3 : 100) : VOLUME_SERVE_BYTES / BLOCK - draw(2);
        int is_flush = blocks > budget || !draw(5);
        budget -= is_flush ? 0 : blocks;
        add_request(s, i, is_flush ? 3 : command, is_flush ? 0 : draw(BLOCKS - blocks + 1),
                    is_flush ? 0 : blocks);
    }
}

static void check_answers(const struct session *s)
{
    for (const uint8_t *at = s->answers; at < s->answers + s->answers_length; checked++) {
        uint32_t magic;
        uint64_t cookie;
        memcpy(&magic, at, sizeof magic);
        memcpy(&cookie, at + 8, sizeof cookie);
        need(cookie < BATCH_MAX, "an answer to no request");
        const struct request *request = &s->batch[cookie];
        int is_chunk = !request->command && s->front.has_chunks;
        need(be32toh(magic) == (is_chunk ? 0x668e33ef : 0x67446698), "an answer's magic is wrong");
        at += is_chunk ? 28 : 16;
        for (size_t k = 0; !request->command && k < be32toh(request->length) / BLOCK; k++, at += BLOCK) {
            uint8_t byte = s->model[be64toh(request->offset) / BLOCK + k];
            need(at[0] == byte && !memcmp(at, at + 1, BLOCK - 1), "a read returned other data");
        }
    }
}

static void damage(struct session *s)
{
    struct request request;
    memcpy(&request, s->stream, sizeof request);
    if (draw(2))
        request.offset = htobe64(draw(2) ? edge() : (uint64_t)BLOCKS * BLOCK - draw(3) * BLOCK);
    if (draw(2))
        request.length = htobe32((uint32_t)edge());
    memcpy(s->stream, &request, sizeof request);
    for (uint64_t times = draw(4); times; times--)
        s->stream[draw(draw(2) ? REQUEST_BYTES : s->stream_length)] ^= (uint8_t)(1 << draw(8));
    if (!draw(4))
        s->stream_length = 1 + draw(s->stream_length);
}

static void fuzz_nbd(void)
{
    static struct session session, *s = &session;
    struct volume_counters counters = {0};
    uint64_t watermark[2], beyond[BLOCKS];
    int sockets[2];
    struct device *device = open_device(1);
    need(!socketpair(AF_UNIX, SOCK_STREAM, 0, sockets), "no descriptors");
    struct block_file file = device_file(device, (int)draw(2), 0);
    struct block_location location = {SEGMENT, 1, &file, 1 << 30, 1 << 30, .offset = DATA_OFFSET};
    block_table_add(&device->table, &location);
    memset(s->model, 0, sizeof s->model);
    s->client = sockets[0];
    s->front = (struct volume_front){
        .map = volume_map_new(0), .files = &device->table, .reads = block_queue_new(),
        .size_bytes = (uint64_t)BLOCKS * BLOCK,
        .data_offset = DATA_OFFSET, .client = connection_new(sockets[1]), .has_chunks = (int)draw(2),
        .log = device->file, .segment = SEGMENT, .blocks = draw(2) ? 3000 : 1 + (uint32_t)draw(200),
        .key = draw(0), .watermark = watermark, .received = malloc(BUFFER_BYTES),
        .out = malloc(BUFFER_BYTES), .may_sync = !draw(16), .counters = &counters};
    struct volume_limits limits = {.buckets = {{(double)edge(), (double)draw(3), 0, 1, 1, (int)draw(2)}}};
    int mirror[2]; /* answers with a few arbitrary bytes */
    need(!socketpair(AF_UNIX, SOCK_STREAM, 0, mirror) && write(mirror[0], &seed, draw(9)) >= 0, "no mirror");
    struct connection *line = connection_new(mirror[1]);
    s->front.limits = draw(4) ? NULL : &limits;
    s->front.line.connection = draw(2) ? line : NULL;
    s->front.syncs_writes = !draw(8);
    const uint64_t key[VOLUME_KEY_BYTES / 8] = {1, draw(0), edge(), 0, 2, draw(0)};
    if (draw(2)) /* with SEGMENT + 1, it must refuse all writes */
        need(!!(s->front.cipher = volume_cipher_new((const uint8_t *)key, 1 + (uint32_t)draw(SEGMENT + 1))), "no cipher");
    for (int is_over = 0; !is_over; s->front.flush_count = 0) {
        int is_damaged = !draw(6);
        add_batch(s, (uint16_t)draw(2));
        if (is_damaged)
            damage(s);
        is_over = converse(s) || is_damaged;
        if (!is_damaged)
            check_answers(s);
    }
    need(!volume_map_read(s->front.map, BLOCKS, BLOCKS, beyond), "a gap in a new map");
    for (size_t i = 0; i < BLOCKS; i++)
        need(!beyond[i], "a write went beyond the volume");
    for (uint32_t i = 0; s->front.cipher && i < s->front.block; i++) {
        uint8_t stored[32];
        need(pread(device->file, stored, 32, DATA_OFFSET + (off_t)i * BLOCK) == 32 && memcmp(stored, stored + 16, 16),
             "plaintext reached the log");
    }
    volume_cipher_free(s->front.cipher);
    volume_map_free(s->front.map);
    free(s->front.received);
    free(s->front.out);
    connection_free(s->front.client);
    connection_free(line);
    close(mirror[0]);
    close(mirror[1]);
    block_queue_close(s->front.reads);
    close_device(device);
    close(sockets[0]);
    close(sockets[1]);
}

/* Fills a table with entries whose checks are right, but whose fields are arbitrary. */
static void forge(uint8_t *table, uint64_t key)
{
    static const uint8_t data[BLOCK];
    for (uint32_t i = 0; i < ENTRIES; i++) {
        uint8_t *entry = table + i * VOLUME_ENTRY_BYTES;
        uint64_t address = draw(2) ? edge() : draw(100000), place;
        if (draw(2))
            volume_write_entries(0, entry, key, SEGMENT, i, VOLUME_DATA, address,
                                 (uint32_t)draw(VOLUME_SEGMENT_BLOCKS), 0, data, 1, &place);
        else
            volume_write_mark(0, entry, key, i, draw(2) ? VOLUME_ZEROES : (uint32_t)draw(16), address,
                              (uint32_t)edge(), (uint32_t)edge());
    }
}

static void fuzz_log(void)
{
    static uint8_t used[2 * VOLUME_SEGMENT_BLOCKS / 8], pages[8 * BLOCK];
    const uint32_t segments[] = {SEGMENT, SEGMENT + 2};
    uint8_t table[ENTRIES * VOLUME_ENTRY_BYTES];
    struct volume_entry entries[ENTRIES];
    uint64_t key = draw(0), words[VOLUME_PAGE_WORDS], flipped = draw(sizeof table);
    forge(table, key);
    table[flipped] ^= (uint8_t)(1 + draw(255));
    volume_read_entries(0, table, key, SEGMENT, 0, ENTRIES, entries);
    need(!entries[flipped / VOLUME_ENTRY_BYTES].kind, "a damaged entry was accepted");
    struct volume_map *map = volume_map_new(draw(2) ? draw(0) : 0), *copy = NULL;
    for (size_t at = 0; at < ENTRIES;) {
        int64_t done = volume_map_apply(map, entries + at, ENTRIES - at, 0);
        need(done >= 0, "entries cannot be applied");
        checked += (uint64_t)done;
        if ((at += (size_t)done) == ENTRIES)
            break;
        struct volume_gap gap;
        need(volume_map_gap(map, entries[at].address, entries[at].count,
                            entries[at].kind == VOLUME_ZEROES, &gap), "a stop without a gap");
        for (size_t i = 0; i < VOLUME_PAGE_WORDS; i++)
            words[i] = draw(3) ? 0 : draw(0) >> draw(24);
        need(!volume_map_load(map, &gap, (const uint8_t *)words), "no memory");
        volume_mark(segments, 2, used, words, VOLUME_PAGE_WORDS);
        if (!copy && !draw(8))
            copy = volume_map_copy(map);
    }
    for (uint32_t block = 0; !volume_map_is_stored(map);)
        block += (uint32_t)volume_map_store(0, map, SEGMENT, block, 8, pages);
    volume_map_shrink(map);
    volume_map_free(map);
    if (copy)
        volume_map_free(copy);
}

static const struct {
    const char *name;
    void (*run)(void);
} targets[] = {{"nbd", fuzz_nbd}, {"log", fuzz_log}, {"reads", fuzz_reads},
               {"requests", fuzz_requests}, {"responses", fuzz_responses}};

/* volume_fuzz TARGET RUNS: prints how many answers or entries were checked. */
int main(int count, char **arguments)
{
    need(count == 3, "usage: volume_fuzz TARGET RUNS");
    kernels_init();
    for (run_number = 0; run_number < strtoull(arguments[2], NULL, 10); run_number++) {
        seed = run_number << 32;
        for (size_t i = 0; i < sizeof targets / sizeof *targets; i++)
            if (!strcmp(arguments[1], targets[i].name))
                targets[i].run();
    }
    printf("%llu\n", (unsigned long long)checked);
    return 0;
}
