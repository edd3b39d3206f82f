/* Decodes the record of an object, as storage/model/object.py stores it. */
#ifndef ATOLL_STORE_RECORD_H
#define ATOLL_STORE_RECORD_H

#include "store/store.h"

enum { RECORD_BYTES_MAX = 16 * 1024 };
enum record_where { WHERE_INLINE = 1, WHERE_FILE = 2 };

struct record {
    struct store_record fields;
    size_t shared_bytes; /* of `fields.packed`, before the location, in which replicas differ */
    uint64_t where;
    struct store_text checksum;  /* of the payload's file */
    struct store_text fragments; /* their map; empty if there are whole copies */
    uint8_t payload_id[STORE_ID_BYTES];
    uint64_t stored_bytes;
};

/* Returns STORE_READY, STORE_ABSENT or STORE_UNSUPPORTED. The record points into `packed`. */
int record_decode(struct store_text packed, struct record *record);

#endif
