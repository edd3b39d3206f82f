/* The requests of one lent connection, each from its first byte to its line in the log. */
#ifndef ATOLL_FRONT_EXCHANGE_H
#define ATOLL_FRONT_EXCHANGE_H

#include "front/grants.h"
#include "front/response.h"
#include "front/wire.h"

/* What all exchanges of a front use. */
struct service {
    const struct front_settings *settings;
    struct front_shared *shared;
    struct store *store;
    struct grants grants;
    uint32_t last_id;
    uint32_t reads, tenant_reads[FRONT_TENANTS_MAX]; /* that are open */
};

struct exchange {
    struct service *service;
    void *owner; /* what store_poll returns for it */
    enum front_state state;
    int is_recalled;
    uint8_t tenant; /* of its latest request; that of the next is unknown until it is parsed */

    /* The request in progress, if `read` is not NULL. */
    struct store_read *read;
    const struct store_record *record; /* NULL until it is found */
    struct front_grant *grant;
    size_t head_size;
    int has_begun;                   /* whether the head is queued, so that declining is no longer possible */
    uint64_t body_bytes, queued_bytes;
    int64_t started_us, client_wait_us;
    int64_t blocked_us; /* since when the socket is full; 0 if it is not */
    struct response response;
    struct request request;

    size_t address_size;
    char address[FRONT_NAME_BYTES_MAX];
    struct wire wire;
};

/* The address must fit. The caller opens the wire. */
void exchange_open(struct exchange *exchange, struct service *service, void *owner, struct text address);

/*
 * Does a bounded amount of work: it ends at most one request, and sends at most one piece of a body.
 * Returns whether it could go on without an event. The log must have room for a line.
 */
int exchange_step(struct exchange *exchange);

/* Ends the request in progress, if any; see front_release. The log must have room for a line. */
void exchange_close(struct exchange *exchange, uint64_t sent_bytes);

#endif
