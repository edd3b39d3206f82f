/* Snapshots of a device's index, through the LMDB environment that Python has open. */
#ifndef ATOLL_STORE_INDEX_H
#define ATOLL_STORE_INDEX_H

#include "store/setup.h"

enum index_table { TABLE_OBJECTS, TABLE_INLINE, TABLE_FACTS, TABLE_FRAGMENTS, TABLE_COUNT };

/*
 * Begins a snapshot, unless the index is cold, revoked or being replaced. Returns a status; after
 * STORE_READY, index_end must follow before the event loop continues.
 */
int index_begin(struct store_device *device);

/* Ends it, and marks the device as cold if the snapshot has waited for the disk. */
void index_end(struct store_device *device);

/* These return STORE_READY, STORE_ABSENT or STORE_DAMAGED. Values are unverified, and end with the snapshot. */
int index_get(struct store_index *index, int table, struct store_text key, struct store_text *value);

/* Finds the first entry of TABLE_OBJECTS at or after `key`, and replaces that by the entry's key. */
int index_seek(struct store_index *index, struct store_text *key, struct store_text *value);

#endif
