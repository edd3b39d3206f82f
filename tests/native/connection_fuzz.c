/*
 * A seeded fuzzer of native connections, built with sanitizers and run by test_volume_fuzzers.py.
 * Two ends exchange data in arbitrary pieces, through a relay that may damage or end the stream.
 */
#define _GNU_SOURCE
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "connection/connection.h"
#include "fuzz.h"

enum { DATA_BYTES = 600000, STEPS_MAX = 100000 };

static uint8_t data[DATA_BYTES];

struct end {
    struct connection *connection;
    int sockets[2]; /* its own, and the relay's */
    int handshake, has_failed;
    size_t sent, offered, received;
};

static size_t piece(size_t most)
{
    size_t length = 1 + draw(draw(2) ? 300000 : draw(2) ? 20000 : 40);
    return length < most ? length : most;
}

/* Buffers have their exact size, and a new address for each call. */
static void send_some(struct end *end, size_t total)
{
    end->offered += piece(total - end->offered);
    size_t length = end->offered - end->sent;
    uint8_t *copy = memcpy(malloc(length), data + end->sent, length);
    int64_t sent = connection_send(end->connection, copy, length);
    need(sent <= (int64_t)length, "more was sent than offered");
    end->sent += sent > 0 ? (size_t)sent : 0;
    free(copy);
}

/* Receives only when the connection reports input, so a missed report stalls the run. */
static void receive_some(struct end *end)
{
    if (!connection_wait(end->connection, 0, 0))
        return;
    size_t capacity = piece(DATA_BYTES);
    uint8_t *buffer = malloc(capacity);
    int peeks = !draw(4);
    int64_t got = (peeks ? connection_peek : connection_receive)(end->connection, buffer, capacity);
    need(got < 0 || !end->has_failed, "a failed connection works again");
    need(got <= 0 || !memcmp(buffer, data + end->received, (size_t)got), "other data arrived");
    end->received += got > 0 && !peeks ? (size_t)got : 0;
    end->has_failed = got < 0;
    checked += got > 0;
    free(buffer);
}

static void relay(const struct end *from, const struct end *to, int damages)
{
    static uint8_t buffer[DATA_BYTES];
    ssize_t length = recv(from->sockets[1], buffer, piece(DATA_BYTES), MSG_DONTWAIT | MSG_PEEK);
    if (length <= 0)
        return;
    if (damages)
        buffer[draw((uint64_t)length)] ^= (uint8_t)(1 + draw(255));
    length = send(to->sockets[1], buffer, (size_t)length, MSG_DONTWAIT | MSG_NOSIGNAL);
    if (length > 0)
        need(recv(from->sockets[1], buffer, (size_t)length, 0) == length, "the relay lost data");
}

static void fuzz(struct ssl_ctx_st *tls)
{
    struct end ends[2] = {{.handshake = !!tls}, {.handshake = !!tls}};
    size_t total = 1 + draw(DATA_BYTES);
    int is_faulty = !draw(3), buffer_bytes = 4096 << draw(8);
    for (struct end *end = ends; end < ends + 2; end++) {
        need(!socketpair(AF_UNIX, SOCK_STREAM, 0, end->sockets), "no descriptors");
        setsockopt(end->sockets[0], SOL_SOCKET, SO_SNDBUF, &buffer_bytes, sizeof buffer_bytes);
        end->connection = connection_new(end->sockets[0]);
    }
    for (int step = 0; is_faulty ? step < 300 : ends[0].received + ends[1].received < 2 * total; step++) {
        int side = (int)draw(2);
        struct end *end = &ends[side];
        need(step < STEPS_MAX, "the transfer stalls");
        if (is_faulty && !draw(200))
            shutdown(end->sockets[1], SHUT_RDWR);
        else if (!draw(3))
            relay(end, &ends[!side], is_faulty && tls && !draw(20));
        else if (end->handshake > 0)
            end->handshake = connection_handshake(end->connection, tls, side);
        else
            draw(2) ? send_some(end, total) : receive_some(end);
    }
    for (struct end *end = ends; end < ends + 2; end++) {
        connection_free(end->connection);
        close(end->sockets[0]);
        close(end->sockets[1]);
    }
}

/* Prints how many pieces were checked. The file has a certificate, its key and its authority. */
int main(int count, char **arguments)
{
    need(count == 3, "usage: connection_fuzz PEM RUNS");
    const char *error = "";
    struct ssl_ctx_st *tls = tls_context_new(arguments[1], arguments[1], arguments[1], &error);
    struct ssl_ctx_st *https = tls_context_new(arguments[1], arguments[1], arguments[1], &error);
    need(tls && https && tls_context_serve_https(https, "ECDHE"), error);
    for (size_t i = 0; i < DATA_BYTES; i++)
        data[i] = (uint8_t)draw(256);
    for (run_number = 0; run_number < strtoull(arguments[2], NULL, 10); run_number++) {
        seed = run_number << 32;
        fuzz(!draw(5) ? NULL : draw(2) ? tls : https);
    }
    tls_context_free(tls);
    tls_context_free(https);
    printf("%llu\n", (unsigned long long)checked);
    return 0;
}
