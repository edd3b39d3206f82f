/* See body.h. */
#include "store/body.h"
#include "kernels/kernels.h"
#include "store/cluster.h"

enum {
    PIECE_BYTES_MAX = 256 * 1024, /* stays in the CPU's cache from the read to the send */
    REMOTE_COPY_BYTES = 512 * 1024
};

static void add_source(struct body *body, const struct reader *reader, uint16_t device, size_t number)
{
    int is_local = cluster_device(reader->cluster, device)->index != NULL;
    body->numbers[body->source_count] = (uint8_t)number;
    body->sources[body->source_count++] = (struct source){.device = device, .is_local = is_local};
    body->has_remote |= !is_local;
}

static int choose_copy(struct body *body, const struct reader *reader, const struct lookup *lookup)
{
    int best = cluster_choose(reader->cluster, lookup->voters, lookup->voter_count, 0, STORE_PAYLOADS);
    if (best < 0)
        return STORE_UNAVAILABLE;
    add_source(body, reader, lookup->voters[best], 0);
    body->key.fragment = WHOLE_COPY;
    body->layout = (struct layout){1, 1, body->has_remote ? REMOTE_COPY_BYTES : PIECE_BYTES_MAX, lookup->record.stored_bytes};
    return STORE_READY;
}

/* Fragments end up where the ring has them. Until then, Python finds them through the record's map. */
static int choose_fragments(struct body *body, const struct reader *reader, const struct record *record)
{
    struct layout *layout = &body->layout;
    const struct store_ring *ring = cluster_ring(reader->cluster, body->key.object.prefix);
    if (!ring)
        return STORE_UNAVAILABLE;
    if (!layout_parse(layout, record->fragments, record->stored_bytes) || layout->fragment_count != ring->holders.width)
        return STORE_UNSUPPORTED;
    const uint16_t *devices = table_row(&ring->holders, body->key.object.prefix);
    /* A range within one piece needs only that. Otherwise decoding costs less than asking a slower device. */
    struct stripe stripe = layout_stripe(layout, body->position, body->stop);
    if (stripe.stop == body->stop && stripe.first == stripe.last &&
        !cluster_choose(reader->cluster, &devices[stripe.first], 1, 0, STORE_PAYLOADS)) {
        add_source(body, reader, devices[stripe.first], stripe.first);
        return STORE_READY;
    }
    for (uint32_t taken = 0; body->source_count < layout->data_count;) {
        int best = cluster_choose(reader->cluster, devices, layout->fragment_count, taken, STORE_PAYLOADS);
        if (best < 0)
            return STORE_UNAVAILABLE;
        taken |= 1u << best;
        add_source(body, reader, devices[best], (size_t)best);
    }
    return STORE_READY;
}

static uint8_t *window_of(const struct body *body, int side, size_t source)
{
    return body->buffer + (size_t)side * SEGMENT_BYTES_MAX + source * body->layout.piece_bytes;
}

static struct payload_key key_of(const struct body *body, size_t source)
{
    struct payload_key key = body->key;
    if (key.fragment != WHOLE_COPY)
        key.fragment = body->numbers[source];
    return key;
}

static void request_stripe(struct body *body, struct reader *reader, const struct stripe *stripe, int side)
{
    for (size_t i = 0; i < body->source_count; i++) {
        struct source *source = &body->sources[i];
        if (source->is_local)
            continue;
        struct wire_request request = {
            .kind = source->is_open ? WIRE_READ : WIRE_OPEN,
            .is_last = stripe->stop == body->stop,
            .device = source->device,
            .key = key_of(body, i),
            .payload_size = layout_fragment_bytes(&body->layout),
            .offset = stripe->offset,
            .size = (uint32_t)stripe->window_size,
        };
        source->is_open = 1;
        client_request(reader->client, &reader->calls[i], &request, window_of(body, side, i), request.size);
    }
}

static void begin_stripe(struct body *body)
{
    body->stripe = layout_stripe(&body->layout, body->position, body->stop);
    body->missing = (1u << body->source_count) - 1;
    body->is_loaded = 0;
    body->decoded = SIZE_MAX;
}

void body_open(struct body *body, struct reader *reader, const struct lookup *lookup, uint64_t start, uint64_t stop)
{
    const struct record *record = &lookup->record;
    *body = (struct body){body->buffer, .key.object = lookup->key, .write_id = record->fields.write_id,
                          .position = start, .stop = stop};
    memcpy(body->key.id, record->payload_id, STORE_ID_BYTES);
    if (start >= stop || stop > record->stored_bytes)
        body->status = start == stop ? STORE_END : STORE_UNSUPPORTED;
    else
        body->status = record->fragments.size ? choose_fragments(body, reader, record) : choose_copy(body, reader, lookup);
    if (body->status)
        return;
    begin_stripe(body);
    request_stripe(body, reader, &body->stripe, body->side);
}

