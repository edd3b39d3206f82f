/*
 * Reads and writes of one NBD client, as fast as they come. Only what is simple is done here: whole
 * blocks that are in the system's cache, and writes that the open segment has room for; and small
 * flushes, if the caller allows. All else is left to Python, where the protocol and the volume are
 * written out in full.
 */
#define _GNU_SOURCE
#include <endian.h>
#include <errno.h>
#include <poll.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#include "kernels.h"
#include "volume.h"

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
    WRITES_MAX = 64, /* of a group */
    BLOCKS_MAX = VOLUME_SERVE_BYTES / VOLUME_BLOCK_BYTES,
    LOOK_RUNS = 16, /* between two looks at whether a read comes from the disk */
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

/* Writes that go to the log together. */
struct group {
    size_t count, blocks;
    struct iovec data[WRITES_MAX];
    uint64_t cookies[WRITES_MAX], addresses[WRITES_MAX];
    uint8_t is_forced[WRITES_MAX];
    uint8_t entries[BLOCKS_MAX * VOLUME_ENTRY_BYTES];
    uint64_t places[BLOCKS_MAX];
};

static int64_t now_us(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

static void put(struct volume_front *front, const void *data, size_t length)
{
    memcpy(front->out + front->out_length, data, length);
    front->out_length += length;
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

static int read_run(struct volume_file *files, uint64_t place, size_t count, uint8_t *data)
{
    uint32_t segment = (uint32_t)(place >> 40);
    struct volume_file *file = &files[segment % VOLUME_FILES];
    uint64_t block = place >> 27 & (VOLUME_SEGMENT_BLOCKS - 1);
    if (!segment || file->segment != segment || (file->slots && !(block = file->slots[block])))
        return 0;
    struct iovec part = {data, count * VOLUME_BLOCK_BYTES};
    off_t offset = (off_t)(file->offset + block * VOLUME_BLOCK_BYTES);
    return preadv2(file->descriptor, &part, 1, offset, RWF_NOWAIT) == (ssize_t)part.iov_len;
}

/* Whether this thread has used a disk since the last call. A quick one answers without a wait. */
static int has_used_disk(long *sectors)
{
    struct rusage usage;
    long before = *sectors;
    *sectors = getrusage(RUSAGE_THREAD, &usage) ? -1 : usage.ru_inblock;
    return before >= 0 && before != *sectors;
}

size_t volume_gather(struct volume_file *files, const uint64_t *places, size_t count, uint8_t *data,
                     uint64_t *missed)
{
    size_t left = 0, runs = 0, look_runs = missed ? 1 : LOOK_RUNS;
    long sectors = -1;
    for (size_t i = 0, run; i < count; i += run) {
        uint8_t *at = data + i * VOLUME_BLOCK_BYTES;
        run = 1;
        if (!places[i]) {
            memset(at, 0, VOLUME_BLOCK_BYTES);
            continue;
        }
        while (i + run < count && places[i + run] >> 27 == (places[i] >> 27) + run)
            run++;
        int is_read = read_run(files, places[i], run, at);
        int is_cold = ++runs % look_runs == 0 && has_used_disk(&sectors);
        if (is_read && !is_cold) {
            files[(places[i] >> 40) % VOLUME_FILES].hits++;
            continue;
        }
        if (!missed)
            return count - i;
        for (size_t block = i; block < i + run; block++)
            missed[left++] = block;
    }
    return left;
}

/* Reads blocks if the system has them in memory; 0 if not, or if they are not what they should be. */
static int fetch(int level, const struct volume_front *front, uint64_t address, size_t count,
                 uint8_t *data)
{
    static _Thread_local uint64_t places[BLOCKS_MAX];
    return !volume_map_read(front->map, address, count, places) &&
           !volume_gather(front->files, places, count, data, NULL) &&
           volume_verify(level, data, places, count) == count;
}

static int write_all(int file, struct iovec *parts, size_t count, uint64_t offset)
{
    while (count) {
        ssize_t done = pwritev(file, parts, (int)count, (off_t)offset);
        if (done <= 0) {
            if (done < 0 && errno == EINTR)
                continue;
            return -1;
        }
        offset += (uint64_t)done;
        for (; count && (size_t)done >= parts->iov_len; parts++, count--)
            done -= (ssize_t)parts->iov_len;
        if (count) {
            parts->iov_base = (uint8_t *)parts->iov_base + done;
            parts->iov_len -= (size_t)done;
        }
    }
    return 0;
}

/* Takes a write into the group; 0 if the segment has no room for it, or the map has a gap. */
static int take_write(int level, const struct volume_front *front, struct group *group,
                      const struct request *request, const uint8_t *data)
{
    uint64_t address = be64toh(request->offset) / VOLUME_BLOCK_BYTES;
    size_t count = be32toh(request->length) / VOLUME_BLOCK_BYTES, done = group->blocks;
    struct volume_gap gap;
    if (front->log < 0 || front->index + done + count > front->blocks ||
        front->block + done + count > front->blocks ||
        volume_map_gap(front->map, address, count, 0, &gap))
        return 0;
    volume_write_entries(level, group->entries + done * VOLUME_ENTRY_BYTES, front->key,
                         front->segment, front->index + (uint32_t)done, VOLUME_DATA, address,
                         front->block + (uint32_t)done, front->lag + (uint32_t)done, data, count,
                         group->places + done);
    group->data[group->count] = (struct iovec){(void *)data, count * VOLUME_BLOCK_BYTES};
    group->addresses[group->count] = address;
    group->is_forced[group->count] = request->flags != 0;
    group->cookies[group->count++] = request->cookie;
    group->blocks += count;
    return 1;
}

/* Writes a group to the log, then to the map, and acknowledges what needs no flush. */
static int commit(struct volume_front *front, struct group *group)
{
    uint64_t data_offset = front->data_offset + (uint64_t)front->block * VOLUME_BLOCK_BYTES;
    uint64_t offset = VOLUME_BLOCK_BYTES + (uint64_t)front->index * VOLUME_ENTRY_BYTES;
    struct iovec entries = {group->entries, group->blocks * VOLUME_ENTRY_BYTES}, parts[WRITES_MAX];
    memcpy(parts, group->data, group->count * sizeof *parts);
    if (!group->count)
        return 0;
    if (write_all(front->log, parts, group->count, data_offset) ||
        write_all(front->log, &entries, 1, offset))
        return -1;
    if (front->watermark)
        front->watermark[0] = front->start + front->index + group->blocks;
    const uint64_t *places = group->places;
    for (size_t i = 0; i < group->count; i++) {
        size_t count = group->data[i].iov_len / VOLUME_BLOCK_BYTES;
        if (volume_map_write(front->map, group->addresses[i], count, places))
            return -1;
        places += count;
        if (group->is_forced[i])
            front->flushes[front->flush_count++] = group->cookies[i];
        else
            acknowledge(front, group->cookies[i]);
    }
    front->index += (uint32_t)group->blocks;
    front->block += (uint32_t)group->blocks;
    front->lag += (uint32_t)group->blocks;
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
    static _Thread_local struct group group;
    size_t at = 0, flush_count = front->flush_count;
    int outcome = VOLUME_IDLE;
    group.count = group.blocks = 0;
    while (front->received_length - at >= REQUEST_BYTES && group.count < WRITES_MAX) {
        struct request request;
        memcpy(&request, front->received + at, sizeof request);
        size_t length = be32toh(request.length);
        int is_write = request.command == htobe16(WRITE);
        int has_room = front->flush_count + group.count < VOLUME_FLUSHES;
        if (has_room && request.magic == htobe32(MAGIC) && request.command == htobe16(FLUSH) &&
            !request.flags) {
            front->flushes[front->flush_count++] = request.cookie;
            at += REQUEST_BYTES;
            continue;
        }
        if (!has_room || !is_simple(front, &request)) {
            outcome = VOLUME_OTHER;
            break;
        }
        if (is_write && front->received_length - at - REQUEST_BYTES < length)
            break;
        if (!is_write && front->out_length + HEAD_BYTES + length > VOLUME_SERVE_BYTES + HEAD_BYTES)
            break; /* once the answers before it are sent */
        const uint8_t *data = front->received + at + REQUEST_BYTES;
        size_t before = front->out_length;
        if (!is_write)
            put_data_head(front, &request);
        if (is_write ? !take_write(level, front, &group, &request, data)
                     : !fetch(level, front, be64toh(request.offset) / VOLUME_BLOCK_BYTES,
                              length / VOLUME_BLOCK_BYTES, front->out + front->out_length)) {
            front->out_length = before;
            outcome = VOLUME_OTHER;
            break;
        }
        front->out_length += is_write ? 0 : length;
        at += REQUEST_BYTES + (is_write ? length : 0);
    }
    if (commit(front, &group)) { /* nothing of this burst is answered, and the caller does it again */
        front->out_length = 0;
        front->flush_count = flush_count;
        return VOLUME_FAILED;
    }
    front->received_length -= at;
    memmove(front->received, front->received + at, front->received_length);
    return outcome;
}

static int send_answers(struct volume_front *front)
{
    size_t sent = 0;
    while (sent < front->out_length) {
        ssize_t done = send(front->socket, front->out + sent, front->out_length - sent,
                            MSG_DONTWAIT | MSG_NOSIGNAL);
        if (done < 0 && errno == EINTR)
            continue;
        if (done < 0)
            break;
        sent += (size_t)done;
    }
    front->out_length -= sent;
    memmove(front->out, front->out + sent, front->out_length);
    if (!front->out_length)
        return VOLUME_IDLE;
    return errno == EAGAIN ? VOLUME_BLOCKED : VOLUME_GONE;
}

/* Waits a moment for more bytes. Waking this process would cost a busy client more than its request. */
static int receive(struct volume_front *front, int64_t stop_us)
{
    size_t room = VOLUME_SERVE_BYTES + REQUEST_BYTES - front->received_length;
    int64_t sleep_us = now_us() + SPIN_US;
    for (;;) {
        ssize_t got = recv(front->socket, front->received + front->received_length, room, MSG_DONTWAIT);
        if (got > 0) {
            front->received_length += (size_t)got;
            return 1;
        }
        if (got == 0 || (errno != EAGAIN && errno != EINTR))
            return -1;
        if (now_us() >= stop_us)
            return 0;
        struct pollfd ready = {front->socket, POLLIN, 0};
        struct timespec wait = {0, WAIT_US * 1000};
        int count = 0;
        while (front->is_brisk && !count && now_us() < sleep_us)
            count = poll(&ready, 1, 0);
        if (!count)
            count = ppoll(&ready, 1, &wait, NULL);
        front->is_brisk = now_us() < sleep_us;
        if (count <= 0)
            return 0;
    }
}

/* Waits until a socket is ready; 0 if the time is over first. */
static int await(int socket, short events, int64_t stop_us)
{
    int64_t left_us = stop_us - now_us();
    struct pollfd ready = {socket, events, 0};
    struct timespec wait = {left_us / 1000000, left_us % 1000000 * 1000};
    return left_us > 0 && ppoll(&ready, 1, &wait, NULL) > 0;
}

static int read_all(int file, uint8_t *data, size_t length, uint64_t offset)
{
    return pread(file, data, length, (off_t)offset) == (ssize_t)length;
}

/* Puts what the mirror lacks into `out`, verified, as an append. Returns its length; 0 if it cannot. */
static size_t put_append(int level, struct volume_front *front)
{
    struct volume_entry entries[VOLUME_SYNC_ENTRIES];
    uint64_t places[VOLUME_SYNC_ENTRIES];
    struct volume_append head = {.index = front->line.sent, .count = front->index - front->line.sent};
    uint8_t *table = front->out + sizeof head;
    if (!head.count || head.count > VOLUME_SYNC_ENTRIES ||
        !read_all(front->log, table, head.count * VOLUME_ENTRY_BYTES,
                  VOLUME_BLOCK_BYTES + head.index * VOLUME_ENTRY_BYTES))
        return 0;
    volume_read_entries(level, table, front->key, front->segment, head.index, head.count, entries);
    for (size_t i = 0; i < head.count; i++) {
        if (!entries[i].kind)
            return 0;
        if (entries[i].place)
            places[head.blocks++] = entries[i].place;
    }
    head.block = front->block - head.blocks;
    uint8_t *data = table + head.count * VOLUME_ENTRY_BYTES;
    if (!read_all(front->log, data, head.blocks * VOLUME_BLOCK_BYTES,
                  front->data_offset + (uint64_t)head.block * VOLUME_BLOCK_BYTES) ||
        volume_verify(level, data, places, head.blocks) != head.blocks)
        return 0;
    size_t length = (size_t)(data - front->out) + head.blocks * VOLUME_BLOCK_BYTES, skip = sizeof head.check;
    memcpy(front->out, &head, sizeof head);
    front->line.check = (uint32_t)crc_update(level, CRC_32C, 0, front->out + skip, length - skip);
    memcpy(front->out, &front->line.check, skip);
    return length;
}

/* Has the mirror sync all entries; 0 if it was not asked. No answer to the client waits in `out`. */
static int ask_mirror(int level, struct volume_front *front)
{
    struct volume_line *line = &front->line;
    int64_t stop_us = now_us() + line->patience_us;
    size_t length = put_append(level, front);
    for (size_t at = 0; at < length;) {
        ssize_t done = send(line->socket, front->out + at, length - at, MSG_DONTWAIT | MSG_NOSIGNAL);
        if (done > 0) {
            at += (size_t)done;
        } else if (errno != EAGAIN || !await(line->socket, POLLOUT, stop_us)) {
            line->is_broken = 1;
            return 0;
        }
    }
    if (length)
        line->sent = front->index;
    return length != 0;
}

/* Whether the mirror has synced in time. Anything but its whole answer stays in the socket. */
static int hear_mirror(struct volume_line *line)
{
    uint32_t check;
    if (!await(line->socket, POLLIN, now_us() + line->patience_us) ||
        recv(line->socket, &check, sizeof check, MSG_DONTWAIT | MSG_PEEK) != sizeof check ||
        check != line->check || recv(line->socket, &check, sizeof check, MSG_DONTWAIT) != sizeof check)
        return 0;
    line->synced = line->sent;
    return 1;
}

/* Syncs the log and its mirror side by side, and answers all who wait for that, if both did. */
static int flush(int level, struct volume_front *front)
{
    if (front->lag) {
        int has_mirror = front->line.socket >= 0;
        if (has_mirror && !ask_mirror(level, front))
            return VOLUME_IDLE;
        int64_t begin_us = now_us();
        if (fdatasync(front->log))
            return VOLUME_FAILED;
        int64_t took_us = now_us() - begin_us;
        if (took_us > front->sync_us_max)
            front->sync_us_max = took_us;
        front->sync_count++;
        front->synced = front->index;
        if (has_mirror && !hear_mirror(&front->line))
            return VOLUME_IDLE;
        front->lag = 0;
    }
    if (front->watermark)
        front->watermark[1] = front->start + front->index;
    for (size_t i = 0; i < front->flush_count; i++)
        acknowledge(front, front->flushes[i]);
    front->flush_count = 0;
    return send_answers(front);
}

int volume_serve(int level, struct volume_front *front, int budget_us)
{
    int64_t begin_us = now_us(), stop_us = begin_us + budget_us;
    for (;;) {
        size_t before = front->received_length;
        int outcome = burst(level, front);
        int sent = outcome == VOLUME_FAILED ? VOLUME_IDLE : send_answers(front);
        if (outcome != VOLUME_IDLE || sent != VOLUME_IDLE)
            return sent == VOLUME_GONE ? sent : outcome != VOLUME_IDLE ? outcome : sent;
        if (front->received_length && front->received_length < before)
            continue; /* there may be more that fits now */
        int has_time = now_us() < stop_us; /* others want to be served, too */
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
