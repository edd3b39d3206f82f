/* Serves the clients of several volumes in parallel, while the event loop waits. */
#ifndef ATOLL_VOLUME_ROUND_H
#define ATOLL_VOLUME_ROUND_H

#include "volume/serve.h"

/*
 * Calls volume_serve for each front, on up to `threads` threads, of which the caller's is one. No two
 * fronts may share a map or counters. Sets each one's `outcome`, and the bytes that it served.
 *
 * The round ends early when a thread runs out of work, or when the descriptor `interrupt` is readable.
 */
void volume_round(int level, struct volume_front **fronts, uint64_t *served_bytes, int count,
                  int threads, int budget_us, int interrupt);

#endif
