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
#include <sys/sendfile.h>
#include <unistd.h>

#include "block/direct.h"
#include "system/clock.h"

enum {
    IN_BYTES = 32 * 1024,
    SEND_BYTES = 128 * 1024, /* of responses are sent without waiting for more */
    LONG_BYTES = 64 * 1024,  /* a response of so many is sent from where its data is */
    IN_FLIGHT_MAX = 128,     /* more would wait for room in the disk's queue, and delay the responses */
    DESCRIPTORS = 61,
    STREAM_BYTES = 1 << 20,  /* after so many in sequence, the kernel's read-ahead is cheaper */
    SECOND_US = 1000000      /* after which files are closed: a deleted one still takes space */
};

struct server {
    struct connection *connection;
    int64_t idle_us, opened_us;
    struct block_descriptor descriptors[DESCRIPTORS];
    int sink; /* /dev/null; see load_file */
    char path[PATH_MAX], *name;
    size_t answered, started, received; /* positions in `in` */
    size_t in_flight, oldest, out_length;
    uint64_t stream_key, stream_start, stream_stop; /* the latest requests, as far as they are in sequence */
    struct direct_reader *direct;                   /* NULL while it is not needed */
    char is_direct[IN_FLIGHT_MAX];                  /* a ring, from `oldest` on */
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
                                      le16toh(request->name_length), le16toh(request->hint)};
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

static void close_files(struct server *server)
{
    block_close_all(server->descriptors, DESCRIPTORS);
    if (server->direct)
        direct_close_files(server->direct);
}

static void close_old_files(struct server *server)
{
    if (now_us() - server->opened_us >= SECOND_US) {
        close_files(server);
        server->opened_us = now_us();
    }
}

static int await(struct server *server, int is_write)
{
    if (connection_wait(server->connection, is_write, now_us() + SECOND_US))
        return 0;
    close_files(server);
    if (server->direct && !server->in_flight) {
        direct_free(server->direct);
        server->direct = NULL;
    }
    return connection_wait(server->connection, is_write, now_us() + server->idle_us) ? 0 : -1;
}

static int send_data(struct server *server, const uint8_t *data, size_t length)
{
    for (size_t at = 0; at < length;) {
        int64_t sent = connection_send(server->connection, data + at, length - at);
        if (sent < 0 || (!sent && await(server, 1)))
            return -1;
        at += (size_t)sent;
    }
    return 0;
}

static int send_responses(struct server *server)
{
    size_t length = server->out_length;
    server->out_length = 0;
    return send_data(server, server->out, length);
}

/* Waits until a request's data is in the page cache, without copying it. Returns whether it is. */
static int load_file(struct server *server, const struct block_request *request)
{
    off_t offset = (off_t)request->offset;
    return sendfile(server->sink, open_file(server), &offset, request->length) == (ssize_t)request->length;
}

