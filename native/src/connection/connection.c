/*
 * A connected socket, plain or with TLS. OpenSSL works on a pair of buffers, and this file moves them
 * to and from the socket. On the socket itself it would make a system call or two for each record.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sendfile.h>
#include <sys/socket.h>

#include "system/clock.h"
#include "connection/connection.h"

enum {
    SEND_BYTES = 128 * 1024, /* encrypted at once */
    LAST_BYTES = SEND_BYTES + SEND_BYTES / 8, /* or this, so that no short rest needs its own packet */
    BUFFER_BYTES = SEND_BYTES + SEND_BYTES / 2 /* enough even if the peer wants the smallest records */
};

struct connection {
    int socket;
    SSL *tls;         /* NULL if it is plain */
    BIO *records;     /* the socket's end of the buffers */
    int is_released;  /* whether the buffers are empty, and have no memory */
    size_t encrypted; /* bytes that are in records already, but were not reported as sent */
    int has_failed;   /* nothing more is sent or received */
    const char *error;
};

struct connection *connection_new(int socket)
{
    struct connection *connection = calloc(1, sizeof *connection);
    if (connection)
        connection->socket = socket;
    return connection;
}

static int fail(struct connection *connection, const char *error)
{
    connection->has_failed = 1;
    connection->error = error;
    return -1;
}

void connection_detach(struct connection *connection)
{
    connection->socket = fail(connection, "the connection is closed");
}

struct connection *connection_move(struct connection *connection, int duplicate)
{
    struct connection *moved = malloc(sizeof *moved);
    if (moved) {
        *moved = *connection;
        moved->socket = duplicate;
        *connection = (struct connection){0};
        connection_detach(connection);
    }
    return moved;
}

void connection_free(struct connection *connection)
{
    SSL_free(connection->tls);
    BIO_free(connection->records);
    free(connection);
}

int connection_socket(const struct connection *connection)
{
    return connection->socket;
}

void connection_shutdown(const struct connection *connection)
{
    shutdown(connection->socket, SHUT_RDWR);
}

const char *connection_error(const struct connection *connection)
{
    return connection->error;
}

/* Converts the result of send or recv. After a failed send, what has arrived can still be read. */
static int64_t transferred(struct connection *connection, ssize_t result)
{
    if (result > 0)
        return result;
    if (result < 0 && (errno == EAGAIN || errno == EINTR))
        return 0;
    if (result < 0)
        connection->error = strerror(errno);
    return -1;
}

static int64_t send_raw(struct connection *connection, const void *data, size_t length, int flags)
{
    return transferred(connection, send(connection->socket, data, length, MSG_DONTWAIT | MSG_NOSIGNAL | flags));
}

/* Returns 1 once all records are sent; otherwise as connection_send. */
static int send_records(struct connection *connection, int flags)
{
    while (BIO_ctrl_pending(connection->records)) {
        char *data;
        int length = BIO_nread0(connection->records, &data);
        int64_t sent = send_raw(connection, data, (size_t)length, flags);
        if (sent <= 0)
            return (int)sent;
        BIO_nread(connection->records, &data, (int)sent);
    }
    return 1;
}

/* Fills the input buffer, which is empty. Returns as connection_receive. */
static int receive_records(struct connection *connection)
{
    char *data;
    int capacity = BIO_nwrite0(connection->records, &data);
    if (capacity <= 0)
        return fail(connection, "the TLS input buffer is full");
    int got = (int)transferred(connection, recv(connection->socket, data, (size_t)capacity, MSG_DONTWAIT));
    return got > 0 ? BIO_nwrite(connection->records, &data, got) : got;
}

/* After an OpenSSL call that did not succeed: returns 0 if it only needs more input, or else -1. */
static int check_tls(struct connection *connection, int result)
{
    int error = SSL_get_error(connection->tls, result);
    if (error == SSL_ERROR_WANT_READ)
        return 0;
    if (error == SSL_ERROR_ZERO_RETURN)
        return -1;
    send_records(connection, 0); /* the alert */
    const char *reason = tls_take_error();
    long verdict = SSL_get_verify_result(connection->tls);
    return fail(connection, verdict == X509_V_OK ? reason : X509_verify_cert_error_string(verdict));
}

static int start_tls(struct connection *connection, SSL_CTX *context, int is_server)
{
    BIO *inner;
    if (!(connection->tls = SSL_new(context)) ||
        !BIO_new_bio_pair(&inner, BUFFER_BYTES, &connection->records, BUFFER_BYTES))
        return fail(connection, tls_take_error());
    SSL_set_bio(connection->tls, inner, inner);
    (is_server ? SSL_set_accept_state : SSL_set_connect_state)(connection->tls);
    return 0;
}

/* If OpenSSL frees its own buffers while they are empty, this frees the much larger pair too. */
static void release_buffers(struct connection *connection)
{
    BIO *records = connection->records;
    if (!(SSL_get_mode(connection->tls) & SSL_MODE_RELEASE_BUFFERS) || BIO_ctrl_pending(records) ||
        BIO_ctrl_wpending(records))
        return;
    connection->is_released = BIO_destroy_bio_pair(records);
    (void)BIO_set_write_buf_size(records, 1); /* a change of the size frees the memory */
    (void)BIO_set_write_buf_size(SSL_get_rbio(connection->tls), 1);
}

