/*
 * The fuzzers of block reads; a part of volume_fuzz.c.
 *
 *   reads      reads a striped, sparse segment from a real server. Exactly the right blocks are missing.
 *   requests   sends the server requests, some of them damaged.
 *   responses  sends the client responses, some of them damaged. No wrong block passes as intact.
 */
#include <poll.h>

#include "device_fuzz.h"

enum { SPAN = 160, FILES_MAX = 5, FILE_BYTES = 1 << 20, READS = 30 };

struct segment {
    struct block_location location;
    struct block_file files[FILES_MAX];
    uint64_t bitmap[VOLUME_SEGMENT_BLOCKS / 64], places[SPAN];
    uint16_t ranks[VOLUME_SEGMENT_BLOCKS / 64];
    uint8_t payload[(SPAN + 1 + FILES_MAX) * BLOCK];
    int count;
};

/* Stores some blocks, each filled with the low byte of its number. */
static struct segment *store_segment(struct device *device, uint32_t files, int may_be_local)
{
    struct segment *s = calloc(1, sizeof *s);
    uint32_t first = draw(2) ? VOLUME_SEGMENT_BLOCKS - SPAN : (uint32_t)draw(1000);
    for (uint32_t block = first, sparse = 2 + draw(100); block < first + SPAN; block++) {
        if (!(uint8_t)block || (s->count && !draw(sparse))) /* zeroes in a pack count as missing */
            continue;
        uint8_t *data = memset(s->payload + (s->count + 1) * BLOCK, (uint8_t)block, BLOCK);
        s->places[s->count++] = volume_place(0, 7, block, data);
        s->bitmap[block / 64] |= (uint64_t)1 << block % 64;
    }
    for (int i = 1; i < VOLUME_SEGMENT_BLOCKS / 64; i++)
        s->ranks[i] = s->ranks[i - 1] + __builtin_popcountll(s->bitmap[i - 1]);
    uint64_t size = (s->count + 1) * BLOCK, piece = (1 + draw(100)) * BLOCK;
    s->location = (struct block_location){7, files, s->files, size, piece, BLOCK, s->bitmap, s->ranks, NULL};
    for (uint32_t i = 0; i < files; i++)
        s->files[i] = device_file(device, may_be_local && draw(2), i * FILE_BYTES + draw(2) * draw(99));
    for (uint64_t at = 0, stripe = 0; at < size; stripe++) {
        uint64_t length = size - at >= files * piece ? piece : (size - at + files - 1) / files;
        for (uint32_t i = 0; i < files; i++, at += length)
            need(pwrite(device->file, s->payload + at, length, s->files[i].offset + stripe * piece) > 0, "no space");
    }
    if (!draw(8) && !fdatasync(device->file))
        posix_fadvise(device->file, 0, 0, POSIX_FADV_DONTNEED);
    block_table_add(&device->table, &s->location);
    return s;
}

/* Reads runs, single blocks, holes and unknown segments. */
static struct block_queue *start_reads(struct device *device, const struct segment *s, int count_max)
{
    struct block_queue *queue = block_queue_new();
    for (int i = 0; i < READS; i++) {
        uint64_t places[SPAN], count = 1 + draw(count_max), run = 1 + draw(draw(2) ? 3 : 300);
        for (uint64_t k = 0, at = 0; k < count; k++) {
            at = draw(run) ? (at + 1) % s->count : draw(s->count);
            places[k] = draw(200) ? s->places[at] : draw(2) * (draw(0) | (uint64_t)1 << 63);
        }
        need(!block_read_start(queue, &device->table, (struct block_tag){0}, places, count), "no memory");
    }
    block_client_send(&device->client);
    return queue;
}

static void check_reads(struct block_queue *queue, int is_reliable)
{
    for (struct block_read *read; (read = block_queue_take(queue)); block_read_free(read))
        for (size_t i = 0; i < read->count; i++, checked++) {
            const uint8_t *data = read->data + i * BLOCK;
            int is_right = data[0] == (uint8_t)(read->places[i] >> 27) && !memcmp(data, data + 1, BLOCK - 1);
            need(read->is_missing[i] ? !read->is_intact : is_right, "a wrong block counts as intact");
            need(!is_reliable || read->is_missing[i] == read->places[i] >> 63, "a stored block is missing");
        }
}