/* The header is sent already, so an error ends the channel. That is why load_file comes first. */
static int send_file(struct server *server, const struct block_request *request)
{
    for (size_t at = 0; at < request->length;) {
        int64_t sent = connection_send_file(server->connection, open_file(server), request->offset + at,
                                            request->length - at);
        if (sent < 0 || (!sent && await(server, 1)))
            return -1;
        at += (size_t)sent;
    }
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

/* Returns whether it is a direct read. */
static int start_read(struct server *server, const struct block_request *request)
{
    uint64_t key = block_path_key(server->name), stop = request->offset + request->length;
    if (request->hint == BLOCK_ONCE && !is_open_segment(server) &&
        (server->direct || (server->direct = direct_new())) &&
        direct_add(server->direct, key, server->path, request->offset, request->length))
        return 1;
    if (key != server->stream_key || request->offset != server->stream_stop)
        server->stream_start = request->offset;
    server->stream_key = key;
    server->stream_stop = stop;
    uint64_t mask = request->hint == BLOCK_AROUND ? BLOCK_PART_BYTES - 1 : 0, start = request->offset & ~mask;
    if (request->offset - server->stream_start < STREAM_BYTES || is_open_segment(server))
        posix_fadvise(open_file(server), (off_t)start, (off_t)(((stop + mask) & ~mask) - start), POSIX_FADV_WILLNEED);
    return 0;
}

static int start_reads(struct server *server)
{
    struct block_request request;
    int size = 0;
    while (server->in_flight < IN_FLIGHT_MAX && (!server->direct || direct_has_capacity(server->direct)) &&
           (size = decode(server, server->started, &request)) > 0) {
        server->is_direct[(server->oldest + server->in_flight) % IN_FLIGHT_MAX] = (char)start_read(server, &request);
        server->started += (size_t)size;
        server->in_flight++;
    }
    if (server->direct)
        direct_submit(server->direct);
    return size < 0 ? -1 : 0;
}

static void put_header(struct server *server, uint32_t length)
{
    memcpy(server->out + server->out_length, &(uint32_t){htole32(length)}, sizeof length);
    server->out_length += sizeof length;
}

/* An open segment's file may be recycled for another volume while a socket still holds its pages. */
static int can_send_file(struct server *server, const struct block_request *request)
{
    return request->length >= LONG_BYTES && !connection_tls_version(server->connection) && !is_open_segment(server);
}

/* Returns 1 if it is answered, 0 if that would keep finished responses waiting, and -1 on failure. */
static int answer_oldest(struct server *server, const struct block_request *request)
{
    int is_direct = server->is_direct[server->oldest % IN_FLIGHT_MAX];
    int is_file = !is_direct && can_send_file(server, request);
    if (server->out_length && (is_direct ? !direct_is_ready(server->direct) : is_file))
        return 0;
    const uint8_t *data = is_direct ? direct_take(server->direct) : NULL;
    uint32_t length = request->length;
    if (is_file ? load_file(server, request) : data && length >= LONG_BYTES) {
        put_header(server, length);
        if (send_responses(server))
            return -1;
        return (data ? send_data(server, data, length) : send_file(server, request)) ? -1 : 1;
    }
    uint8_t *into = server->out + server->out_length + sizeof length;
    if (data) {
        memcpy(into, data, length);
    } else if (server->out_length && !is_direct) {
        if (!block_read_nowait(open_file(server), into, length, request->offset))
            return 0;
    } else if (pread(open_file(server), into, length, (off_t)request->offset) != (ssize_t)length) {
        length = 0;
    }
    put_header(server, length);
    server->out_length += length;
    return 1;
}

/* Answers the oldest request, and those after it whose data has arrived by then. Returns 0 or -1. */
static int finish_reads(struct server *server)
{
    for (size_t total = 0; server->answered < server->started && total < SEND_BYTES;) {
        struct block_request request;
        int size = decode(server, server->answered, &request), result = answer_oldest(server, &request);
        if (result <= 0)
            return result;
        total += sizeof request.length + request.length;
        if (is_open_segment(server)) /* its file may be renamed, and recycled for another volume */
            block_close(server->descriptors, DESCRIPTORS, block_path_key(server->name));
        server->answered += (size_t)size;
        server->in_flight--;
        server->oldest++;
    }
    return 0;
}

void block_serve(struct connection *connection, const char *folder, int idle_s)
{
    struct server *server;
    if (strlen(folder) + BLOCK_NAME_BYTES + 2 > PATH_MAX || !(server = calloc(1, sizeof *server)))
        return;
    server->connection = connection;
    server->idle_us = (int64_t)idle_s * SECOND_US;
    server->sink = open("/dev/null", O_WRONLY | O_CLOEXEC); /* without it, responses are copied */
    server->name = stpcpy(stpcpy(server->path, folder), "/");
    while (!send_responses(server) && !receive_requests(server) && !start_reads(server) && !finish_reads(server))
        close_old_files(server);
    block_close_all(server->descriptors, DESCRIPTORS);
    if (server->direct)
        direct_free(server->direct);
    if (server->sink >= 0)
        close(server->sink);
    free(server);
}
