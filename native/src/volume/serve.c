/*
 * Reads and writes of one NBD client, as fast as they come. Only what is simple is done here: whole
 * blocks whose locations are known, and writes that the open segment has room for; and small
 * flushes, if the caller allows. All else is left to Python, where the protocol and the volume are
 * written out in full.
 */
#define _GNU_SOURCE
#include <endian.h>
#include <string.h>

#include "system/clock.h"
#include "volume/flush.h"
#include "volume/read.h"
#include "volume/turn.h"
#include "volume/write.h"

enum {
    REQUEST_BYTES = 28,
    HEAD_BYTES = 28, /* the most before the data of an answer */
    MAGIC = 0x25609513,
    REPLY_MAGIC = 0x67446698,
    CHUNK_MAGIC = 0x668e33ef,
    READ = 0,
    WRITE = 1,
    FLUSH = 3,
    FUA = 1,
    THROTTLE_US = 2000, /* a longer delay is left to the caller, where other requests can overtake */
    BURST_BYTES = 1 << 18, /* of answers; with more, others would wait and buffers grow */
    COPIED_BYTES = 1 << 17,
    WAIT_US = 100,
    SPIN_US = 60,
    SYNC_BUDGETS = 4 /* a client whose flushes are answered here has the disk to itself */
};

struct request {
    uint32_t magic;
    uint16_t flags, command;
    uint64_t cookie, offset;
    uint32_t length;
} __attribute__((packed));

/* Requests that arrived together. */
struct batch {
    struct write_group group;
    struct request writes[GROUP_WRITES];
    struct read_group misses;
    size_t reads, read_bytes, write_bytes;
};

static void put(struct volume_front *front, const void *data, size_t length)
{
    memcpy(front->out + front->out_length, data, length);
    front->out_length += length;
}

static int send_answers(struct volume_front *front)
{
    size_t sent = 0;
    int64_t done = 0;
    while (sent < front->out_length &&
           (done = connection_send(front->client, front->out + sent, front->out_length - sent)) > 0)
        sent += (size_t)done;
    front->out_length -= sent;
    memmove(front->out, front->out + sent, front->out_length);
    if (!front->out_length)
        return VOLUME_IDLE;
    return done < 0 ? VOLUME_GONE : VOLUME_BLOCKED;
}

/* Like put, but much data is sent from where it is. The next send reports an error. */
static void put_or_send(struct volume_front *front, const uint8_t *data, size_t length)
{
    int64_t sent = 0;
    if (length > COPIED_BYTES && send_answers(front) == VOLUME_IDLE)
        sent = connection_send(front->client, data, length);
    size_t skipped = sent < 0 ? 0 : (size_t)sent;
    put(front, data + skipped, length - skipped);
}

static void acknowledge(struct volume_front *front, uint64_t cookie)
{
    uint32_t head[2] = {htobe32(REPLY_MAGIC), 0};
    put(front, head, sizeof head);
    put(front, &cookie, sizeof cookie);
}

static void put_data_head(struct volume_front *front, const struct request *request)
{
    if (!front->has_chunks) {
        acknowledge(front, request->cookie);
        return;
    }
    struct {
        uint32_t magic;
        uint16_t flags, type;
        uint64_t cookie;
        uint32_t length;
        uint64_t offset;
    } __attribute__((packed)) head = {htobe32(CHUNK_MAGIC), htobe16(1),
                                      htobe16(1),           request->cookie,
                                      htobe32(8 + be32toh(request->length)), request->offset};
    put(front, &head, sizeof head);
}

static void add_flush(struct volume_front *front, uint64_t cookie)
{
    if (!front->flush_count)
        front->flush_us = front->received_us;
    front->flushes[front->flush_count++] = cookie;
}

/* Puts the answer to a read into `out`, or notes a miss. Returns 0 if the caller has to do the read. */
static int take_read(int level, struct volume_front *front, struct batch *batch,
                     const struct request *request)
{
    size_t before = front->out_length, length = be32toh(request->length);
    uint64_t offset = be64toh(request->offset), count = length / VOLUME_BLOCK_BYTES;
    put_data_head(front, request);
    if (!volume_read_cached(level, front, offset / VOLUME_BLOCK_BYTES, count, front->out + front->out_length)) {
        front->out_length = before;
        return read_group_add(front, &batch->misses, be64toh(request->cookie), offset, count);
    }
    front->out_length += length;
    batch->reads++;
    batch->read_bytes += length;
    return 1;
}

void volume_answer_reads(struct volume_front *front)
{
    for (struct block_read *read = volume_reads_take(front), *next; read; read = next) {
        uint32_t length = (uint32_t)read->count * VOLUME_BLOCK_BYTES;
        struct request request = {.cookie = htobe64(read->tag.cookie),
                                  .offset = htobe64(read->tag.offset), .length = htobe32(length)};
        put_data_head(front, &request);
        volume_decrypt(front->cipher, read->places, read->count, read->data);
        put_or_send(front, read->data, length);
        volume_count(front->counters, VOLUME_OP_READ, 1, length, now_us() - read->tag.start_us);
        next = read->next;
        block_read_free(read);
    }
}

