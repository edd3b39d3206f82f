/* Makes the end of a log durable on the home copy and one mirror, or on two mirrors. */
#define _GNU_SOURCE
#include <string.h>
#include <unistd.h>

#include "system/clock.h"
#include "kernels/kernels.h"
#include "volume/flush.h"

static int read_all(int file, uint8_t *data, size_t length, uint64_t offset)
{
    return pread(file, data, length, (off_t)offset) == (ssize_t)length;
}

/* Whether the mirror lacks entries, and one append can carry them all. */
static int fits_append(const struct volume_front *front, const struct volume_line *line)
{
    return line->sent < front->index && front->index - line->sent <= VOLUME_SYNC_ENTRIES;
}

/* Puts what the mirror lacks into `out`, verified, as an append. Returns its length; 0 if it cannot. */
static size_t put_append(int level, struct volume_front *front, struct volume_line *line)
{
    struct volume_entry entries[VOLUME_SYNC_ENTRIES];
    uint64_t places[VOLUME_SYNC_ENTRIES];
    struct volume_append head = {.index = line->sent, .count = (uint16_t)(front->index - line->sent)};
    uint8_t *table = front->out + sizeof head;
    if (!fits_append(front, line) ||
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
    line->check = (uint32_t)crc_update(level, CRC_32C, 0, front->out + skip, length - skip);
    memcpy(front->out, &line->check, skip);
    return length;
}

/* Sends the mirror the entries that it lacks. Returns 0 if that is not possible. */
static int send_append(int level, struct volume_front *front, struct volume_line *line, int64_t stop_us)
{
    size_t length = put_append(level, front, line);
    for (size_t at = 0; at < length;) {
        int64_t done = connection_send(line->connection, front->out + at, length - at);
        if (done > 0) {
            at += (size_t)done;
        } else if (done < 0 || !connection_wait(line->connection, 1, stop_us)) {
            line->is_broken = 1;
            return 0;
        }
    }
    if (length)
        line->sent = front->index;
    return length != 0;
}

/* Whether the mirror has synced in time. Anything but a whole acknowledgement is left unread. */
static int receive_acknowledgement(struct volume_line *line, int64_t stop_us)
{
    uint32_t check;
    if (!connection_wait(line->connection, 0, stop_us) ||
        connection_peek(line->connection, &check, sizeof check) != sizeof check ||
        check != line->check ||
        connection_receive(line->connection, &check, sizeof check) != sizeof check)
        return 0;
    line->synced = line->sent;
    return 1;
}

static void record_sync(struct volume_front *front, int64_t took_us)
{
    if (took_us > front->sync_us_max)
        front->sync_us_max = took_us;
    front->sync_count++;
    front->synced = front->index;
}

/* Syncs the home copy, and meanwhile the mirror, if there is one. Returns as volume_flush. */
static int sync_home(int level, struct volume_front *front)
{
    struct volume_line *line = &front->line;
    int64_t stop_us = now_us() + line->patience_us;
    if (line->connection && !send_append(level, front, line, stop_us))
        return 0;
    int64_t begin_us = now_us();
    if (fdatasync(front->log))
        return -1;
    int64_t took_us = now_us() - begin_us;
    record_sync(front, took_us);
    return !line->connection || receive_acknowledgement(line, stop_us + took_us);
}

/* Whether both mirrors have synced in time. An unread acknowledgement would make its mirror seem late. */
static int sync_mirrors(int level, struct volume_front *front)
{
    struct volume_line *first = &front->line, *second = &front->second_line;
    int64_t begin_us = now_us(), stop_us = begin_us + first->patience_us;
    if (!first->connection || !fits_append(front, second) || !send_append(level, front, first, stop_us))
        return 0;
    int has_second = send_append(level, front, second, stop_us) && receive_acknowledgement(second, stop_us);
    int has_first = receive_acknowledgement(first, stop_us);
    if (has_first || has_second)
        record_sync(front, now_us() - begin_us);
    return has_first && has_second;
}

int volume_flush(int level, struct volume_front *front)
{
    if (front->lag) {
        int result = front->second_line.connection ? sync_mirrors(level, front) : sync_home(level, front);
        if (result <= 0)
            return result;
        front->lag = 0;
    }
    if (front->watermark)
        front->watermark[1] = front->start + front->index;
    return 1;
}
