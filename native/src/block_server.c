/*
 * The device's end of a channel, which has a thread of its own. It has the kernel start every read
 * that it receives, and then waits only for the oldest. So one thread keeps a disk's queue full.
 */
#define _GNU_SOURCE
#include <endian.h>
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "block.h"
#include "clock.h"

enum {
    IN_BYTES = 32 * 1024,
    SEND_BYTES = 128 * 1024, /* of responses are sent without waiting for more */
    IN_FLIGHT_MAX = 128,     /* more would wait for room in the disk's queue, and delay the responses */
    DESCRIPTORS = 61,
    SECOND_US = 1000000      /* after which files are closed: a deleted one still takes space */
};

struct server {
    struct connection *connection;
    int64_t idle_us, opened_us;
    struct block_descriptor descriptors[DESCRIPTORS];
    char path[PATH_MAX], *name;
    size_t answered, started, received; /* positions in `in` */
    size_t in_flight, out_length;
    uint8_t in[IN_BYTES], out[SEND_BYTES + sizeof(uint32_t) + BLOCK_PART_BYTES];
};

static int is_open_segment(const struct server *server)
{
    return !strncmp(server->name, "open/", 5);
}

/* Decodes a request, and sets `path`. Returns its size; 0 if it is incomplete, -1 if invalid. */
static int decode(struct server *server, size_t at, struct block_request *request)
{
    if (server->received - at < sizeof *request)
        return 0;
    memcpy(request, server->in + at, sizeof *request);
    *request = (struct block_request){le64toh(request->offset), le32toh(request->length),
                                      le16toh(request->name_length), le16toh(request->reads_around)};
    if (!request->length || request->length > BLOCK_PART_BYTES || request->offset >> 62 ||
        request->name_length > BLOCK_NAME_BYTES)
        return -1;
    if (server->received - at - sizeof *request < request->name_length)
        return 0;
    *(char *)mempcpy(server->name, server->in + at + sizeof *request, request->name_length) = 0;
    int is_data = is_open_segment(server) || !strncmp(server->name, "payload/", 8);
    return is_data && !strstr(server->name, "/../") ? (int)(sizeof *request + request->name_length) : -1;
}

static int open_file(struct server *server)
{
    return block_open(server->descriptors, DESCRIPTORS, block_path_key(server->name), server->path, 1);
}

static void close_old_files(struct server *server)
{
    if (now_us() - server->opened_us >= SECOND_US) {
        block_close_all(server->descriptors, DESCRIPTORS);
        server->opened_us = now_us();
    }
}

static int await(struct server *server, int is_write)
{
    if (connection_wait(server->connection, is_write, now_us() + SECOND_US))
        return 0;
    block_close_all(server->descriptors, DESCRIPTORS);
    return connection_wait(server->connection, is_write, now_us() + server->idle_us) ? 0 : -1;
}

static int send_responses(struct server *server)
{
    for (size_t at = 0; at < server->out_length;) {
        int64_t sent = connection_send(server->connection, server->out + at, server->out_length - at);
        if (sent < 0 || (!sent && await(server, 1)))
            return -1;
        at += (size_t)sent;
    }
    server->out_length = 0;
    return 0;
}

/* Waits only if all requests are answered. */
static int receive_requests(struct server *server)
{
    server->received -= server->answered;
    server->started -= server->answered;
    memmove(server->in, server->in + server->answered, server->received);
    server->answered = 0;
    if (server->received == IN_BYTES)
        return 0;
    if (!decode(server, 0, &(struct block_request){0}) && await(server, 0))
        return -1;
    int64_t got = connection_receive(server->connection, server->in + server->received,
                                     IN_BYTES - server->received);
    server->received += got < 0 ? 0 : (size_t)got;
    return got < 0 ? -1 : 0;
}

static int start_reads(struct server *server)
{
    struct block_request request;
    int size = 0;
    while (server->in_flight < IN_FLIGHT_MAX && (size = decode(server, server->started, &request)) > 0) {
        uint64_t mask = request.reads_around ? BLOCK_PART_BYTES - 1 : 0, start = request.offset & ~mask;
        uint64_t stop = (request.offset + request.length + mask) & ~mask;
        posix_fadvise(open_file(server), (off_t)start, (off_t)(stop - start), POSIX_FADV_WILLNEED);
        server->started += (size_t)size;
        server->in_flight++;
    }
    return size < 0 ? -1 : 0;
}

/* Answers the oldest request, and those after it whose data has arrived by then. */
static void finish_reads(struct server *server)
{
    while (server->answered < server->started && server->out_length < SEND_BYTES) {
        struct block_request request;
        int size = decode(server, server->answered, &request), file = open_file(server);
        uint32_t length = request.length;
        uint8_t *data = server->out + server->out_length + sizeof length;
        if (!server->out_length)
            length = pread(file, data, length, (off_t)request.offset) == (ssize_t)length ? length : 0;
        else if (!block_read_nowait(file, data, length, request.offset))
            return;
        memcpy(data - sizeof length, &(uint32_t){htole32(length)}, sizeof length);
        server->out_length += sizeof length + length;
        if (is_open_segment(server)) /* its file may be renamed, and recycled for another volume */
            block_close(server->descriptors, DESCRIPTORS, block_path_key(server->name));
        server->answered += (size_t)size;
        server->in_flight--;
    }
}

void block_serve(struct connection *connection, const char *folder, int idle_s)
{
    struct server *server;
    if (strlen(folder) + BLOCK_NAME_BYTES + 2 > PATH_MAX || !(server = calloc(1, sizeof *server)))
        return;
    server->connection = connection;
    server->idle_us = (int64_t)idle_s * SECOND_US;
    server->name = stpcpy(stpcpy(server->path, folder), "/");
    while (!send_responses(server) && !receive_requests(server) && !start_reads(server)) {
        finish_reads(server);
        close_old_files(server);
    }
    block_close_all(server->descriptors, DESCRIPTORS);
    free(server);
}
