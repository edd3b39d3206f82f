/*
 * Fuzzes the native front through a socket. Built and run by test_front_fuzzer.py.
 *
 * An input has four bytes of options, then "name=value" lines that become the record's metadata, an
 * empty line, and the bytes of a client. Besides what the sanitizers find, it checks that
 *   - each request is either answered or returned unchanged, in order;
 *   - each response is well-formed, and has the object's bytes and no others;
 *   - a response is cut off only if the front says so;
 *   - no object is looked up outside a grant's prefix, or without a signature that the test made;
 *   - each response is counted and logged once, and no read or grant stays in use.
 */
#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#define check(condition, what) ((condition) ? (void)0 : (fprintf(stderr, "not true: %s\n", what), abort()))

#include "front_store.h"

enum { OPTION_BYTES = 4, FAILS = 1, WAITS = 2, IS_SLOW = 4, IS_RECALLED = 8, IS_CANCELLED = 16, LOGS_JSON = 32 };

/* The test signs with this time and a key of zeros. The build renames clock_gettime to it. */
#define START_S 1800000000
static int64_t clock_us;

int fake_clock_gettime(clockid_t clock, struct timespec *now)
{
    clock_us += 100;
    *now = (struct timespec){(clock == CLOCK_REALTIME ? START_S : 0) + clock_us / 1000000, clock_us % 1000000 * 1000};
    return 0;
}

#define GRANT(name) .bucket = LITERAL(name), .user = LITERAL("\"user\""), .expires_us = INT64_MAX
#define CREDENTIAL LITERAL("KEY/20270115/us-east-1/s3/aws4_request")

static struct front_grant grants[] = {
    {GRANT("public"), .host = LITERAL("host"), .prefix = LITERAL("open/"), .may_read_versions = 1, .is_versioned = 1},
    {GRANT("public"), .host = LITERAL("public.host"), .prefix = LITERAL("open/"), .is_virtual_host = 1, .tenant = 1,
     .headers = LITERAL("Vary: Origin\r\n")},
    {GRANT("private"), .host = LITERAL("host"), .credential = CREDENTIAL, .may_read_versions = 1, .tenant = 255},
    {GRANT("private"), .host = LITERAL("session"), .credential = CREDENTIAL, .token = LITERAL("TO/KEN+=")},
    {GRANT("forbidden"), .host = LITERAL("host"), .needs_tls = 1},
    {GRANT("v1"), .host = LITERAL("host")},
};

static struct front_settings settings = {FRONT_HEAD_BYTES_MAX, LITERAL("Server: Atoll\r\n"), LITERAL("0123ABCD"),
                                         LITERAL("-/v1"), LITERAL("\"worker\""), 0, 2000, {100, 1000}};
static struct front_shared shared;
static struct front *front;

/* One run. */
static struct {
    int sockets[2];
    struct text sent;   /* by the client */
    char *received;     /* by the client */
    size_t received_size, log_lines;
} run;

static void check_lookup(const struct store_name *name)
{
    struct text bucket = {name->container.data, name->container.size}, object = {name->object.data, name->object.size};
    check(object.size && object.size <= 1024 && !memchr(object.data, 0, object.size), "a name is valid");
    if (text_equals(bucket, TEXT("public")))
        check(text_starts(object, TEXT("open/")), "an object lies below the grant's prefix");
    else
        check(text_equals(bucket, TEXT("private")) && text_equals(object, TEXT("signed \xc3\xa4+~")),
              "a signature covers the object's name");
}

static struct text make_record(struct text rest, uint64_t size)
{
    struct store_record *record = &store.record;
    *record = (struct store_record){.packed = LITERAL("packed"), .etag = LITERAL("0123abcd"), .size_bytes = size,
                                    .content_type = LITERAL("text/plain"), .created = {1, 0xa3}, .is_null = size % 2};
    for (struct text value; (value = text_split(&rest, '\n')).size;) {
        int is_user = text_skip(&value, TEXT("+"));
        struct text name = text_split(&value, '=');
        size_t *count = is_user ? &record->metadata_count : &record->system_count;
        if (*count < STORE_PAIRS_MAX)
            (is_user ? record->metadata : record->system)[(*count)++] =
                (struct store_pair){{name.data, name.size}, {value.data, value.size}};
    }
    return rest;
}

