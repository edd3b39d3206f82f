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

/* Puts what the mirror lacks into `out`, verified, as an append. Returns its length; 0 if it cannot. */
static size_t put_append(int level, struct volume_front *front, struct volume_line *line)
{
    struct volume_entry entries[VOLUME_SYNC_ENTRIES];
    uint64_t places[VOLUME_SYNC_ENTRIES];
    struct volume_append head = {.index = line->sent, .count = (uint16_t)(front->index - line->sent)};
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
    line->check = (uint32_t)crc_update(level, CRC_32C, 0, front->out + skip, length - skip);
    memcpy(front->out, &line->check, skip);
    return length;
}

/* Sends the mirror the entries that it lacks. Returns 0 if that is not possible. */
static int send_append(int level, struct volume_front *front, struct volume_line *line)
{
    int64_t stop_us = now_us() + line->patience_us;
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
static int receive_acknowledgement(struct volume_line *line)
{
    uint32_t check;
    if (!connection_wait(line->connection, 0, now_us() + line->patience_us) ||
        connection_peek(line->connection, &check, sizeof check) != sizeof check ||
        check != line->check ||
        connection_receive(line->connection, &check, sizeof check) != sizeof check)
        return 0;
    line->synced = line->sent;
    return 1;
}

int volume_flush(int level, struct volume_front *front)
{
    if (front->lag) {
        int has_mirror = front->line.connection != NULL, has_second = front->second_line.connection != NULL;
        if ((has_mirror && !send_append(level, front, &front->line)) ||
            (has_second && !send_append(level, front, &front->second_line)))
            return 0;
        int64_t begin_us = now_us();
        if (has_second && !receive_acknowledgement(&front->second_line))
            return 0;
        if (!has_second && fdatasync(front->log))
            return -1;
        int64_t took_us = now_us() - begin_us;
        if (took_us > front->sync_us_max)
            front->sync_us_max = took_us;
        front->sync_count++;
        front->synced = front->index;
        if (has_mirror && !receive_acknowledgement(&front->line))
            return 0;
        front->lag = 0;
    }
    if (front->watermark)
        front->watermark[1] = front->start + front->index;
    return 1;
}
