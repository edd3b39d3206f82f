/* See msgpack.h, and the specification of MessagePack for the numbers. */
#include "store/msgpack.h"

static struct store_text take(struct unpacker *input, uint64_t size)
{
    unpack_require(input, size <= input->rest.size);
    if (input->has_failed)
        return (struct store_text){"", 0};
    struct store_text taken = {input->rest.data, size};
    input->rest.data += size;
    input->rest.size -= size;
    return taken;
}

static uint64_t take_number(struct unpacker *input, size_t size)
{
    struct store_text digits = take(input, size);
    uint64_t number = 0;
    for (size_t i = 0; i < digits.size; i++)
        number = number << 8 | (uint8_t)digits.data[i];
    return number;
}

/*
 * Reads a number that is either part of a type byte from `short_first` on, or follows one from
 * `long_first` on. The first of the latter is followed by `size` bytes, each further one by twice as many.
 */
static uint64_t take_head(struct unpacker *input, unsigned short_first, unsigned short_count,
                          unsigned long_first, unsigned long_count, size_t size)
{
    unsigned type = (unsigned)take_number(input, 1);
    if (type - short_first < short_count)
        return type - short_first;
    unpack_require(input, type - long_first < long_count);
    return input->has_failed ? 0 : take_number(input, size << (type - long_first));
}

uint64_t unpack_unsigned(struct unpacker *input)
{
    return take_head(input, 0x00, 128, 0xcc, 4, 1);
}

int unpack_boolean(struct unpacker *input)
{
    return (int)take_head(input, 0xc2, 2, 0, 0, 0);
}

struct store_text unpack_string(struct unpacker *input)
{
    return take(input, take_head(input, 0xa0, 32, 0xd9, 3, 1));
}

struct store_text unpack_bytes(struct unpacker *input)
{
    return take(input, take_head(input, 0, 0, 0xc4, 3, 1));
}

struct store_text unpack_string_or_bytes(struct unpacker *input)
{
    int is_bytes = input->rest.size && (uint8_t)*input->rest.data - 0xc4u < 3;
    return is_bytes ? unpack_bytes(input) : unpack_string(input);
}

void unpack_exactly(struct unpacker *input, void *copy, size_t size)
{
    struct store_text bytes = unpack_bytes(input);
    unpack_require(input, bytes.size == size);
    if (input->has_failed)
        memset(copy, 0, size);
    else
        memcpy(copy, bytes.data, size);
}

size_t unpack_array(struct unpacker *input)
{
    return take_head(input, 0x90, 16, 0xdc, 2, 2);
}

size_t unpack_map(struct unpacker *input)
{
    return take_head(input, 0x80, 16, 0xde, 2, 2);
}