static void receive(size_t bytes_max)
{
    char buffer[65536];
    ssize_t size;
    while (bytes_max && (size = recv(run.sockets[1], buffer, bytes_max < 65536 ? bytes_max : 65536, 0)) > 0) {
        run.received = realloc(run.received, run.received_size + (size_t)size);
        memcpy(run.received + run.received_size, buffer, (size_t)size);
        run.received_size += (size_t)size;
        bytes_max -= (size_t)size;
    }
}

static void take_log(void)
{
    for (struct text rest = {shared.log, shared.log_bytes}; rest.size; run.log_lines++) {
        struct text line = text_split(&rest, '\n');
        check(rest.data && text_is_printable(line), "a line of the log is whole and printable");
        for (const char *at = line.data; (at = memmem(at, (size_t)(line.data + line.size - at), "Signature=", 10)); at++)
            check(memcmp(at - 6, "X-Amz-", 6) || (at[-7] != '?' && at[-7] != '&') || at[10] == '*' ||
                      at[10] == '\\' || !memchr(line.data, '?', (size_t)(at - line.data)),
                  "the log hides signatures");
    }
    shared.log_bytes = 0;
}

/* Returns the number after a label in a head, or -1. */
static int64_t number_after(struct text head, const char *label)
{
    const char *at = memmem(head.data, head.size, label, strlen(label));
    return at ? strtoll(at + strlen(label), NULL, 10) : -1;
}

/* Removes a head from a stream and returns it; it is empty if it is incomplete. */
static struct text next_head(struct text *stream)
{
    const char *end = stream->size ? memmem(stream->data, stream->size, "\r\n\r\n", 4) : NULL;
    struct text head = {stream->data, end ? (size_t)(end + 4 - stream->data) : 0};
    text_skip(stream, head);
    return head;
}

/* Removes the response to a request from what the client has received. Returns whether it is whole. */
static int check_response(struct text request, struct text *stream)
{
    struct text head = next_head(stream);
    if (!head.size)
        return *stream = (struct text){0}, 0;
    for (struct text rest = {head.data, head.size - 2}; rest.size;) {
        struct text line = text_split(&rest, '\n');
        check(line.size > 1 && line.data[--line.size] == '\r' && text_is_printable(line), "a header is printable");
    }
    int64_t status = number_after(head, "HTTP/1.1 "), length = number_after(head, "\r\ncontent-length: ");
    int64_t start = status == 206 ? number_after(head, "\r\nContent-Range: bytes ") : 0;
    check(status == 200 ? length == (int64_t)store.record.size_bytes : status == 206 ? length > 0 && start >= 0
                        : status == 304 && length < 0, "status and length agree");
    size_t size = status == 304 || text_starts(request, TEXT("HEAD")) ? 0 : (size_t)length;
    struct text body = {stream->data, size < stream->size ? size : stream->size};
    for (size_t i = 0; i < body.size; i++)
        check(body.data[i] == object_byte((uint64_t)start + i), "a body has the object's bytes");
    text_skip(stream, body);
    return body.size == size;
}

static void check_exchanges(uint64_t responses, int state, struct text unread)
{
    struct text requests = run.sent, stream = {run.received, run.received_size};
    for (uint64_t i = 1; i <= responses; i++) {
        struct text request = next_head(&requests);
        check(request.size, "each response has a request");
        check(check_response(request, &stream) || (i == responses && state == FRONT_BROKEN), "a response is whole");
    }
    check(!stream.size, "nothing else is sent");
    static char left[65536];
    ssize_t size = recv(run.sockets[0], left, sizeof left, 0);
    check(text_skip(&requests, unread) && text_equals(requests, (struct text){left, size < 0 ? 0 : (size_t)size}),
          "all other bytes are returned or unread");
    check(run.log_lines == responses, "each response is logged");
}

/* Does Python's part for a stalled body. Returns how much it has sent. */
static uint64_t resume(struct front_client *client)
{
    struct front_rest rest;
    front_client_rest(client, &rest);
    check(rest.start < rest.stop && rest.grant->users == 1 && text_equals(rest.record, TEXT("packed")), "a rest is valid");
    uint64_t size = choose(4) ? rest.stop - rest.start : choose(rest.stop - rest.start);
    receive(SIZE_MAX);
    run.received = realloc(run.received, run.received_size + size + 1);
    for (uint64_t i = 0; i < size; i++)
        run.received[run.received_size++] = object_byte(rest.start + i);
    return size;
}

