/*
 * A connected socket, plain or with OpenSSL's TLS. Only connection_wait blocks. One thread at a time
 * may use a connection. TLS ends without close_notify, so messages must mark their own ends.
 */
#ifndef ATOLL_CONNECTION_H
#define ATOLL_CONNECTION_H

#include <stddef.h>
#include <stdint.h>

struct connection;
struct ssl_ctx_st;

/*
 * Loads PEM files. With an authority, it needs TLS 1.3 and a peer whose certificate that authority
 * signed, whatever its name. Without, it serves any client with TLS 1.2 or later.
 * Returns NULL on failure, and a static text in `error`.
 */
struct ssl_ctx_st *tls_context_new(const char *certificate, const char *key, const char *authority,
                                   const char **error);

/*
 * Adapts a context without an authority to clients of HTTPS: it offers HTTP/1.1 by ALPN, resumes
 * sessions, allows these ciphers for TLS 1.2, and keeps no buffers for idle connections.
 * Returns 0 on failure.
 */
int tls_context_serve_https(struct ssl_ctx_st *context, const char *ciphers);
void tls_context_free(struct ssl_ctx_st *context);

/* Returns the reason of OpenSSL's first error, and clears the queue, which Python may share. */
const char *tls_take_error(void);

/* The socket remains the caller's, who detaches it before closing it. NULL if there is no memory. */
struct connection *connection_new(int socket);
void connection_detach(struct connection *connection);
void connection_free(struct connection *connection);
int connection_socket(const struct connection *connection);

/* Returns a connection that takes over from this one, on a duplicate of its socket; or NULL. */
struct connection *connection_move(struct connection *connection, int duplicate);

/* Ends both directions. Any thread may call this, to wake the one that uses the connection. */
void connection_shutdown(const struct connection *connection);

/* Why a call returned -1; NULL at the end of the stream. */
const char *connection_error(const struct connection *connection);

enum { HANDSHAKE_DONE, HANDSHAKE_READS, HANDSHAKE_WRITES };

/* Starts or continues the TLS handshake. Returns what it waits for, or -1. */
int connection_handshake(struct connection *connection, struct ssl_ctx_st *context, int is_server);

/*
 * These return a number of bytes, 0 if they would block, or -1 if the connection is closed or failed.
 * After a short send, the next one must begin with all the unsent bytes, at any address.
 */
int64_t connection_send(struct connection *connection, const void *data, size_t length);
int64_t connection_receive(struct connection *connection, void *data, size_t capacity);
int64_t connection_peek(struct connection *connection, void *data, size_t capacity);

/*
 * Like connection_send, but passes pages of a file without copying them, and may wait for its disk.
 * The connection must be plain and non-blocking, and the process must ignore SIGPIPE, as Python does.
 */
int64_t connection_send_file(struct connection *connection, int file, uint64_t offset, size_t length);

/* Returns the version's number, such as 0x0304 for TLS 1.3; 0 without TLS. */
int connection_tls_version(const struct connection *connection);

/* Sends close_notify, as HTTPS wants it. Returns 1 when that is done; otherwise as connection_send. */
int connection_end_tls(struct connection *connection);

/* Whether there is input that polling the socket would not report. */
int connection_has_input(const struct connection *connection);

/* Waits until it is writable or readable. Returns 0 if the time `stop_us` comes first. */
int connection_wait(const struct connection *connection, int is_write, int64_t stop_us);

#endif