static void fuzz_reads(void)
{
    struct device *device = open_device(1);
    struct segment *segment = store_segment(device, 1 + draw(FILES_MAX), 1);
    setsockopt(device->sockets[0], SOL_SOCKET, SO_SNDBUF, &(int){1 << draw(20)}, sizeof(int));
    block_queue_close(start_reads(device, segment, 4)); /* a client that has left */
    struct block_queue *queue = start_reads(device, segment, draw(4) ? 8 : SPAN);
    block_table_remove(&device->table, &segment->location);
    free(segment);
    while (queue->in_flight) {
        need(poll(&(struct pollfd){device->client.epoll, POLLIN, 0}, 1, 60000), "a read never ends");
        block_client_receive(&device->client);
    }
    check_reads(queue, 1);
    block_queue_close(queue);
    close_device(device);
}

static void fuzz_requests(void)
{
    static uint8_t stream[200 * 512], response[1 << 16];
    struct device *device = open_device(1);
    size_t length = 0;
    need(!ftruncate(device->file, FILE_BYTES), "no space");
    for (int i = 0; i < 200; i++) {
        struct block_request request = {draw(50) ? draw(FILE_BYTES) : edge(),
                                        draw(50) ? 1 + draw(BLOCK) : draw(2) ? BLOCK_PART_BYTES : edge(),
                                        draw(2) ? sizeof FILE_NAME - 1 : BLOCK_NAME_BYTES + !draw(200),
                                        draw(20) ? BLOCK_PLAIN : draw(4)};
        if (run_number % 8 == 0) /* these fill the ring of direct reads */
            request = (struct block_request){draw(300) * BLOCK, (1 + draw(draw(9) ? 4 : 64)) * BLOCK,
                                             request.name_length, BLOCK_ONCE};
        uint8_t *name = mempcpy(stream + length, &request, sizeof request);
        memcpy(memset(name, 'a', request.name_length), FILE_NAME, sizeof FILE_NAME - 1);
        length += sizeof request + request.name_length;
    }
    for (uint64_t times = draw(4); times; times--)
        stream[draw(length)] ^= (uint8_t)(1 << draw(8));
    ssize_t done = 0;
    for (size_t at = 0; at < length && done >= 0; at += (size_t)done)
        done = send(device->sockets[0], stream + at, 1 + draw(length - at), MSG_NOSIGNAL);
    while (poll(&(struct pollfd){device->sockets[0], POLLIN, 0}, 1, 5) &&
           (done = recv(device->sockets[0], response, sizeof response, 0)) > 0)
        checked += (uint64_t)done / 256;
    close_device(device);
}

static void fuzz_responses(void)
{
    static uint8_t response[8 + BLOCK_PART_BYTES];
    struct device *device = open_device(0);
    struct segment *segment = store_segment(device, 1 + draw(3), 0);
    struct block_queue *queue = start_reads(device, segment, 12);
    struct {
        struct block_request header;
        char name[sizeof FILE_NAME - 1];
    } __attribute__((packed)) request;
    while (draw(300) && recv(device->sockets[1], &request, sizeof request, MSG_DONTWAIT) > 0) {
        uint32_t length = draw(20) ? request.header.length : 0;
        memcpy(response, &(uint32_t){draw(100) ? length : edge()}, 4);
        need(pread(device->file, response + 4, length, request.header.offset) == length, "a wrong request");
        length += draw(100) ? 4 : 1 + draw(8);
        response[draw(length)] ^= !draw(20);
        for (size_t at = 0, step; at < length && device->channel.connection; at += step) {
            step = draw(3) ? 1 + draw(length - at) : 1;
            need(send(device->sockets[1], response + at, step, 0) > 0, "the client is gone");
            block_client_receive(&device->client);
        }
    }
    block_channel_disconnect(&device->channel);
    check_reads(queue, 0);
    block_queue_close(queue);
    close_device(device);
    free(segment);
}
