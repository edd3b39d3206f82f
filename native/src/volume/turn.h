/* A thread's turn for one client in a round of volume_round, and when that turn has to end. */
#ifndef ATOLL_VOLUME_TURN_H
#define ATOLL_VOLUME_TURN_H

#include <stdatomic.h>

#include "volume/serve.h"

/* All turns of a round share `is_over`, and set it when the descriptor `interrupt` is readable. */
void volume_turn_begin(const struct volume_front *front, int interrupt, atomic_int *is_over);

/* Returns the bytes that were served. */
uint64_t volume_turn_end(void);

/* Whether volume_serve may continue. In a round, a client that got nothing yet may once. */
int volume_has_time(int64_t stop_us);

/* The `interrupt` of this thread's round, or -1. */
int volume_interrupt(void);

#endif