static int load_window(struct body *body, struct reader *reader, size_t number)
{
    struct source *source = &body->sources[number];
    uint8_t *window = window_of(body, body->side, number);
    size_t size = body->stripe.window_size;
    if (!source->is_local) {
        const struct call *call = &reader->calls[number];
        if (call->status)
            return call->status;
        return call->response.size == size && are_blocks_intact(window, size, call->response.sums) ? STORE_READY : STORE_DAMAGED;
    }
    if (!source->payload) {
        struct payload_key key = key_of(body, number);
        if (!(source->payload = payload_new(reader->pool, source->device, &key, layout_fragment_bytes(&body->layout))))
            return STORE_UNAVAILABLE;
        source->payload->reader = reader->number;
    }
    return payload_read(source->payload, body->stripe.offset, size, window, NULL);
}

/* Python reads the object again, but perhaps from other devices, and then would not find the damage. */
static void report_damage(const struct body *body, struct store_cluster *cluster, size_t source)
{
    struct store_damage *damage = &cluster->damage;
    if (damage->is_found)
        return;
    int is_copy = body->key.fragment == WHOLE_COPY;
    *damage = (struct store_damage){1, body->sources[source].device, .fragment = is_copy ? -1 : body->numbers[source],
                                    .block = body->stripe.offset / BLOCK_BYTES};
    memcpy(damage->prefix, body->key.object.prefix, STORE_PREFIX_BYTES);
    memcpy(damage->write_id, is_copy ? body->write_id : body->key.id, STORE_ID_BYTES);
    cluster_call_python(cluster);
}

static int load_stripe(struct body *body, struct reader *reader)
{
    for (size_t i = 0; i < body->source_count; i++) {
        int status = body->missing >> i & 1 ? load_window(body, reader, i) : STORE_READY;
        if (status == STORE_DAMAGED)
            report_damage(body, reader->cluster, i);
        if (status == STORE_WAITING)
            reader_await(reader, body->sources[i].device, STORE_PAYLOADS);
        else if (status)
            return status;
        else
            body->missing &= ~(1u << i);
    }
    if (body->missing)
        return STORE_WAITING;
    body->is_loaded = 1;
    if (body->has_remote && body->stripe.stop < body->stop) {
        struct stripe next = layout_stripe(&body->layout, body->stripe.stop, body->stop);
        request_stripe(body, reader, &next, !body->side);
        client_send(reader->client); /* now, because the caller is about to be busy */
    }
    return STORE_READY;
}

/* Returns the window of a data piece. One that no source has is computed from the verified others. */
static const uint8_t *data_window(struct body *body, int level, size_t piece)
{
    const uint8_t *windows[DATA_COUNT_MAX];
    for (size_t i = 0; i < body->source_count; i++) {
        windows[i] = window_of(body, body->side, i);
        if (body->numbers[i] == piece)
            return windows[i];
    }
    uint8_t *decoded = body->buffer + 2 * SEGMENT_BYTES_MAX;
    if (!body->has_decoder)
        layout_decoder(body->source_count, body->numbers, body->decoder);
    if (body->decoded != piece)
        rs_dot_products(level, body->decoder[piece], body->source_count, windows, 1, &decoded, body->stripe.window_size);
    body->has_decoder = 1;
    body->decoded = piece;
    return decoded;
}

int body_next(struct body *body, struct reader *reader, struct store_text *piece)
{
    if (body->status || body->position == body->stop)
        return body->status ? body->status : STORE_END;
    if (body->position == body->stripe.stop) {
        body->side ^= body->has_remote;
        begin_stripe(body);
    }
    int status = body->is_loaded ? STORE_READY : load_stripe(body, reader);
    if (status)
        return status == STORE_WAITING ? status : (body->status = status);
    const struct stripe *stripe = &body->stripe;
    size_t number = (body->position - stripe->start) / stripe->piece_bytes;
    size_t at = (body->position - stripe->start) % stripe->piece_bytes;
    piece->data = (const char *)data_window(body, reader->cluster->level, number) + (at - stripe->window_start);
    piece->size = min_size(min_size(stripe->piece_bytes - at, stripe->stop - body->position), PIECE_BYTES_MAX);
    body->position += piece->size;
    return STORE_READY;
}

void body_close(struct body *body, struct reader *reader)
{
    for (size_t i = 0; i < body->source_count; i++)
        if (body->sources[i].payload)
            payload_close(body->sources[i].payload);
        else
            client_cancel(reader->client, &reader->calls[i]);
    body->source_count = 0;
    body->status = STORE_END;
}
