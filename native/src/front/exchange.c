/* See exchange.h. A request stays in the input until it is answered, so declining it undoes nothing. */
#include "front/exchange.h"
#include "front/report.h"
#include "system/clock.h"

/* A tenant may hold this many times the reads that are still free, so it never takes the last ones. */
enum { READS_PER_FREE_MAX = 3 };

_Static_assert(FRONT_TENANTS_MAX == UINT8_MAX + 1, "every number of a tenant is valid");
_Static_assert(FRONT_STORE + STORE_STATUS_COUNT <= FRONT_OUTCOMES, "every outcome has a counter");

void exchange_open(struct exchange *exchange, struct service *service, void *owner, struct text address)
{
    exchange->service = service;
    exchange->owner = owner;
    exchange->state = FRONT_IDLE;
    exchange->is_recalled = 0;
    exchange->read = NULL;
    exchange->address_size = address.size;
    memcpy(exchange->address, address.data, address.size);
}

static void close_read(struct exchange *exchange)
{
    if (exchange->read) {
        store_close(exchange->read);
        exchange->read = NULL;
        exchange->grant->users--;
        exchange->service->reads--;
        exchange->service->tenant_reads[exchange->tenant]--;
    }
}

static void decline(struct exchange *exchange, int reason)
{
    close_read(exchange);
    exchange->service->shared->outcomes[reason]++;
    exchange->state = FRONT_RETURNED;
}

/* Ends a request whose response has begun. */
static void finish(struct exchange *exchange, enum front_outcome outcome, int is_whole)
{
    struct front_shared *shared = exchange->service->shared;
    int64_t at_us = now_us();
    struct report report = {
        .request = &exchange->request,
        .response = &exchange->response,
        .address = {exchange->address, exchange->address_size},
        .sent_bytes = exchange->queued_bytes,
        .wall_us = wall_us(),
        .duration_us = at_us - exchange->started_us,
        .client_wait_us = exchange->client_wait_us + (exchange->blocked_us ? at_us - exchange->blocked_us : 0),
    };
    count_response(exchange->grant, &report);
    shared->outcomes[outcome]++;
    if (exchange->service->settings->process.size) {
        struct writer log = {shared->log, shared->log_bytes, sizeof shared->log, 0};
        write_log_line(&log, &report);
        if (!log.has_overflowed)
            shared->log_bytes = log.size;
    }
    close_read(exchange);
    wire_consume(&exchange->wire, exchange->request.size);
    exchange->state = !is_whole                      ? FRONT_BROKEN
                      : exchange->request.says_close ? FRONT_CLOSED
                      : exchange->is_recalled        ? FRONT_RETURNED
                                                     : FRONT_IDLE;
}

static int is_reserved(struct text path, struct text reserved)
{
    text_skip(&path, TEXT("/"));
    struct text segment = text_split(&path, '/');
    while (reserved.size)
        if (text_equals(text_split(&reserved, '/'), segment))
            return 1;
    return 0;
}

/* Returns 0 unless a version id is in the one form that Python accepts in every bucket. */
static int parse_version(struct text text, uint8_t id[STORE_ID_BYTES], struct store_text *version)
{
    *version = (struct store_text){text.data, text.size};
    if (!text.data || text_equals(text, TEXT("null")))
        return 1;
    for (size_t i = 0; i < text.size; i++)
        if (text.data[i] >= 'A' && text.data[i] <= 'F')
            return 0;
    *version = (struct store_text){(char *)id, STORE_ID_BYTES};
    return text_unhex(text, id, STORE_ID_BYTES);
}

static struct store_text for_store(struct text text)
{
    return (struct store_text){text.data, text.size};
}

/* Checks the request at the start of the input, and starts its lookup. Returns 0, or the reason not to. */
static int start(struct exchange *exchange)
{
    struct service *service = exchange->service;
    struct request *request = &exchange->request;
    struct text input = {exchange->wire.input, exchange->wire.input_size}, object;
    struct claim claim;
    struct store_text version;
    uint8_t version_id[STORE_ID_BYTES];
    int reason = parse_request(request, input, service->settings->head_bytes_max);
    if (reason || (reason = read_claim(request, &claim)))
        return reason;
    if (!parse_version(request->target.parameters[PARAMETER_VERSION_ID], version_id, &version))
        return FRONT_PARAMETER;
    if (service->shared->is_closing)
        return FRONT_CLOSING;

    /* The clock is read after the request has arrived: a revocation that preceded it has ended the grant. */
    exchange->started_us = now_us();
    struct front_grant *grant =
        grants_find(&service->grants, request, &claim, exchange->wire.tls != NULL, exchange->started_us, &object);
    if (!grant || is_reserved(request->target.raw_path, service->settings->reserved))
        return FRONT_NO_GRANT;
    if (claim.credential.size && !verify_claim(request, &claim, grant->signing_key, wall_us() / 1000000))
        return FRONT_SIGNATURE;

    struct store_name name = {for_store(grant->account), for_store(grant->bucket), for_store(grant->container_id),
                              for_store(object), version, grant->policy};
    if (service->tenant_reads[grant->tenant] >= READS_PER_FREE_MAX * (STORE_READS_MAX - service->reads) ||
        !(exchange->read = store_lookup(service->store, &name, exchange->owner)))
        return FRONT_BUSY;
    service->reads++;
    service->tenant_reads[exchange->tenant = grant->tenant]++;
    (exchange->grant = grant)->users++;
    exchange->record = NULL;
    exchange->has_begun = 0;
    exchange->queued_bytes = 0;
    exchange->client_wait_us = exchange->blocked_us = 0;
    exchange->state = FRONT_READING;
    return 0;
}

