/*
 * Serves S3's GetObject and HeadObject on connections that Python lends, under grants that Python
 * gives. Whatever it does not fully understand it declines before it has sent a byte, and returns the
 * connection with the unread input. docs/design/native-reads.md has the design.
 *
 * Python allocates every structure, and nothing is allocated for a request. All calls belong to the
 * thread of the event loop, and only front_turn waits.
 */
#ifndef ATOLL_FRONT_H
#define ATOLL_FRONT_H

#include <stddef.h>
#include <stdint.h>

struct connection;
struct store;
struct store_read;
struct front;
struct front_client;

enum {
    FRONT_HEAD_BYTES_MAX = 8192,
    FRONT_HEADERS_MAX = 56,
    FRONT_GRANTS_MAX = 256,
    FRONT_TENANTS_MAX = 256,
    FRONT_KEY_BYTES = 32,
    FRONT_NAME_BYTES_MAX = 1024, /* of a process, a user or a client's address, as they are logged */
    FRONT_BOUNDS = 15,
    FRONT_BINS = 16,
    FRONT_STATUSES = 3 /* 200, 206 and 304 */
};

/* What became of a request. The reasons of the store follow, as FRONT_STORE + its status. */
enum front_outcome {
    FRONT_SERVED,
    FRONT_RESUMED, /* served, but Python had to send the rest of the body */
    FRONT_METHOD,
    FRONT_INCOMPLETE, /* the head has not arrived in one piece, or is too long */
    FRONT_SYNTAX,
    FRONT_HEADER,
    FRONT_PARAMETER,
    FRONT_SIGNATURE,
    FRONT_NO_GRANT,
    FRONT_CLOSING, /* the server wants connections to end */
    FRONT_BUSY,    /* the store, or the tenant, has too many open reads */
    FRONT_METADATA,
    FRONT_CONDITION,
    FRONT_STORE
};
enum { FRONT_OUTCOMES = 32 };

/* The front has the connection in the first three states. In the others, it is Python's again. */
enum front_state {
    FRONT_IDLE,
    FRONT_READING, /* it waits for the store */
    FRONT_SENDING, /* it waits for the client, or for its next turn */
    FRONT_RETURNED,
    FRONT_CLOSED, /* the client asked to close the connection, and has its response */
    FRONT_BROKEN, /* a response was cut off, so the connection must be reset */
    FRONT_STALLED /* the store failed within a body; see front_client_rest */
};

/* Not terminated. */
struct text {
    const char *data;
    size_t size;
};

/* The responses to one method. */
struct front_tally {
    uint64_t statuses[FRONT_STATUSES], bins[FRONT_BINS], sent_bytes, duration_us;
};

/* See storage/s3/access/grant.py. It must stay allocated while it is installed or has users. */
struct front_grant {
    struct text credential, token, host, account, bucket, container_id, prefix;
    struct text user;    /* as a JSON string */
    struct text headers; /* lines for every response */
    uint8_t signing_key[FRONT_KEY_BYTES];
    uint32_t policy;
    uint8_t tenant; /* grants with the same number have one share of the front */
    int is_virtual_host, needs_tls, is_versioned, may_read_versions;
    int64_t expires_us; /* by CLOCK_MONOTONIC; Python may change it between calls */

    /* The front writes these. */
    uint32_t users; /* requests in progress */
    uint64_t requests, sent_bytes;
    struct front_tally tallies[2]; /* of GET and HEAD; Python may clear them */
};

/* These and their texts must outlive the front. */
struct front_settings {
    size_t head_bytes_max;
    struct text headers;   /* lines for every response */
    struct text id_prefix; /* of request ids */
    struct text reserved;  /* first segments of paths that may not be S3's, separated by slashes */
    struct text process;   /* as a JSON string; empty if there is no access log */
    int logs_json;
    int64_t slow_us;                 /* the log says where a request waited if it took this long */
    int64_t bounds_us[FRONT_BOUNDS]; /* of the histograms' bins */
};

/* What Python reads and writes between calls. It must outlive the front. */
struct front_shared {
    int is_closing;   /* set by Python: decline all requests */
    uint32_t rivals;  /* set by Python: for how many tenants it works itself */
    size_t log_bytes; /* Python takes the lines and clears this, after any call that may serve */
    char log[65536];
    uint64_t outcomes[FRONT_OUTCOMES];
};

/* The part of a body that is left. The pointers stay valid until front_release. */
struct front_rest {
    struct front_grant *grant;
    struct text record; /* as msgpack */
    struct store_read *read; /* which still has its files open */
    uint64_t start, stop;
};

/* Returns NULL on failure, with errno. */
struct front *front_new(const struct front_settings *settings, struct front_shared *shared,
                        struct store *store);
void front_free(struct front *front);

/* Readable when front_turn has something to do. */
int front_epoll(const struct front *front);

/*
 * Serves for up to 10 ms. If it has work, it takes about as long as the caller has just been busy. Beyond that,
 * it serves and waits for requests only while the caller is idle: for `idle_us`, or until `interrupt` is readable.
 */
void front_turn(struct front *front, int interrupt, uint32_t idle_us);

/* Returns the socket of a client that has become Python's again, or -1. Call it after each turn. */
int front_next_returned(struct front *front);

/* Returns 0 if the table is full. Removing a grant also makes it expire. */
int front_add_grant(struct front *front, struct front_grant *grant);
void front_remove_grant(struct front *front, struct front_grant *grant);

/* A client is this many bytes of memory, aligned as by malloc, and serves one loan after another. */
size_t front_client_size(void);

/*
 * Lends a connection with the input that was read from it. `tls` is NULL if it is plain, and `address`
 * is a JSON string. Returns a state, after which front_release must be called in the end; or -1 if the
 * first request was declined at once, and nothing has changed.
 */
int front_lend(struct front *front, struct front_client *client, int socket,
               struct connection *tls, const char *address, size_t address_size, const char *input,
               size_t input_size);

int front_client_state(const struct front_client *client);
uint64_t front_client_moved_bytes(const struct front_client *client);
void front_client_rest(const struct front_client *client, struct front_rest *rest);

/* Has a client returned after its current response. Returns its state. */
int front_recall(struct front_client *client);

/*
 * Ends a loan, in any state, and returns the unread input. `sent_bytes` is how much of a stalled body
 * Python has sent. The state afterwards is FRONT_RETURNED, FRONT_CLOSED or FRONT_BROKEN.
 */
struct text front_release(struct front_client *client, uint64_t sent_bytes);

#endif