static int take_write(int level, const struct volume_front *front, struct batch *batch,
                      const struct request *request, const uint8_t *data)
{
    size_t length = be32toh(request->length), done = batch->group.count ? 0 : front->sliced_bytes;
    batch->writes[batch->group.count] = *request;
    if (!write_group_add(level, front, &batch->group, (be64toh(request->offset) + done) / VOLUME_BLOCK_BYTES,
                         (length - done) / VOLUME_BLOCK_BYTES, data + done))
        return 0;
    batch->write_bytes += length;
    return 1;
}

/* Appends the next slice of the write that `received` begins with. take_write does the last one. */
static int write_slice(int level, struct volume_front *front, struct write_group *group,
                       const struct request *request)
{
    size_t done = front->sliced_bytes;
    if (front->index + (be32toh(request->length) - done) / VOLUME_BLOCK_BYTES > front->blocks ||
        !write_group_add(level, front, group, (be64toh(request->offset) + done) / VOLUME_BLOCK_BYTES,
                         front->slice_bytes / VOLUME_BLOCK_BYTES, front->received + REQUEST_BYTES + done))
        return VOLUME_OTHER; /* the caller writes all of it again */
    if (write_group_commit(front, group))
        return VOLUME_FAILED;
    front->sliced_bytes += front->slice_bytes;
    return VOLUME_IDLE;
}

/* Takes a read or write within the limits. Returns VOLUME_IDLE if it did; only then is it charged. */
static int take(int level, struct volume_front *front, struct batch *batch,
                const struct request *request, const uint8_t *data)
{
    int is_write = request->command == htobe16(WRITE);
    size_t length = be32toh(request->length);
    double now_s = front->limits ? (double)now_us() / 1e6 + front->limits->clock_offset_s : 0;
    double delay_s = front->limits ? volume_limits_delay(front->limits, now_s, is_write, 1, length) : 0;
    /* A request is throttled only once. Otherwise other clients could take its tokens for ever. */
    front->delay_s = front->delay_s > 0 || delay_s > THROTTLE_US / 1e6 ? 0 : delay_s;
    if (delay_s > 0)
        return front->delay_s > 0 ? VOLUME_THROTTLED : VOLUME_OTHER;
    if (is_write ? !take_write(level, front, batch, request, data)
                 : !take_read(level, front, batch, request))
        return VOLUME_OTHER;
    if (front->limits)
        volume_limits_charge(front->limits, now_s, is_write, 1, length);
    return VOLUME_IDLE;
}

/* Commits the writes, and acknowledges those that need no flush. Returns 0, or -1 on failure. */
static int finish(struct volume_front *front, const struct batch *batch)
{
    const struct write_group *group = &batch->group;
    if (write_group_commit(front, group))
        return -1;
    for (size_t i = 0; i < group->count; i++)
        (batch->writes[i].flags || front->syncs_writes ? add_flush : acknowledge)(front, batch->writes[i].cookie);
    int64_t latency_us = now_us() - front->received_us;
    volume_count(front->counters, VOLUME_OP_READ, batch->reads, batch->read_bytes, latency_us);
    volume_count(front->counters, VOLUME_OP_WRITE, group->count, batch->write_bytes, latency_us);
    if (group->count)
        front->sliced_bytes = 0;
    return 0;
}

/* Whether a request is about whole blocks of the volume, has no flag but FUA, and fits the buffers. */
static int is_simple(const struct volume_front *front, const struct request *request)
{
    uint64_t offset = be64toh(request->offset), length = be32toh(request->length);
    uint16_t command = be16toh(request->command);
    return request->magic == htobe32(MAGIC) && !(request->flags & ~htobe16(command == WRITE ? FUA : 0)) &&
           (command == READ || command == WRITE) && length && length <= VOLUME_SERVE_BYTES &&
           !((offset | length) % VOLUME_BLOCK_BYTES) && offset <= front->size_bytes &&
           length <= front->size_bytes - offset;
}