/* Prepares the response to a record, without sending it yet. Returns 0, or the reason to decline. */
static int prepare(struct exchange *exchange, const struct store_record *record)
{
    struct service *service = exchange->service;
    /* A move to another storage policy waits for grants, but not for lookups. */
    if (now_us() >= exchange->grant->expires_us)
        return FRONT_NO_GRANT;
    struct writer head = {exchange->wire.output, 0, sizeof exchange->wire.output, 0};
    exchange->response = (struct response){service->settings, exchange->grant, ++service->last_id, {0}};
    int reason = write_response(&head, &exchange->response, &exchange->request, record, wall_us() / 1000000);
    if (reason)
        return reason;
    struct selection selection = exchange->response.selection;
    exchange->record = record;
    exchange->head_size = head.size;
    exchange->body_bytes = exchange->request.is_head ? 0 : selection.stop - selection.start;
    if (exchange->body_bytes)
        store_select(exchange->read, selection.start, selection.stop);
    return 0;
}

/* Queues the next piece of the response, if the store has it. Returns 0, or the reason why it never will. */
static int queue_piece(struct exchange *exchange)
{
    int status = STORE_READY, reason;
    if (!exchange->record) {
        const struct store_record *record;
        status = store_result(exchange->read, &record);
        if (status == STORE_READY && (reason = prepare(exchange, record)))
            return reason;
    }
    /* The head waits for the first piece, so that most failures can still be declined. */
    struct store_text piece = {0};
    if (status == STORE_READY && exchange->body_bytes)
        status = store_next(exchange->read, &piece);
    if (status != STORE_READY)
        return status == STORE_WAITING ? 0 : FRONT_STORE + status;
    /* Whatever the store does, the body is never longer than the head declares. */
    if (piece.size > exchange->body_bytes - exchange->queued_bytes)
        return FRONT_STORE + STORE_DAMAGED;
    wire_queue(&exchange->wire, exchange->has_begun ? 0 : exchange->head_size, (struct text){piece.data, piece.size});
    exchange->has_begun = 1;
    exchange->queued_bytes += piece.size;
    exchange->state = FRONT_SENDING;
    return 0;
}

static int send_piece(struct exchange *exchange)
{
    if (exchange->blocked_us)
        exchange->client_wait_us += now_us() - exchange->blocked_us;
    int result = wire_send(&exchange->wire);
    exchange->blocked_us = result ? 0 : now_us();
    if (!result)
        return 0;
    if (result > 0 && exchange->queued_bytes < exchange->body_bytes) {
        exchange->state = FRONT_READING;
        return 1;
    }
    finish(exchange, FRONT_SERVED, result > 0);
    return exchange->state == FRONT_IDLE && (exchange->wire.input_size || exchange->wire.is_readable);
}

int exchange_step(struct exchange *exchange)
{
    int reason;
    if (exchange->state == FRONT_IDLE) {
        int has_input = exchange->wire.input_size ? 1 : wire_receive(&exchange->wire);
        if (has_input < 0)
            exchange->state = FRONT_RETURNED; /* Python will find the end of the stream too */
        else if (!has_input)
            return exchange->wire.is_readable;
        else if ((reason = start(exchange)))
            decline(exchange, reason);
    }
    if (exchange->state == FRONT_READING && (reason = queue_piece(exchange))) {
        if (exchange->has_begun)
            exchange->state = FRONT_STALLED;
        else
            decline(exchange, reason);
    }
    return exchange->state == FRONT_SENDING && send_piece(exchange);
}

void exchange_close(struct exchange *exchange, uint64_t sent_bytes)
{
    exchange->is_recalled = 1;
    if (exchange->state == FRONT_STALLED) {
        exchange->queued_bytes += sent_bytes;
        finish(exchange, FRONT_RESUMED, exchange->queued_bytes == exchange->body_bytes);
    } else if (exchange->read && exchange->has_begun) {
        finish(exchange, FRONT_SERVED, 0);
    } else if (exchange->state < FRONT_RETURNED) {
        close_read(exchange);
        exchange->state = FRONT_RETURNED;
    }
}
