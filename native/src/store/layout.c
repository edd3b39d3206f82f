/* See layout.h. docs/design/native.md defines the code's coefficients. */
#include "store/layout.h"
#include "kernels/gf256.h"

/* Takes a number of at most 9 digits and the character after it. Returns -1 on an error. */
static long take_number(struct store_text *text, char end)
{
    long number = 0;
    size_t at = 0;
    for (; at < text->size && at < 9 && text->data[at] >= '0' && text->data[at] <= '9'; at++)
        number = 10 * number + text->data[at] - '0';
    if (!at || at == text->size || text->data[at++] != end)
        return -1;
    *text = (struct store_text){text->data + at, text->size - at};
    return number;
}

int layout_parse(struct layout *layout, struct store_text map, uint64_t size)
{
    long data_count = take_number(&map, '+');
    long parity_count = take_number(&map, ' ');
    long piece_bytes = take_number(&map, ' ');
    if (data_count < 1 || data_count > DATA_COUNT_MAX || parity_count < 0 || data_count + parity_count > FRAGMENTS_MAX ||
        piece_bytes < 1 || piece_bytes % BLOCK_BYTES || piece_bytes > WIRE_DATA_BYTES_MAX ||
        piece_bytes * data_count > SEGMENT_BYTES_MAX)
        return 0;
    *layout = (struct layout){(size_t)data_count, (size_t)(data_count + parity_count), (uint64_t)piece_bytes, size};
    return 1;
}

static size_t piece_bytes_at(const struct layout *layout, uint64_t segment_start)
{
    return min_size(layout->piece_bytes, (layout->size - segment_start + layout->data_count - 1) / layout->data_count);
}

uint64_t layout_fragment_bytes(const struct layout *layout)
{
    uint64_t segment_bytes = layout->data_count * layout->piece_bytes, whole = layout->size / segment_bytes;
    return whole * layout->piece_bytes + piece_bytes_at(layout, whole * segment_bytes);
}

struct stripe layout_stripe(const struct layout *layout, uint64_t start, uint64_t stop)
{
    uint64_t segment_bytes = layout->data_count * layout->piece_bytes, segment = start / segment_bytes;
    struct stripe stripe = {.start = segment * segment_bytes};
    size_t piece = stripe.piece_bytes = piece_bytes_at(layout, stripe.start);
    stripe.stop = min_size(stop, stripe.start + segment_bytes);
    stripe.first = (start - stripe.start) / piece;
    stripe.last = (stripe.stop - 1 - stripe.start) / piece;
    size_t window_stop = piece;
    if (stripe.first == stripe.last) {
        uint64_t piece_start = stripe.start + stripe.first * piece;
        stripe.window_start = (start - piece_start) / BLOCK_BYTES * BLOCK_BYTES;
        window_stop = min_size(piece, blocks_of(stripe.stop - piece_start) * BLOCK_BYTES);
    }
    stripe.window_size = window_stop - stripe.window_start;
    stripe.offset = segment * layout->piece_bytes + stripe.window_start;
    return stripe;
}

/* The multiplicative group has 255 elements, so the inverse is the 254th power. */
static uint8_t inverse(uint8_t value)
{
    uint8_t product = 1;
    for (int i = 1; i < 8; i++) {
        value = gf256_multiply(value, value);
        product = gf256_multiply(product, value);
    }
    return product;
}

static uint8_t coefficient(size_t data_count, size_t fragment, size_t column)
{
    if (fragment < data_count)
        return fragment == column;
    uint8_t x = (uint8_t)(64 + fragment - data_count), y = (uint8_t)column;
    return gf256_multiply(gf256_multiply(64 ^ y, x), inverse(gf256_multiply(x ^ y, 64)));
}

static void add_row(uint8_t *row, const uint8_t *other, uint8_t factor, size_t size)
{
    for (size_t i = 0; i < size; i++)
        row[i] ^= gf256_multiply(factor, other[i]);
}

/* Gauss-Jordan elimination. Any `data_count` different fragments give an invertible matrix. */
void layout_decoder(size_t data_count, const uint8_t *numbers, uint8_t rows[][DATA_COUNT_MAX])
{
    uint8_t matrix[DATA_COUNT_MAX][2 * DATA_COUNT_MAX] = {{0}};
    size_t width = 2 * data_count;
    for (size_t row = 0; row < data_count; row++) {
        for (size_t column = 0; column < data_count; column++)
            matrix[row][column] = coefficient(data_count, numbers[row], column);
        matrix[row][data_count + row] = 1;
    }
    for (size_t column = 0; column < data_count; column++) {
        uint8_t *pivot = matrix[column];
        for (size_t row = column + 1; !pivot[column] && row < data_count; row++)
            add_row(pivot, matrix[row], 1, width);
        add_row(pivot, pivot, inverse(pivot[column]) ^ 1, width); /* divides it by its leading element */
        for (size_t row = 0; row < data_count; row++)
            if (row != column)
                add_row(matrix[row], pivot, matrix[row][column], width);
    }
    for (size_t row = 0; row < data_count; row++)
        memcpy(rows[row], matrix[row] + data_count, data_count);
}