/* Gives the front turns until it returns the connection. The client hangs up once all is sent. */
static void serve(struct front_client *client, int options, struct text unsent)
{
    for (int turns = 0; front_client_state(client) < FRONT_RETURNED; turns++) {
        check(turns < 100000, "the front makes progress");
        size_t size = choose(2) ? unsent.size : choose(unsent.size + 1);
        ssize_t sent = size ? send(run.sockets[1], unsent.data, size, 0) : 0;
        text_skip(&unsent, (struct text){unsent.data, sent < 0 ? 0 : (size_t)sent});
        if (!unsent.size)
            shutdown(run.sockets[1], SHUT_WR);
        if (((options & IS_CANCELLED) && !choose(4)) ||
            ((options & IS_RECALLED) && !choose(4) && front_recall(client) >= FRONT_RETURNED))
            break;
        front_turn(front, run.sockets[1], choose(64) ? 0 : 300); /* a response then interrupts the turn */
        take_log();
        int is_returned = front_client_state(client) >= FRONT_RETURNED;
        check(front_next_returned(front) == (is_returned ? run.sockets[0] : -1), "a return is announced");
        receive(options & IS_SLOW ? choose(8192) : SIZE_MAX);
    }
    run.sent.size -= unsent.size;
}

static void print_outcomes(void)
{
    for (int i = 0; i < FRONT_OUTCOMES; i++)
        printf("%llu\n", (unsigned long long)shared.outcomes[i]);
}

static void open_front(void)
{
    store = (struct store){.wakeup = eventfd(0, EFD_NONBLOCK), .on_lookup = check_lookup};
    front = front_new(&settings, &shared, &store);
    for (size_t i = 0; i < COUNT(grants); i++)
        check(front_add_grant(front, &grants[i]), "a grant is installed");
    atexit(print_outcomes);
}

static uint64_t count_responses(void)
{
    uint64_t count = 0;
    for (size_t i = 0; i < COUNT(grants); i++) {
        check(!grants[i].users, "no grant stays in use");
        count += grants[i].requests;
    }
    check(count == shared.outcomes[FRONT_SERVED] + shared.outcomes[FRONT_RESUMED], "each response is counted");
    return count;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const uint64_t SIZES[] = {10, 0, 1, 101, 4096, 32767, 70000, 150001};
    if (size < OPTION_BYTES)
        return 0;
    if (!front)
        open_front();
    int options = data[0];
    clock_us = 0;
    settings.logs_json = (options & LOGS_JSON) != 0;
    shared.rivals = data[1] / 64;
    store.fails = options & FAILS, store.waits = options & WAITS, store.choices = data[2];
    run.sent = make_record((struct text){(char *)data + OPTION_BYTES, size - OPTION_BYTES}, SIZES[data[1] % COUNT(SIZES)]);
    run.received = NULL, run.received_size = run.log_lines = 0;
    check(!socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, run.sockets), "there are sockets");
    if (options & IS_SLOW)
        setsockopt(run.sockets[0], SOL_SOCKET, SO_SNDBUF, &(int){4096}, sizeof(int));

    uint64_t before = count_responses();
    struct text unsent = run.sent, first = {unsent.data, unsent.size * (256u - data[3]) / 256};
    text_skip(&unsent, first);
    struct front_client *client = malloc(front_client_size());
    struct text unread = first;
    int state = front_lend(front, client, run.sockets[0], NULL, "\"::1\"", 5, first.data, first.size);
    take_log();
    if (state < 0) {
        run.sent = first;
    } else {
        serve(client, options, unsent);
        unread = front_release(client, front_client_state(client) == FRONT_STALLED ? resume(client) : 0);
        state = front_client_state(client);
        check(state == FRONT_RETURNED || state == FRONT_CLOSED || state == FRONT_BROKEN, "a loan has ended");
        take_log();
    }
    receive(SIZE_MAX);
    check_exchanges(count_responses() - before, state, unread);
    for (int i = 0; i < READS_MAX; i++)
        check(!store.reads[i].owner, "no read stays open");
    free(client);
    free(run.received);
    close(run.sockets[0]);
    close(run.sockets[1]);
    return 0;
}