/* Undoes release_buffers. It must precede every call by which OpenSSL reads or writes. Returns 0 or -1. */
static int restore_buffers(struct connection *connection)
{
    if (!connection->is_released)
        return 0;
    BIO *inner = SSL_get_rbio(connection->tls), *records = connection->records;
    if (!BIO_set_write_buf_size(inner, BUFFER_BYTES) || !BIO_set_write_buf_size(records, BUFFER_BYTES) ||
        !BIO_make_bio_pair(inner, records))
        return fail(connection, tls_take_error());
    connection->is_released = 0;
    return 0;
}

int connection_handshake(struct connection *connection, SSL_CTX *context, int is_server)
{
    ERR_clear_error();
    if (connection->has_failed ||
        (connection->tls ? restore_buffers(connection) : start_tls(connection, context, is_server)))
        return -1;
    for (;;) {
        int result = SSL_do_handshake(connection->tls), moved;
        if (result != 1 && check_tls(connection, result))
            return -1;
        if ((moved = send_records(connection, 0)) <= 0)
            return moved ? -1 : HANDSHAKE_WRITES;
        if (result == 1) {
            release_buffers(connection);
            return HANDSHAKE_DONE;
        }
        if ((moved = receive_records(connection)) <= 0)
            return moved ? -1 : HANDSHAKE_READS;
    }
}

/*
 * After a short send: returns about how many of the encrypted bytes have left, but never all.
 * Without this, a slow peer would seem to stand still until it has taken SEND_BYTES.
 */
static size_t take_progress(struct connection *connection)
{
    size_t pending = BIO_ctrl_pending(connection->records);
    size_t progress = connection->encrypted > pending ? connection->encrypted - pending : 0;
    connection->encrypted -= progress;
    return progress;
}

int64_t connection_send(struct connection *connection, const void *data, size_t length)
{
    if (connection->has_failed || !length)
        return -connection->has_failed;
    if (!connection->tls)
        return send_raw(connection, data, length, 0);
    if (length < connection->encrypted)
        return fail(connection, "an earlier send was abandoned");
    if (restore_buffers(connection))
        return -1;
    size_t sent = 0;
    while (sent < length) {
        size_t piece = length - sent <= LAST_BYTES ? length - sent : SEND_BYTES;
        if (!connection->encrypted &&
            !SSL_write_ex(connection->tls, (const char *)data + sent, piece, &connection->encrypted))
            return fail(connection, tls_take_error());
        int result = send_records(connection, sent + connection->encrypted < length ? MSG_MORE : 0);
        if (result <= 0)
            return result ? -1 : (int64_t)(sent + take_progress(connection));
        sent += connection->encrypted;
        connection->encrypted = 0;
    }
    release_buffers(connection);
    return (int64_t)sent;
}

int64_t connection_send_file(struct connection *connection, int file, uint64_t offset, size_t length)
{
    if (connection->has_failed || connection->tls)
        return -1;
    return transferred(connection, sendfile(connection->socket, file, &(off_t){(off_t)offset}, length));
}

int connection_tls_version(const struct connection *connection)
{
    return connection->tls ? SSL_version(connection->tls) : 0;
}

int connection_end_tls(struct connection *connection)
{
    if (connection->has_failed || !connection->tls || connection->encrypted || restore_buffers(connection))
        return -1;
    if (!(SSL_get_shutdown(connection->tls) & SSL_SENT_SHUTDOWN) && SSL_shutdown(connection->tls) < 0)
        return fail(connection, tls_take_error());
    return send_records(connection, 0);
}

int connection_has_input(const struct connection *connection)
{
    SSL *tls = connection->tls;
    return connection->has_failed ||
           (tls && (BIO_ctrl_wpending(connection->records) || SSL_pending(tls) ||
                    SSL_get_shutdown(tls) & SSL_RECEIVED_SHUTDOWN));
}

static int64_t receive(struct connection *connection, char *data, size_t capacity, int flags)
{
    if (connection->has_failed || !capacity)
        return -connection->has_failed;
    if (!connection->tls)
        return transferred(connection, recv(connection->socket, data, capacity, MSG_DONTWAIT | flags));
    if (restore_buffers(connection))
        return -1;
    int result = 0, is_drained = 0;
    size_t length = 0, got;
    ERR_clear_error();
    do {
        if (!connection_has_input(connection)) {
            if (is_drained || (result = receive_records(connection)) <= 0)
                break;
            is_drained = result < BUFFER_BYTES;
        }
        if ((flags ? SSL_peek_ex : SSL_read_ex)(connection->tls, data + length, capacity - length, &got))
            length += got;
        else if ((result = check_tls(connection, 0)) || !length)
            break;
    } while (!flags && length < capacity);
    release_buffers(connection);
    return length ? (int64_t)length : result; /* the next call reports an error again */
}

int64_t connection_receive(struct connection *connection, void *data, size_t capacity)
{
    return receive(connection, data, capacity, 0);
}

int64_t connection_peek(struct connection *connection, void *data, size_t capacity)
{
    return receive(connection, data, capacity, MSG_PEEK);
}

int connection_wait(const struct connection *connection, int is_write, int64_t stop_us)
{
    if (!is_write && connection_has_input(connection))
        return 1;
    struct pollfd ready = {connection->socket, is_write ? POLLOUT : POLLIN, 0};
    int64_t left_us = stop_us ? stop_us - now_us() : 0;
    struct timespec wait = {left_us / 1000000, left_us % 1000000 * 1000};
    return (left_us > 0 ? ppoll(&ready, 1, &wait, NULL) : poll(&ready, 1, 0)) > 0;
}
