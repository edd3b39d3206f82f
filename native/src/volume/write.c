/* Appends a client's writes to the home copy of the open segment. */
#define _GNU_SOURCE
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "volume/write.h"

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

/* Returns the ciphertext, or NULL. The request stays as it is, because the caller may repeat it. */
static const uint8_t *encrypt_blocks(const struct volume_front *front, struct write_group *group,
                                     size_t count, const uint8_t *data)
{
    if (!group->ciphertext && !(group->ciphertext = aligned_alloc(VOLUME_BLOCK_BYTES, VOLUME_SERVE_BYTES)))
        return NULL;
    uint8_t *out = group->ciphertext + group->blocks * VOLUME_BLOCK_BYTES;
    uint32_t block = front->block + (uint32_t)group->blocks;
    return volume_encrypt(front->cipher, front->segment, block, count, data, out) ? NULL : out;
}

int write_group_add(int level, const struct volume_front *front, struct write_group *group,
                    uint64_t address, size_t count, const uint8_t *data)
{
    size_t done = group->blocks;
    struct volume_gap gap;
    if (front->log < 0 || front->index + done + count > front->blocks ||
        front->block + done + count > front->blocks ||
        volume_map_gap(front->map, address, count, VOLUME_SKIP_LEAVES, &gap))
        return 0;
    if (front->cipher && !(data = encrypt_blocks(front, group, count, data)))
        return 0;
    volume_write_entries(level, group->entries + done * VOLUME_ENTRY_BYTES, front->key,
                         front->segment, front->index + (uint32_t)done, VOLUME_DATA, address,
                         front->block + (uint32_t)done, front->lag + (uint32_t)done, data, count,
                         group->places + done);
    group->data[group->count] = (struct iovec){(void *)data, count * VOLUME_BLOCK_BYTES};
    group->addresses[group->count++] = address;
    group->blocks += count;
    return 1;
}

int write_group_commit(struct volume_front *front, const struct write_group *group)
{
    uint64_t data_offset = front->data_offset + (uint64_t)front->block * VOLUME_BLOCK_BYTES;
    uint64_t offset = VOLUME_BLOCK_BYTES + (uint64_t)front->index * VOLUME_ENTRY_BYTES;
    struct iovec entries = {(void *)group->entries, group->blocks * VOLUME_ENTRY_BYTES};
    struct iovec parts[GROUP_WRITES];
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
    }
    front->index += (uint32_t)group->blocks;
    front->block += (uint32_t)group->blocks;
    front->lag += (uint32_t)group->blocks;
    return 0;
}
