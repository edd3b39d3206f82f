/*
 * How a payload is cut into fragments, and restored from them; see storage/model/fragments.py. A
 * whole copy is treated as the only fragment.
 */
#ifndef ATOLL_STORE_LAYOUT_H
#define ATOLL_STORE_LAYOUT_H

#include "store/wire.h"

enum { DATA_COUNT_MAX = CALLS_PER_READ, FRAGMENTS_MAX = 32, SEGMENT_BYTES_MAX = 2 * 1024 * 1024 };

struct layout {
    size_t data_count, fragment_count;
    uint64_t piece_bytes, size;
};

/* What is needed of one segment. */
struct stripe {
    uint64_t start, stop; /* in the payload: where the segment starts, and where its needed bytes end */
    size_t piece_bytes;
    size_t first, last; /* the data pieces that have needed bytes */
    size_t window_start, window_size; /* the whole blocks of each piece that are read */
    uint64_t offset;                  /* of the window in a fragment */
};

/* Parses the map in a record, up to its devices. Returns 0 if it is invalid, or beyond the limits above. */
int layout_parse(struct layout *layout, struct store_text map, uint64_t size);
uint64_t layout_fragment_bytes(const struct layout *layout);

/* Returns the first stripe of a range of the payload, which must not be empty. */
struct stripe layout_stripe(const struct layout *layout, uint64_t start, uint64_t stop);

/* Computes how data piece j follows from the fragments `numbers`: by the factors in row j. */
void layout_decoder(size_t data_count, const uint8_t *numbers, uint8_t rows[][DATA_COUNT_MAX]);

#endif
