/* Makes the end of a log durable on the home copy and on one mirror. */
#ifndef ATOLL_VOLUME_FLUSH_H
#define ATOLL_VOLUME_FLUSH_H

#include "volume/volume.h"

/*
 * Returns 1 if all entries are durable, 0 if the caller has to complete the flush, and -1 if the sync
 * failed. It uses `out`, which must be empty.
 */
int volume_flush(int level, struct volume_front *front);

#endif