/* Does what was received; returns VOLUME_IDLE if it did all that it could. */
static int burst(int level, struct volume_front *front)
{
    static _Thread_local struct batch batch;
    size_t at = 0, flush_count = front->flush_count;
    int outcome = VOLUME_IDLE;
    batch.group.count = batch.group.blocks = batch.reads = batch.read_bytes = batch.write_bytes = 0;
    batch.misses.count = batch.misses.blocks = 0;
    while (front->received_length - at >= REQUEST_BYTES && batch.group.count < GROUP_WRITES) {
        struct request request;
        memcpy(&request, front->received + at, sizeof request);
        size_t length = be32toh(request.length);
        int is_write = request.command == htobe16(WRITE);
        int has_room = front->flush_count + batch.group.count < VOLUME_FLUSHES;
        if (has_room && request.magic == htobe32(MAGIC) && request.command == htobe16(FLUSH) &&
            !request.flags) {
            add_flush(front, request.cookie);
            at += REQUEST_BYTES;
            continue;
        }
        if (!has_room || !is_simple(front, &request)) {
            outcome = VOLUME_OTHER;
            break;
        }
        if (is_write && front->received_length - at - REQUEST_BYTES < length)
            break;
        if (!is_write && front->out_length && front->out_length + length > BURST_BYTES)
            break; /* once the answers before it are sent */
        if (is_write && front->slice_bytes && !front->limits) {
            if (at && batch.write_bytes + length > front->slice_bytes)
                break;
            if (!at && length - front->sliced_bytes > front->slice_bytes)
                return write_slice(level, front, &batch.group, &request);
        }
        outcome = take(level, front, &batch, &request, front->received + at + REQUEST_BYTES);
        if (outcome != VOLUME_IDLE)
            break;
        at += REQUEST_BYTES + (is_write ? length : 0);
    }
    if (finish(front, &batch)) { /* nothing of this burst is answered, and the caller does it again */
        front->out_length = 0;
        front->flush_count = flush_count;
        return VOLUME_FAILED;
    }
    if (volume_reads_exchange(front, &batch.misses))
        return VOLUME_GONE;
    volume_answer_reads(front);
    front->received_length -= at;
    memmove(front->received, front->received + at, front->received_length);
    return outcome;
}

/* Waits a moment for more bytes. Waking this process would cost a busy client more than its request. */
static int receive(struct volume_front *front, int64_t stop_us)
{
    size_t room = VOLUME_SERVE_BYTES + REQUEST_BYTES - front->received_length;
    int64_t sleep_us = now_us() + SPIN_US;
    for (;;) {
        int64_t got = connection_receive(front->client, front->received + front->received_length, room);
        if (got < 0)
            return -1;
        if (got) {
            front->received_length += (size_t)got;
            front->received_us = now_us();
            return 1;
        }
        if (!volume_has_time(stop_us))
            return 0;
        if (volume_has_reads(front))
            return volume_reads_wait(front, stop_us);
        int is_ready = 0;
        while (front->is_brisk && !is_ready && volume_has_time(sleep_us))
            is_ready = connection_wait(front->client, 0, 0);
        if (!is_ready && volume_has_time(stop_us))
            is_ready = connection_wait(front->client, 0, now_us() + WAIT_US);
        front->is_brisk = now_us() < sleep_us;
        if (!is_ready)
            return 0;
    }
}

/* Answers the requests that wait for a flush, if the log becomes durable in time. */
static int flush(int level, struct volume_front *front)
{
    int result = volume_flush(level, front);
    if (result <= 0)
        return result ? VOLUME_FAILED : VOLUME_IDLE;
    volume_count(front->counters, VOLUME_OP_FLUSH, front->flush_count, 0, now_us() - front->flush_us);
    for (size_t i = 0; i < front->flush_count; i++)
        acknowledge(front, front->flushes[i]);
    front->flush_count = 0;
    return send_answers(front);
}

static int serve(int level, struct volume_front *front, int budget_us)
{
    int64_t begin_us = now_us(), stop_us = begin_us + budget_us;
    if (!front->received_us)
        front->received_us = begin_us;
    for (;;) {
        size_t before = front->received_length;
        int outcome = burst(level, front);
        int sent = outcome == VOLUME_FAILED ? VOLUME_IDLE : send_answers(front);
        if (outcome != VOLUME_IDLE || sent != VOLUME_IDLE)
            return sent == VOLUME_GONE ? sent : outcome != VOLUME_IDLE ? outcome : sent;
        int has_time = volume_has_time(stop_us); /* others want to be served, too */
        if (front->sliced_bytes || (front->received_length && front->received_length < before)) {
            if (!has_time)
                return VOLUME_BLOCKED;
            continue; /* there may be more that fits now */
        }
        int got = has_time ? receive(front, front->flush_count ? 0 : stop_us) : 0;
        if (got < 0)
            return VOLUME_GONE;
        if (got)
            continue;
        if (!front->flush_count || !front->may_sync || front->lag > VOLUME_SYNC_ENTRIES)
            return VOLUME_IDLE;
        if ((outcome = flush(level, front)) != VOLUME_IDLE || front->flush_count)
            return outcome;
        stop_us = begin_us + SYNC_BUDGETS * budget_us;
    }
}

int volume_serve(int level, struct volume_front *front, int budget_us)
{
    int outcome = serve(level, front, budget_us);
    volume_reads_leave(front);
    return outcome;
}
